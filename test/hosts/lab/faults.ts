/**
 * The lab's schedule. `begin` gets the network, and the hosts by their roles: `node` is the leader, `second` and `third`
 * are the other nodes, and `rest` are all servers but `node`.
 * - `needs` is what a setup must have for the fault.
 * - `hit` names the role of the node whose users are counted apart from the others.
 * - `lastsMs` is for a fault that has no outcome to wait for.
 * - `awaitsListeners` lets the fault last until the clients that send nothing are served again, too.
 * - `isOutage` says that all nodes must stay ready, and pass on messages without history if they have a way.
 */
export const FAULTS = {
  "node-power": {
    hit: "node",
    awaitsListeners: true,
    begin: (network, { node }) => network.powerOff(node),
  },
  "master-power": {
    needs: ({ hasRedis }) => hasRedis,
    begin: (network, { master }) => network.powerOff(master),
  },
  "node-from-all": {
    hit: "second",
    begin: (network, { second, node, third, stores, balancer }) =>
      network.cut([second], [node, third, ...stores, balancer]),
  },
  "node-from-servers": {
    hit: "second",
    begin: (network, { second, node, third, stores }) => network.cut([second], [node, third, ...stores]),
  },
  "node-from-redis": {
    needs: ({ hasRedis, hasLinks }) => hasRedis && hasLinks,
    hit: "node",
    begin: (network, { node, stores }) => network.cut([node], stores),
  },
  "node-from-master": {
    needs: ({ hasRedis }) => hasRedis,
    hit: "third",
    begin: (network, { third, master }) => network.cut([third], [master]),
  },
  "node-from-nodes": {
    needs: ({ hasRedis, hasLinks }) => hasRedis && hasLinks,
    hit: "node",
    begin: (network, { node, second, third }) => network.cut([node], [second, third]),
  },
  "node-from-balancer": {
    hit: "third",
    begin: (network, { third, balancer }) => network.cut([third], [balancer]),
  },
  "two-followers": {
    needs: ({ hasLinks }) => hasLinks,
    begin: (network, { second, third }) => network.cut([second], [third]),
  },
  "leader-and-follower": {
    needs: ({ hasLinks }) => hasLinks,
    begin: (network, { node, second }) => network.cut([node], [second]),
  },
  "master-and-replica": {
    needs: ({ hasRedis }) => hasRedis,
    begin: (network, { master, replica }) => network.cut([master], [replica]),
  },
  "one-way-pair": {
    needs: ({ hasLinks }) => hasLinks,
    begin: (network, { node, third }) => network.drop([third], [node]),
  },
  "mute-node": { hit: "node", begin: (network, { node, rest }) => network.drop([node], rest) },
  "deaf-node": { hit: "node", begin: (network, { node, rest }) => network.drop(rest, [node]) },
  "zone-split": {
    hit: "node",
    begin(network, { node, master, rest }) {
      network.cut(master ? [node, master] : [node], rest.filter((host) => host !== master));
    },
  },
  "loss": { lastsMs: 20_000, begin: (network) => network.drop(network.hosts, network.hosts, 2) },
  // A round trip between two servers passes both cables twice, and takes 40 ms.
  "delay": {
    lastsMs: 15_000,
    async begin(network, { node, rest }) {
      for (const host of [node, ...rest]) await network.delay(host, 10);
    },
  },
  // Without Redis, the store is away if no two nodes reach each other.
  "store-outage": {
    lastsMs: 25_000,
    isOutage: true,
    begin(network, { node, second, third, stores }) {
      if (stores.length > 0) return network.cut([node, second, third], stores);
      network.cut([node], [second, third]);
      network.cut([second], [third]);
    },
  },
};

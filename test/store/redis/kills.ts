/** A master behind one address, which can be killed again and again. Its replica lags, as one in another zone does. */
import { askRedis } from "../../support/redis.ts";
import { startRedisAddress } from "../../support/redis_address.ts";
import { until } from "../../support/until.ts";
import { FAILOVER_MS_MAX } from "./failover.ts";
import { isWaiting, replicate, startServer } from "./replicated.ts";

const LAG_MS = 100;
const ACKNOWLEDGED_BEFORE_KILL = 40;

export interface Traffic {
  /** How many nodes wait for the replica. They notice a new one only at their next check. */
  readonly waitingNodes: number;
  /** How many writes were acknowledged so far. */
  acknowledged(): number;
}

export async function startMortalMaster(held: AsyncDisposableStack) {
  let master = await startServer(held);
  let replica = await startServer(held);
  const address = held.use(await startRedisAddress(master.url));
  const lagging = held.use(await startRedisAddress(master.url));
  await replicate(replica, master, lagging);

  async function kill({ waitingNodes, acknowledged }: Traffic): Promise<void> {
    lagging.delayMs = LAG_MS;
    const haveNoticed = async () =>
      String(await askRedis(master.url, "CLIENT", "LIST")).split("cmd=wait").length > waitingNodes;
    await until("the nodes to notice the replica", haveNoticed, FAILOVER_MS_MAX);
    const goal = acknowledged() + ACKNOWLEDGED_BEFORE_KILL;
    await until("acknowledged writes", () => acknowledged() >= goal, FAILOVER_MS_MAX);
    // The kill finds writes that the replica lacks: either they were acknowledged, or they wait for it.
    lagging.isDropping = true;
    const nextGoal = acknowledged() + ACKNOWLEDGED_BEFORE_KILL / 2;
    const isAhead = async () => acknowledged() >= nextGoal || await isWaiting(master);
    await until("writes that only the master has", isAhead, FAILOVER_MS_MAX);
    // Nobody may reach the master's next process, which is empty.
    address.target = lagging.target = replica.url;
    const restarted = master.server.restart();
    await askRedis(replica.url, "REPLICAOF", "NO", "ONE");
    Object.assign(lagging, { delayMs: 0, isDropping: false });
    await restarted;
    [master, replica] = [replica, master];
    await replicate(replica, master, lagging);
  }

  return { url: address.url, kill, replica: () => replica };
}

import { expect, test } from "bun:test";
import { Audiences } from "../../../src/delivery/channel/audiences.ts";
import { CHANNELS_DEFAULTS } from "../../../src/delivery/channel/contract.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { CONTROL, type LinkService, type Session } from "../../../src/peers/link/contract.ts";
import { SUBSCRIPTIONS_PORT } from "../../../src/peers/link/ports.ts";
import { emptyDigest } from "../../../src/peers/replica/digest.ts";
import { UNFINISHED_SNAPSHOTS_MAX } from "../../../src/peers/replica/options.ts";
import { encodeFrame, type ReplicaFrame } from "../../../src/peers/replica/wire.ts";
import { SimClock } from "../../support/sim_clock.ts";

/** Returns the parts of node a. Its only peer, node b, has claimed `audience`, and answers nothing. */
function world(audience: string) {
  const services = new Map<number, LinkService>();
  const session = {
    nodeId: "b",
    live: true,
    pendingBytes: () => 0,
    totalBytes: () => 0,
    send: () => "sent",
  } as unknown as Session;
  const context = {
    links: {
      nodeId: "a",
      register: (port: number, service: LinkService) => void services.set(port, service),
      sessions: () => [session],
    },
    directory: { localConnection: () => undefined },
    clock: new SimClock(),
    random: seededRandom(1),
    logger: silentLogger,
    options: {
      ...CHANNELS_DEFAULTS,
      clockSkewMaxMs: 1_000,
      deliveryTimeoutMs: 5_000,
      waitingBytesMax: 1_000,
    },
    joined: () => Promise.resolve(undefined),
  };
  const audiences = new Audiences(context, () => {});
  const receive = (frame: ReplicaFrame): void =>
    services.get(SUBSCRIPTIONS_PORT)?.frame?.(session, CONTROL, encodeFrame(frame));
  for (const service of services.values()) service.up?.(session);
  receive({ kind: "snapshot-begin", number: 1 });
  receive({ kind: "claims", claims: [{ id: audience, handle: 1, stamp: 1, value: "" }] });
  receive({ kind: "snapshot-end", state: { number: 1, digest: emptyDigest() } });
  return { audiences, receive };
}

test("a peer keeps getting publications while its snapshot keeps restarting", () => {
  const { audiences, receive } = world("cnews");
  expect([audiences.nodesOf("cnews"), audiences.nodesOf("csports")]).toEqual([["b"], []]);
  // A peer does this if its channels change faster than the link can carry the changes.
  for (let count = 0; count < UNFINISHED_SNAPSHOTS_MAX; count++) {
    receive({ kind: "snapshot-begin", number: 1 });
  }
  expect(audiences.nodesOf("cnews")).toEqual(["b"]);
});

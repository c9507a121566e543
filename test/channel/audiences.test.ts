import { expect, test } from "bun:test";
import { Audiences } from "../../src/channel/audiences.ts";
import { CHANNELS_DEFAULTS, SUBSCRIPTIONS_PORT } from "../../src/channel/contract.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { CONTROL, type LinkService, type Session } from "../../src/link/contract.ts";
import { emptyDigest } from "../../src/replica/digest.ts";
import { UNFINISHED_SNAPSHOTS_MAX } from "../../src/replica/options.ts";
import { encodeFrame, type ReplicaFrame } from "../../src/replica/wire.ts";
import { SimClock } from "../support/sim_clock.ts";

test("a peer keeps getting publications while it starts its snapshot again and again", () => {
  const services = new Map<number, LinkService>();
  const audiences = new Audiences({
    links: { nodeId: "a", register: (port, service) => void services.set(port, service) },
    directory: { localConnection: () => undefined },
    clock: new SimClock(),
    random: seededRandom(1),
    logger: silentLogger,
    options: { ...CHANNELS_DEFAULTS, clockSkewMaxMs: 1_000 },
  }, () => {});
  const service = services.get(SUBSCRIPTIONS_PORT);
  const session = { nodeId: "b", pendingBytes: () => 0, send: () => "sent" } as unknown as Session;
  const receive = (frame: ReplicaFrame): void => service?.frame?.(session, CONTROL, encodeFrame(frame));
  service?.up?.(session);
  receive({ kind: "snapshot-begin", number: 1 });
  receive({ kind: "claims", claims: [{ id: "cnews", handle: 1, stamp: 1, value: "" }] });
  receive({ kind: "snapshot-end", state: { number: 1, digest: emptyDigest() } });
  expect([audiences.nodesOf("cnews"), audiences.nodesOf("csports")]).toEqual([["b"], []]);
  // A peer does this if its channels change faster than the link can carry the changes.
  for (let count = 0; count < UNFINISHED_SNAPSHOTS_MAX; count++) {
    receive({ kind: "snapshot-begin", number: 1 });
  }
  expect(audiences.nodesOf("cnews")).toEqual(["b"]);
});

import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { ByteReader } from "../../lib/codec/varint.ts";
import type { Lane, LinkService, Session } from "../link/contract.ts";
import { type Circle, type CircleGreeting, CirclePeer } from "./circle.ts";
import type { SharedTable } from "./contract.ts";
import type { Counts } from "./counts.ts";
import type { Enrolment } from "./enrolment.ts";
import type { Pairing } from "./pairing.ts";
import { type Item, readItem } from "./wire.ts";

/** Two nodes use circles if both name this capability. The number is that of the index's format. */
export const CIRCLES_CAPABILITY = "circles-1";
/** How many names a node lists for a new peer before it waits for the answers. */
const LISTED_NAMES_MAX = 1_000;

export interface PeersContext {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly peers: Map<Session, CirclePeer>;
  readonly circles: ReadonlySet<Circle>;
  readonly tables: readonly (SharedTable | undefined)[];
  readonly pairing: Pairing;
  readonly enrolment: Enrolment;
  readonly counts: Counts;
}

/** Begins and ends the exchange with each peer, and passes its items on. */
export class CirclePeers implements LinkService {
  readonly #context: PeersContext;

  constructor(context: PeersContext) {
    this.#context = context;
  }

  up(session: Session): void {
    const { peers, circles, clock, enrolment, counts } = this.#context;
    const peer = new CirclePeer(session, circles.size, clock);
    peers.set(session, peer);
    enrolment.tell(peer);
    counts.met(peer);
    peer.out.write({ kind: "hello", names: peer.names });
  }

  greeted(session: Session): void {
    const { peers, tables } = this.#context, isWhole = !session.capabilities.has(CIRCLES_CAPABILITY);
    if (isWhole) this.down(session);
    else peers.get(session)?.out.open();
    for (const table of tables) table?.replication.decide(session, isWhole);
  }

  suspect(session: Session, isSuspect: boolean): void {
    const peer = this.#context.peers.get(session);
    if (peer === undefined) return;
    peer.out.suspect(isSuspect);
    // Lists of members no longer wait for these welcomes, so their members must join.
    for (let at = 0; isSuspect && at < peer.greetings.size; at++) {
      (peer.greetings.at(at) as CircleGreeting).isQuiet = false;
    }
  }

  down(session: Session): void {
    const { peers, pairing } = this.#context, peer = peers.get(session);
    if (peer === undefined) return;
    peers.delete(session);
    pairing.forget(peer);
    peer.out.end();
  }

  frame(session: Session, _lane: Lane, frame: Bytes): void {
    const peer = this.#context.peers.get(session), reader = new ByteReader(frame, "a frame about circles");
    while (peer !== undefined && session.live && !reader.done) this.#apply(peer, readItem(reader));
  }

  #apply(peer: CirclePeer, item: Item): void {
    const { nodeId, pairing, enrolment, counts } = this.#context;
    switch (item.kind) {
      case "hello": {
        const lists = peer.names === item.names ? nodeId < peer.session.nodeId : peer.names < item.names;
        return lists ? void this.#list(peer) : undefined;
      }
      case "listed":
        return this.#synced(peer);
      case "epoch":
        return enrolment.heard(peer, item.shard, item.epoch);
      case "confirm":
        return void peer.out.write({ kind: "confirmed", position: item.position });
      case "count":
        return counts.heard(peer, item.count);
      case "watch":
        return counts.watchedBy(peer, item.isWatching);
      default:
        return pairing.apply(peer, item);
    }
  }

  /** Greets a new peer in every circle, because the two nodes may have entered a name while they were apart. */
  async #list(peer: CirclePeer): Promise<void> {
    const { circles, pairing } = this.#context, { out, session } = peer;
    let count = 0;
    for (const circle of circles) {
      pairing.greet(circle, peer);
      if (++count % LISTED_NAMES_MAX === 0) await out.confirmed(out.position, true);
      if (!session.live) return;
    }
    await out.confirmed(out.write({ kind: "listed" }), true);
    this.#synced(peer);
  }

  #synced({ session }: CirclePeer): void {
    for (const table of this.#context.tables) {
      const receiver = table?.replication.receiverOf(session);
      if (receiver !== undefined) receiver.synced = true;
    }
  }
}

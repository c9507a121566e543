import { hex } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { Fence } from "../../lib/fence.ts";
import { nextMoment } from "../../lib/moment.ts";
import type { Random } from "../../lib/random.ts";
import type { Links, Session } from "../../peers/link/contract.ts";
import { BANS_PORT } from "../../peers/link/ports.ts";
import type { NodeRequestsContext } from "../../peers/rpc/node_requests.ts";
import { type Audiences, userAudience } from "../channel/audiences.ts";
import { PortService } from "../../peers/rpc/service.ts";
import type { BanList } from "./ban_list.ts";
import {
  ANSWER_WAIT_MS,
  type Ban,
  type BanResult,
  type Hosts,
  HOUR_MS,
  type KnownBan,
  PASSED_MS,
  PASSED_MS_MAX,
} from "./contract.ts";
import { type Receipt, Sender, WAITING_BANS_MAX } from "./sender.ts";
import type { Effects } from "./effects.ts";
import { Ages } from "./ages.ts";

/** A request that times out leaves its queue, so this is far longer than a busy link needs, in ms. */
const BATCH_TIMEOUT_MS = 60_000;
const ID_BYTES = 12;
/** Clocks may run at different speeds, and be coarse. So a ban counts as this much younger than its sender says. */
const DRIFT_SHARE = 0.0005;
const COARSE_MS = 1;

/** `sentAt` is a `Clock.now()` of the node `from`, and means nothing elsewhere. On the wire, a ban is an `order`. */
interface SentBatch {
  readonly from: string;
  readonly sentAt: number;
  readonly orders:
    readonly (Pick<KnownBan, "id" | "missed"> & { readonly order: Ban; readonly ageMs: number })[];
}

type BanRequests = PortService<{
  readonly pass: (batch: SentBatch) => Promise<Receipt>;
  /** See `KnownBan.undecided`. */
  readonly decided: (id: string) => Promise<void> | undefined;
}>;

export interface ExchangeContext extends Omit<NodeRequestsContext, "port"> {
  readonly links: Pick<Links, "nodeId" | "peer" | "register" | "session" | "sessions">;
  readonly random: Random;
  readonly hosts: Hosts;
  readonly fence: Fence;
  readonly options: NodeRequestsContext["options"] & {
    readonly peerTimeoutMs: number;
    readonly guest: boolean;
  };
}

/** Takes bans to all nodes, also to those that return later: see README.md. */
export class BanExchange {
  readonly #list: BanList;
  readonly #effects: Effects;
  readonly #context: ExchangeContext;
  readonly #clock: Clock;
  readonly #audiences: Pick<Audiences, "allNodesOf">;
  readonly #ages: Ages;
  readonly #requests: BanRequests;
  readonly #senders = new WeakMap<Session, Sender>();
  /** The bans that a node may lack, and that no peer has got. */
  readonly #unshared = new WeakSet<KnownBan>();
  /** Each ends a call of `#wait()`. */
  readonly #waits = new Set<() => void>();

  constructor(
    context: ExchangeContext,
    list: BanList,
    effects: Effects,
    audiences: Pick<Audiences, "allNodesOf">,
  ) {
    this.#list = list;
    this.#effects = effects;
    this.#context = context;
    this.#clock = context.clock;
    this.#audiences = audiences;
    this.#ages = new Ages(context.links, context.clock);
    // The senders limit what is in flight.
    const options = { ...context.options, waitingBytesMax: Infinity };
    this.#requests = new PortService({ ...context, options, port: BANS_PORT }, {
      pass: (batch: SentBatch) => this.#receive(batch),
      decided: (id: string) => list.get(id)?.undecided,
    });
  }

  /** The time for `issue()`, and for a sign-in. */
  now(): number {
    return nextMoment(this.#clock);
  }

  /** Makes this node's later publications wait for a ban, until the returned function is called or the time is up. */
  raiseFence(): () => void {
    const { fence, joined } = this.#context;
    const lowered = Promise.withResolvers<void>();
    fence.raise(joined().then(() => this.#wait(ANSWER_WAIT_MS, lowered.promise)));
    return lowered.resolve;
  }

  /** Whether a node is known not to answer for now. Publications do not wait for it. */
  isSilent(nodeId: string): boolean {
    const { links } = this.#context;
    const session = links.session(nodeId);
    return links.peer(nodeId)?.status === "suspect" ||
      (session !== undefined && this.#senderTo(session).isOverdue);
  }

  /** Resolves when all nodes have carried the ban out, or have had their time. Rejects with `backpressure`, and on a guest that has reached no node with `node-lost`. */
  async issue(
    ban: Ban,
    issuedAt: number = this.now(),
    lowerFence: () => void = this.raiseFence(),
  ): Promise<BanResult> {
    const { hosts, joined, links, options } = this.#context;
    // Also defers the ban. The caller may be a listener, which runs while a publication is delivered to the members.
    await joined();
    const known = this.#learn(ban, issuedAt), counts = new Map<string, number>();
    const peers = [...links.sessions()].filter(({ nodeId }) => hosts.mayBeHost(nodeId));
    const full = peers.find((peer) => this.#senderTo(peer).isFull), unreached = new Set<string>();
    const answers = new Map(peers.map((peer) => [
      peer.nodeId,
      this.#send(peer, known)?.then((answer) => {
        if (answer !== undefined) counts.set(peer.nodeId, answer.count);
        for (const nodeId of answer?.unreached ?? []) unreached.add(nodeId);
      }),
    ]));
    const prompt = peers.filter(({ nodeId }) => !this.isSilent(nodeId)).map(({ nodeId }) =>
      answers.get(nodeId)
    );
    void Promise.all([known.pending, ...prompt]).then(lowerFence);
    if (!await this.#wait(ANSWER_WAIT_MS, Promise.all(answers.values())) && "userId" in ban) {
      const owners = await this.#audiences.allNodesOf(userAudience(ban.userId));
      await this.#wait(options.deliveryTimeoutMs, Promise.all(owners.map((nodeId) => answers.get(nodeId))));
    }
    await known.pending;
    if ("reauthorize" in ban) await this.#decisions(known, counts);
    counts.set(links.nodeId, known.count);
    // Rejects if this node has stopped meanwhile.
    await joined();
    const missed = [...new Set([...answers.keys(), ...unreached, ...hosts.unreached(HOUR_MS)])]
      .filter((nodeId) => !counts.has(nodeId) && links.peer(nodeId)?.hasLeft !== true);
    // The other nodes may reach those, or outlive this one.
    if (addMissed(known, missed).length > 0) {
      for (const peer of peers) {
        if (counts.has(peer.nodeId)) void this.#send(peer, known);
      }
    }
    if (full !== undefined) {
      const why = `${WAITING_BANS_MAX} calls are waiting for node ${shown(full.nodeId)}; try again later`;
      throw new FlotillaError("backpressure", `cannot close or remove connections: ${why}`);
    }
    // An outage that hides unknown nodes counts only if no known one is missing.
    const unknown = missed.filter((nodeId) => nodeId !== "").length || missed.length;
    if (unknown > 0 && counts.size === 1) {
      if (options.guest) {
        const why = "this guest has reached no node, and would take the call with it; try again";
        throw new FlotillaError("node-lost", `cannot close or remove connections: ${why}`);
      }
      this.#unshared.add(known);
    }
    return { count: [...counts.values()].reduce((sum, count) => sum + count), unknown };
  }

  /** Must be called when a peer has said that it is a host. */
  met(peer: Session): void {
    const { links } = this.#context, now = this.#clock.now();
    const mayLack = (nodeId: string): boolean =>
      nodeId === peer.nodeId || (nodeId !== links.nodeId && links.session(nodeId) === undefined);
    for (const known of this.#list.all()) {
      if (now - known.issuedAt < (known.missed.some(mayLack) ? PASSED_MS_MAX : PASSED_MS)) {
        void this.#send(peer, known);
      }
    }
  }

  stop(): void {
    const calls = this.#list.all().filter((known) => this.#unshared.delete(known)).length;
    if (calls > 0) {
      this.#context.logger.warn(
        "no other node has got some closes or removals: repeat them when a node is reachable",
        { calls },
      );
    }
    for (const requests of [this.#ages, this.#requests]) requests.stop();
    for (const end of this.#waits) end();
  }

  /** Waits until the application has answered on the nodes that have asked it. `counts` are the peers' answers. */
  #decisions({ id, undecided }: KnownBan, counts: ReadonlyMap<string, number>): Promise<unknown> {
    const { options } = this.#context;
    const asking = [...counts].filter(([, count]) => count > 0);
    const decisions = asking.map(([nodeId]) => this.#requests.call(nodeId, "decided", id));
    return this.#wait(options.deliveryTimeoutMs, Promise.allSettled([undecided, ...decisions]));
  }

  /** Carries out a ban that is new to this node. */
  #learn(ban: Ban, issuedAt: number, id: string = hex(this.#context.random.bytes(ID_BYTES))): KnownBan {
    const known = { id, ban, issuedAt, missed: this.#context.hosts.unreached(PASSED_MS_MAX), count: 0 };
    this.#list.add(known);
    this.#effects.carryOut(known);
    return known;
  }

  #send(peer: Session, known: KnownBan): ReturnType<Sender["send"]> | undefined {
    const sender = this.#senderTo(peer);
    return sender.isFull ? undefined : sender.send(known);
  }

  #senderTo(peer: Session): Sender {
    const sender = this.#senders.get(peer) ??
      new Sender(this.#clock, (bans) => this.#deliver(peer, bans));
    this.#senders.set(peer, sender);
    return sender;
  }

  async #deliver(peer: Session, batch: readonly KnownBan[]): Promise<Receipt> {
    if (!peer.live) throw new FlotillaError("node-lost", "cannot pass bans on: the session has ended");
    const sentAt = this.#clock.now();
    const orders = batch.map(({ id, ban, missed, issuedAt }) => ({
      id,
      order: ban,
      missed,
      ageMs: sentAt - issuedAt,
    }));
    const sent = { from: this.#context.links.nodeId, sentAt, orders };
    const receipt = await this.#requests.call(peer.nodeId, "pass", sent, { timeoutMs: BATCH_TIMEOUT_MS });
    for (const known of batch) this.#unshared.delete(known);
    return receipt;
  }

  async #receive(batch: SentBatch): Promise<Receipt> {
    const { hosts, links } = this.#context, receivedAt = this.now();
    const isNews = batch.orders.some(({ id }) => this.#list.get(id) === undefined);
    const sentAt = isNews ? await this.#sendingTime(batch, receivedAt) : receivedAt;
    const all = batch.orders.map(({ id, order: ban, missed, ageMs }) => {
      const issuedAt = Math.min(sentAt - ageMs * (1 - DRIFT_SHARE) + COARSE_MS, receivedAt);
      const earlier = this.#list.get(id), known = earlier ?? this.#learn(ban, issuedAt, id);
      const added = addMissed(known, missed);
      for (const nodeId of earlier === undefined ? missed : added) {
        const peer = links.session(nodeId);
        if (peer !== undefined) void this.#send(peer, known);
      }
      return known;
    });
    await Promise.all(all.map(({ pending }) => pending));
    return { counts: all.map(({ count }) => count), unreached: hosts.unreached(HOUR_MS) };
  }

  /**
   * Returns when a batch was sent, on this node's clock. It may have waited for a cut link or a paused process, and a user
   * may have been let back in meanwhile. So this asks the sender how long ago that was.
   */
  async #sendingTime({ from, sentAt }: SentBatch, receivedAt: number): Promise<number> {
    const timeoutMs = this.#context.options.peerTimeoutMs,
      peer = this.#context.links.session(from) as Session;
    try {
      return Math.min(await this.#ages.timeOf(peer, sentAt, timeoutMs), receivedAt);
    } catch (thrown) {
      if (hasCode(thrown, "not-running")) throw thrown;
      // The next session may bring the same bans with a known age.
      await this.#wait(Math.ceil(receivedAt + timeoutMs - this.#clock.now()));
      return receivedAt;
    }
  }

  /** Resolves with true when `work` does, or with false after `ms` or when this node stops. */
  #wait(ms: number, work?: Promise<unknown>): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isDone = false): void => {
        timer.cancel();
        this.#waits.delete(end);
        resolve(isDone);
      };
      const timer: Timer = this.#clock.timer(Math.max(ms, 0), () => end());
      this.#waits.add(end);
      void work?.then(() => end(true));
    });
  }
}

/** Returns those of `nodeIds` that are new. */
function addMissed(known: KnownBan, nodeIds: readonly string[]): string[] {
  const added = nodeIds.filter((nodeId) => !known.missed.includes(nodeId));
  if (added.length > 0) known.missed = [...known.missed, ...added];
  return added;
}

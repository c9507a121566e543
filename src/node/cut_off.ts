/**
 * Finds out whether this node is cut off: it has no store, although another node has. It then gives its clients away.
 * It needs evidence for that, because an outage of the store must not make all nodes unready.
 */
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { everyInStep, type Timer } from "../lib/clock.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { randomBelow } from "../lib/random.ts";
import { asWarning, type Warning } from "../lib/warning.ts";
import { EVIDENCE } from "../peers/link/capabilities.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import { EVIDENCE_PORT } from "../peers/link/ports.ts";
import { PortService } from "../peers/rpc/service.ts";
import type { NodeRequestsContext } from "../peers/rpc/node_requests.ts";
import { type Store, STORE_KINDS, type StoreKind } from "../store/contract.ts";
import { BATCH_SIZE_FIRST } from "./drain_pace.ts";
import { Evidence } from "./evidence.ts";
import type { NodeStatuses } from "./node_status.ts";
import { type ResolvedOptions, takesClients } from "./options.ts";

/** The time between two looks at the store, in ms. Each may ask for evidence, and let a batch of clients go. */
const LOOK_MS = 1_000;
/** A node may need six seconds to notice that Redis is silent. Until then, it would give false evidence. */
const PATIENCE_MS_MIN = 8_000;
/** How many peers, and how many clients, one look asks for evidence. */
const ASKED_MAX = 5;
/** The batches are large enough to let all clients go within so many looks. */
const BATCHES_MAX = 10;
const WARNING = "this node is cut off from the store, which another node still has: check its network; " +
  "until then, it sends its clients away";

interface Parts {
  readonly options: ResolvedOptions;
  readonly routerOptions: NodeRequestsContext["options"];
  readonly links: ClusterLinks;
  readonly directory: Pick<Directory, "localConnections">;
  readonly store: Pick<Store, "kind" | "isServed">;
  readonly statuses: Pick<NodeStatuses, "own" | "isCutOff">;
  /** See `Lifecycle.turnAway`. */
  turnAway(endpoint: string, ownId: string | null, requestUrl?: string): string | null;
}

export class CutOff {
  readonly evidence: Evidence;
  readonly #parts: Parts;
  readonly #requests: PortService<{ give: Evidence["give"] }>;
  /** How long this node must lack the store, and how long evidence counts, in ms. */
  readonly #patienceMs: number;
  /** The clients that owe an answer. Each can make this node verify one signature. */
  readonly #asked = new WeakSet<LocalConnection["outbox"]>();
  #awaySince: number | undefined;
  /** When the latest challenge with evidence was made. */
  #provenAt = -Infinity;
  /** After many questions in vain, the node asks less often. */
  #askAt = -Infinity;
  #batchSize = 0;
  #looks: Timer | undefined;

  /** Must run before the links start. */
  constructor(parts: Parts) {
    const { options, routerOptions, links, store } = this.#parts = parts;
    // A node without a store of its own uses that of any peer.
    const kinds = (): StoreKind[] => STORE_KINDS.filter((kind) => kind === (store.kind() ?? kind));
    this.evidence = new Evidence({ ...options, kinds });
    this.#patienceMs = Math.max(2 * options.peerTimeoutMs, PATIENCE_MS_MIN);
    const joined = (): Promise<undefined> => Promise.resolve(undefined);
    this.#requests = new PortService(
      { ...options, links, port: EVIDENCE_PORT, options: routerOptions, joined },
      { give: (challenge) => this.evidence.give(challenge) },
    );
  }

  get warning(): Warning | undefined {
    return this.#parts.statuses.isCutOff ? asWarning(WARNING) : undefined;
  }

  start(): void {
    const { options } = this.#parts;
    if (takesClients(options)) this.#looks = everyInStep(options.clock, LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#looks?.cancel();
    this.evidence.withdrawChallenges();
    this.#requests.stop();
  }

  /** Takes what a client has found with its probe. */
  probed(outbox: LocalConnection["outbox"], evidence: string): void {
    if (this.#asked.delete(outbox)) void this.#weigh(evidence);
  }

  #look(): void {
    const { options, links, store, statuses } = this.#parts, now = options.clock.now();
    const hasOwnStore = store.kind() !== undefined;
    const isServed = hasOwnStore ? store.isServed() : !hasLostAll(links);
    const canVouch = hasOwnStore && isServed && !statuses.own.draining;
    this.evidence.servedSince = canVouch ? this.evidence.servedSince ?? now : undefined;
    if (isServed) {
      this.#awaySince = undefined;
      this.#provenAt = -Infinity;
      this.evidence.withdrawChallenges();
      this.#askAt = -Infinity;
    } else if (now - (this.#awaySince ??= now) >= this.#patienceMs && now >= this.#askAt) {
      const isLikelyOutage = this.#provenAt === -Infinity && now - this.#awaySince > 3 * this.#patienceMs;
      this.#askAt = isLikelyOutage ? now + this.#patienceMs / 2 : now;
      this.#ask();
    }
    this.#judge();
    if (statuses.isCutOff) this.#letBatchGo();
  }

  #ask(): void {
    const { options, links, directory } = this.#parts;
    // Without a secret, any client could sign.
    if (options.secret === undefined && !options.dev) return;
    const challenge = this.evidence.challenge(this.#patienceMs);
    const peers = [...links.sessions()].filter(({ capabilities }) => capabilities.has(EVIDENCE));
    for (const { nodeId } of this.#someOf(peers)) {
      this.#requests.call(nodeId, "give", challenge).then((evidence) => this.#weigh(evidence), () => {});
    }
    const outboxes = Array.from(directory.localConnections(), ({ outbox }) => outbox)
      .filter(({ open, protocol }) => open && protocol.askToProbe !== undefined);
    for (const outbox of this.#someOf(outboxes)) {
      this.#asked.add(outbox);
      const frame = outbox.protocol.askToProbe?.(challenge);
      if (frame !== undefined && outbox.queuedBytes === 0) outbox.sendFrame(frame);
    }
  }

  /** Takes up to `ASKED_MAX` out of `all`, at random. */
  #someOf<Item>(all: Item[]): Item[] {
    const some: Item[] = [];
    while (some.length < ASKED_MAX && all.length > 0) {
      some.push(...all.splice(randomBelow(this.#parts.options.random, all.length), 1));
    }
    return some;
  }

  async #weigh(evidence: string): Promise<void> {
    const askedAt = await this.evidence.verify(evidence);
    if (askedAt === undefined) return;
    this.#provenAt = Math.max(this.#provenAt, askedAt);
    this.#judge();
  }

  #judge(): void {
    const { options, statuses } = this.#parts, { clock, logger } = options;
    const isCutOff = clock.now() - this.#provenAt < this.#patienceMs;
    if (isCutOff === statuses.isCutOff) return;
    statuses.isCutOff = isCutOff;
    if (isCutOff) logger.error(WARNING);
    else logger.info("this node takes clients again", { hasStore: this.#awaySince === undefined });
    this.#batchSize = 0;
    if (isCutOff) this.#letBatchGo();
  }

  /** A move without loss would need the store, and a way to the other node. */
  #letBatchGo(): void {
    const { directory, turnAway } = this.#parts;
    const open = [...directory.localConnections()].filter(({ outbox }) => outbox.open);
    this.#batchSize ||= Math.max(Math.ceil(open.length / BATCHES_MAX), BATCH_SIZE_FIRST);
    for (const { connectionId, details, outbox } of open.slice(0, this.#batchSize)) {
      // A client with a session adds its id to the URL itself.
      const ownId = details.ownId && outbox.protocol.session === undefined ? connectionId : null;
      outbox.close(CLOSE.leaving, turnAway(details.endpoint, ownId, outbox.sink.requestUrl) ?? "");
    }
  }
}

/** Whether this node has no peer left, and not because all have stopped in good order. */
function hasLostAll(links: ClusterLinks): boolean {
  const peers = links.peers().filter(({ hasLeft, incarnation }) => !hasLeft && incarnation !== null);
  return peers.length > 0 && peers.every(({ status }) => status === "down");
}

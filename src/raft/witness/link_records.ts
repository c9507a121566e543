/** Reads and writes witness records by sending requests to the witness process that stores them. */
import type { Clock, Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { RaftId } from "../core/types.ts";
import type { RaftFrame } from "../peers/frames.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Post } from "../peers/post.ts";
import type { Records } from "./records.ts";

/** The request timeout, in ms. */
const ANSWER_MS_MAX = 2_000;

type Request = Omit<RaftFrame & { kind: "record-request" }, "kind" | "id">;

export interface LinkRecordsContext {
  /** The nodeId of the witness process. */
  readonly witness: string;
  readonly clock: Clock;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
}

/** A request that is waiting for its answer. */
interface Waiting {
  readonly timer: Timer;
  resolve(content: string | null): void;
  reject(error: FlotillaError): void;
}

export class LinkRecords implements Records {
  readonly #context: LinkRecordsContext;
  readonly #waiting = new Map<number, Waiting>();
  #lastId = 0;
  #closed = false;

  constructor(context: LinkRecordsContext) {
    this.#context = context;
  }

  async create(clusterId: string, raftId: RaftId, content: string): Promise<boolean> {
    return await this.#ask({ action: "create", clusterId, raftId, expected: "", next: content }) !== null;
  }

  async swap(clusterId: string, raftId: RaftId, expected: string, next: string): Promise<string | undefined> {
    return await this.#ask({ action: "swap", clusterId, raftId, expected, next }) ?? undefined;
  }

  async read(clusterId: string, raftId: RaftId): Promise<string | undefined> {
    // `swap()` changes a record only if its content is `expected`. No record has the content "", so this call
    // changes nothing and returns the current content.
    return await this.swap(clusterId, raftId, "", "");
  }

  async remove(clusterId: string, raftId: RaftId): Promise<void> {
    await this.#ask({ action: "remove", clusterId, raftId, expected: "", next: "" });
  }

  /** Resolves the pending request that has this `id`. Ignores answers that do not come from the witness. */
  answered(from: string, { id, content }: RaftFrame & { kind: "record" }): void {
    if (from === this.#context.witness) this.#take(id)?.resolve(content);
  }

  /** Handles the end of a session. If it was the session with the witness, rejects all requests. */
  down(nodeId: string): void {
    if (nodeId !== this.#context.witness) return;
    for (const id of [...this.#waiting.keys()]) this.#fail(id, "node-lost", "the connection to it was lost");
  }

  close(): void {
    this.#closed = true;
    for (const id of [...this.#waiting.keys()]) this.#fail(id, "not-running", "this node has stopped");
  }

  #ask(request: Request): Promise<string | null> {
    const { witness, clock, peers, post } = this.#context;
    const id = ++this.#lastId, session = peers.get(witness)?.session;
    const { promise, resolve, reject } = Promise.withResolvers<string | null>();
    const timer = clock.timer(
      ANSWER_MS_MAX,
      () => this.#fail(id, "timeout", `no answer within ${ANSWER_MS_MAX} ms`),
    );
    this.#waiting.set(id, { timer, resolve, reject });
    if (this.#closed) this.#fail(id, "not-running", "this node has stopped");
    else if (session === undefined) this.#fail(id, "node-lost", "this node is not connected to it");
    else post.frame(session, { kind: "record-request", id, ...request });
    return promise;
  }

  #fail(id: number, code: "node-lost" | "not-running" | "timeout", reason: string): void {
    this.#take(id)?.reject(
      new FlotillaError(
        code,
        `cannot access the record of witness ${shown(this.#context.witness)}: ${reason}`,
      ),
    );
  }

  #take(id: number): Waiting | undefined {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    waiting?.timer.cancel();
    return waiting;
  }
}

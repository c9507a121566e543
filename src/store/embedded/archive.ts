import { list, record } from "../../lib/codec/codec.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Session } from "../../peers/link/contract.ts";
import {
  ERASED_WITHIN_MS,
  type Exported,
  type Holding,
  type LogArchive,
  type Piece,
  type Unreached,
} from "../log/archive.ts";
import type { Fullness } from "../log/fullness.ts";
import { isRestoreStepDone } from "../log/refusals.ts";
import { type Calls, NOTHING, type Topic } from "../../peers/rpc/log_calls.ts";
import { type Capacity, NUMBER, type RestoreStep, TEXT } from "./codecs.ts";
import type { LogCopy } from "./copy.ts";
import { scrubMs } from "./scrub.ts";
import { exportOf } from "./slices.ts";
import { HOLD_NAME } from "./table.ts";

/** A member that needs longer to answer counts as absent, in ms. */
const REPORT_MS = 2_000;

/** What a member says about an erasure. */
interface Report {
  readonly members: readonly string[];
  readonly files: readonly string[];
  readonly withinMs: number;
}

const REPORT: Topic<void, Report> = {
  number: 22,
  action: "ask a peer for its files",
  argument: NOTHING,
  result: record<Report>({ members: list(TEXT), files: list(TEXT), withinMs: NUMBER }),
};

interface Parts extends Pick<LogArchive, "survey" | "backlogs"> {
  readonly nodeId: string;
  readonly calls: Calls;
  readonly copy: LogCopy | undefined;
  readonly capacity: Capacity;
  /** The peers through which this node may use the logs. */
  hosts(): readonly Session[];
}

/** Only a node with a copy of its own can export and load logs. */
export class EmbeddedArchive implements LogArchive {
  readonly survey: LogArchive["survey"];
  readonly backlogs: LogArchive["backlogs"];
  readonly #parts: Parts;
  /** The id of the cluster at the latest `hold()`. A re-formed cluster may lack pieces that were acknowledged. */
  #heldIn: string | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.survey = parts.survey;
    this.backlogs = parts.backlogs;
    parts.calls.handle(REPORT, () => this.#report());
  }

  get fullness(): Fullness {
    const { copy, capacity: { bytesMax, headBytesMax } } = this.#parts;
    return copy === undefined
      ? {}
      : { bytes: copy.table.bytes / bytesMax, count: copy.table.headBytes / headBytesMax };
  }

  async export(name: string, limit: number, bytesMax: number): Promise<Exported | undefined> {
    return await this.#copy.current((table) => exportOf(table, name, limit, bytesMax));
  }

  async holding(): Promise<Holding> {
    return await this.#copy.current(({ hold }) =>
      hold === undefined ? "free" : hold.state === "open" ? "held" : "claimed"
    );
  }

  async hold(token: number): Promise<void> {
    await this.#run(HOLD_NAME, { kind: "hold", token });
    this.#heldIn = this.#copy.host.clusterId;
  }

  async lock(token: number): Promise<boolean> {
    return await this.#run(HOLD_NAME, { kind: "claim", token }) && this.#copy.host.clusterId === this.#heldIn;
  }

  load(token: number, name: string, piece: Piece | null): Promise<boolean> {
    return this.#run(name, { kind: "load", token, piece });
  }

  release(token: number): Promise<boolean> {
    return this.#run(HOLD_NAME, { kind: "release", token });
  }

  async unreached(): Promise<Unreached> {
    const { nodeId, calls } = this.#parts, reports = new Map<string, Report>();
    await Promise.allSettled([
      this.#report().then((report) => reports.set(nodeId, report)),
      ...calls.hosts.map(async (host) =>
        reports.set(host.nodeId, await calls.call(host, REPORT, undefined, REPORT_MS))
      ),
    ]);
    // The hosts of a cluster without Raft have the logs in Redis, and no files.
    const hasFiles = this.#parts.copy !== undefined || calls.hosts.length > 0 ||
      this.#parts.hosts().length === 0;
    if (reports.size === 0 && hasFiles) {
      throw new FlotillaError(
        "timeout",
        "cannot confirm an erasure: no member has answered; repeat the call",
      );
    }
    const all = [...reports.values()], members = new Set(all.flatMap((report) => report.members));
    return {
      withinMs: Math.max(ERASED_WITHIN_MS, ...all.map(({ withinMs }) => withinMs)),
      absentMembers: [...members].filter((member) => !reports.has(member)).sort(),
      filesSetAside: [...reports].flatMap(([nodeId, { files }]) => files.map((path) => ({ nodeId, path }))),
    };
  }

  /** Answers only after this node has applied the erasure. */
  async #report(): Promise<Report> {
    return await this.#copy.current((table) => ({
      members: this.#copy.host.members(),
      files: table.tableFile?.unwipedFiles(this.#copy.host.members()) ?? [],
      withinMs: scrubMs(table),
    }));
  }

  async #run(name: string, change: RestoreStep): Promise<boolean> {
    return isRestoreStepDone(await this.#copy.writes.add({ name, change }), name);
  }

  get #copy(): LogCopy {
    if (this.#parts.copy !== undefined) return this.#parts.copy;
    throw new FlotillaError(
      "unsupported",
      "cannot copy the logs on a node without Raft: use a member of the cluster",
    );
  }
}

import { Slots } from "../../lib/semaphore.ts";
import { aligned, isBytes } from "../../lib/bytes.ts";
import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { PublishCall } from "../../protocol/commands.ts";
import { asChannelError } from "./channel_errors.ts";
import { ANSWER_STEPS, type ClientRights, VERBS } from "./client_rights.ts";
import { PublicationIds, type RequestKey } from "./publication_ids.ts";
import type { Node } from "../../node/node.ts";
import type { ClientPublication } from "./options.ts";
import { withDeadline } from "./with_deadline.ts";

/** A longer reason for a refusal is cut. */
const REASON_CHARACTERS_MAX = 8_192;

/** `RouteOptions.onPublish`, with its cluster given. */
export type JudgePublication = (publication: ClientPublication) => unknown;

/** Passes one client's publications through `onPublish`, one after the other. */
export class PublishGate {
  readonly #node: Node;
  readonly #rights: ClientRights;
  readonly #judge: JudgePublication;
  readonly #ids: PublicationIds;
  readonly #turns = new Slots(1);

  constructor(node: Node, rights: ClientRights, judge: JudgePublication, userId: string | null) {
    this.#ids = new PublicationIds(userId);
    this.#node = node;
    this.#rights = rights;
    this.#judge = judge;
  }

  /**
   * Resolves with what is to be published. Rejects with `unauthorized` or `handler-failed`. When it is the publication's
   * turn, `confirm` may still refuse it, so that `onPublish` does not see it.
   */
  async pass(
    call: PublishCall,
    request: RequestKey,
    confirm: () => Promise<void> | undefined,
  ): Promise<string | Uint8Array> {
    const judge = (): Promise<string | Uint8Array | FlotillaError> => this.#verdictOn(call, request);
    // A task of `Slots` that rejected would take the waiting ones with it.
    const verdict = await this.#turns.run("", 1, () => confirm()?.then(judge, asChannelError) ?? judge());
    if (!(verdict instanceof FlotillaError)) return verdict;
    this.#node.tally.countRejection(verdict.code === "unauthorized" ? "unauthorized" : "handler-failed");
    throw verdict;
  }

  async #verdictOn(
    call: PublishCall,
    request: RequestKey,
  ): Promise<string | Uint8Array | FlotillaError> {
    const { channel, isEphemeral } = call, data = aligned(call.data), { clock, logger } = this.#node;
    const refusal = (code: "unauthorized" | "handler-failed", why: string): FlotillaError =>
      new FlotillaError(code, `cannot ${VERBS.publish} ${shown(channel)}: ${why}`);
    try {
      const id = await this.#ids.of(call, request);
      const { returned } = await Scheduler.of(clock).call("request", this.#rights, () => {
        const returned = this.#judge({
          identity: this.#rights.identity(),
          id,
          channel,
          data,
          ...isEphemeral && { ephemeral: true },
        });
        return { result: { returned }, steps: ANSWER_STEPS };
      });
      const answer = isPromise(returned)
        ? await withDeadline(clock, () => returned, { unref: true })
        : returned;
      if (answer === true) return data;
      if (typeof answer === "string" || isBytes(answer)) return answer;
      const reason = answer === false
        ? "the server has refused it"
        : (answer as { refuse?: unknown })?.refuse;
      if (typeof reason === "string") return refusal("unauthorized", reason.slice(0, REASON_CHARACTERS_MAX));
      const rule = "it must return true, false, other data or { refuse: reason }";
      throw new FlotillaError("invalid-option", `${rule}, not ${shown(answer)}`);
    } catch (thrown) {
      const { connectionId } = this.#rights;
      logger.error("refused a publication: onPublish failed", {
        connectionId,
        channel,
        ...describeThrown(thrown),
      });
      return refusal("handler-failed", "the server could not check the message");
    }
  }
}

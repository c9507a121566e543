import type { Outbox, ReplyPace } from "../../delivery/connection/outbox.ts";
import type { Admission } from "../../server/gateway/admission.ts";
import type { Client } from "../../server/gateway/client.ts";
import type { Node } from "../../node/node.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Call, Result } from "../../protocol/commands.ts";
import type { Frame } from "../../protocol/contract.ts";
import type { Codec } from "./codec.ts";
import { INBOX } from "./pushes.ts";
import type { Push, Reply } from "./schema.ts";

/** Authenticates a subscription's token. */
export type IdentifyToken = (token: string) => Promise<Admission>;

/** The way from one session to its client, and to the gateway. */
export class Link {
  readonly node: Node;
  readonly client: Client;
  readonly codec: Codec;
  readonly outbox: Outbox;
  /** With a number, it gives each publication its id for `onPublish`. The SDKs repeat no command. */
  #sender: Bytes | undefined;
  #calls = 0;

  constructor(node: Node, client: Client, outbox: Outbox, codec: Codec) {
    this.node = node;
    this.client = client;
    this.outbox = outbox;
    this.codec = codec;
  }

  /** The name of the client's inbox, if it has a user. */
  get inbox(): string | undefined {
    const { userId } = this.client.identity;
    return userId && INBOX + userId;
  }

  /** Has the gateway answer a call, within the client's rights and limits. Rejects with its error. */
  async call(call: Call, payload: Frame = ""): Promise<Result> {
    const sender = this.#sender ??= this.node.random.bytes(16) as Bytes;
    const result = await this.client.answer({ call, payload, sender, number: ++this.#calls });
    if (result.kind === "failed") throw result.error;
    return result;
  }

  reply(reply: Reply): void {
    this.send(this.codec.frame([reply]), reply.publish === undefined ? "delayed" : "offered");
  }

  /** A reply must not be dropped, so a client that has no room for it is closed. */
  send(frame: Frame, pace: ReplyPace = "delayed"): void {
    if (!this.outbox.sendReply(frame, pace)) {
      this.outbox.close(CLOSE.slowConsumer, "the client reads too slowly");
    }
  }

  /** For the few pushes that change a subscription. A full queue takes them, too. */
  push(push: Push): void {
    this.outbox.sendFrame(this.codec.frame([{ push }]));
  }
}

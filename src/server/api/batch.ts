import type { Channel, ChannelPublishOptions } from "../../delivery/channel/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Published } from "../../protocol/values.ts";
import { errorBody, errorResponse, thrownResponse } from "../sockets/errors.ts";
import type { HttpContext } from "../upgrade.ts";
import { rightOf } from "./access.ts";
import { batchIdsOf } from "./idempotency.ts";
import { parseJson, readText } from "./input.ts";
import { dataOf } from "./messages.ts";

export const BATCH_PUBLICATIONS_MAX = 1_000;
const BATCH_BODY_BYTES_MAX = 16_777_216;
const FIELDS = ["channel", "userId", "text", "base64", "data", "messageId", "ephemeral"];
/** A number that JavaScript may round. Other bodies are parsed faster without a reviver. */
const LONG_NUMBER = /[:,[]\s*-?\d{16}/;

type Item = Readonly<Record<string, unknown>>;

/** `POST /api/batch`: many publications. Responds with 200 even if some fail, with a result or an error for each. */
export async function postBatch(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const { clock, logger } = cluster.node;
  const body = await readText(c.req.raw, BATCH_BODY_BYTES_MAX, clock);
  if (body instanceof Response) return body;
  const { publications } = parseJson(body, "the body", LONG_NUMBER.test(body) ? keepDigits : undefined);
  if (!Array.isArray(publications)) {
    throw new FlotillaError("malformed", `publications must be a list, not ${shown(publications)}`);
  }
  if (publications.length > BATCH_PUBLICATIONS_MAX) {
    const rule = `a batch may have ${BATCH_PUBLICATIONS_MAX} publications, not ${publications.length}`;
    return errorResponse(413, "too-large", `${rule}: split it`);
  }
  const idAt = await batchIdsOf(c);
  let failed = 0;
  const errorOf = (thrown: unknown): unknown => {
    failed++;
    if (thrown instanceof FlotillaError) return errorBody(thrown.code, thrown.message, thrown.reason);
    return thrownResponse(thrown, logger).json();
  };
  // All calls begin in one turn. So they keep their order, and share the writes to the store and to other nodes.
  const results = await Promise.all(
    publications.map((item, index) => publish(c, cluster, item, idAt(index)).catch(errorOf)),
  );
  return Response.json({ results, failed });
}

/** Other languages have integers of 64 bits, often as ids. `JSON.stringify()` writes a raw value as it has come. */
function keepDigits(_key: string, value: unknown, { source = "" } = {}): unknown {
  const isRounded = typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return isRounded ? (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(source) : value;
}

async function publish(
  c: HttpContext,
  cluster: ClusterManager,
  given: unknown,
  id: string | undefined,
): Promise<Published> {
  const item = itemOf(given), userId = item.channel === undefined ? undefined : item.userId;
  if (userId !== undefined && rightOf(c) !== "all") {
    throw new FlotillaError(
      "unauthorized",
      "cannot publish in a channel as a user: use a token with the right all",
    );
  }
  // `publish()` checks the options.
  const options = {
    messageId: item.messageId ?? id,
    ephemeral: item.ephemeral,
    userId,
  } as ChannelPublishOptions;
  return await targetOf(cluster, item).publish(contentOf(item), options);
}

/** Returns the fields of a publication. Many encoders write null for a field that is not set, so that counts as absent. */
function itemOf(given: unknown): Item {
  if (typeof given !== "object" || given === null || Array.isArray(given)) {
    throw new FlotillaError("malformed", `a publication must be a JSON object, not ${shown(given)}`);
  }
  const item: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given)) {
    if (!FIELDS.includes(name)) {
      const rule = `its fields are ${FIELDS.join(", ")}`;
      throw new FlotillaError("malformed", `a publication has no field ${shown(name)}: ${rule}`);
    }
    item[name] = value ?? undefined;
  }
  return item;
}

/** Beside a channel, `userId` names the sender. */
function targetOf(cluster: ClusterManager, { channel, userId }: Item): Pick<Channel, "publish"> {
  if (channel === undefined && userId === undefined) {
    throw new FlotillaError("malformed", "a publication must have a channel or a userId");
  }
  // Both methods check the name.
  return channel === undefined ? cluster.user(userId as string) : cluster.channel(channel as string);
}

function contentOf(item: Item): string | Bytes {
  if ([item.text, item.base64, item.data].filter((each) => each !== undefined).length !== 1) {
    throw new FlotillaError("malformed", "a publication must have exactly one of text, base64 and data");
  }
  return item.data === undefined ? dataOf(item) : JSON.stringify(item.data);
}

/** Checks what servers ask of actors, and passes it on. */
import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, whole } from "../../lib/option_rules.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { decode, encode } from "../events/wire.ts";
import { refusalIn } from "./calls.ts";
import { UNNAMED } from "./contents.ts";
import { ACTOR_NAME_BYTES_MAX, HOST_MS, keyOf } from "./context.ts";
import type {
  ActorFinder,
  ActorHandle,
  ActorListOptions,
  ActorRepair,
  ActorRequestOptions,
} from "./handle_contract.ts";
import { FIRST_VERSION } from "./kind.ts";
import { type Asking, type Change, type Data, ownData } from "./peers.ts";
import { problemOfValue, storedFormOf } from "./state.ts";
import type { Upkeep } from "./upkeep.ts";

export const LIST_LIMIT = { default: 100, max: 1_000 } as const;

/** This node's part in all actors, as handles see it. */
interface Parts {
  readonly upkeep: Upkeep;
  call(name: "request" | "call", asking: Asking, timeoutMs: number, signal?: AbortSignal): Promise<Data>;
  laterVersion(key: string): number | undefined;
}

const isText = (value: unknown): boolean => typeof value === "string";

export function finderOf(parts: Parts): ActorFinder {
  return {
    get: (kind: string, name: string) => handleOf(parts, keyOf(kind, name)) as ActorHandle<never>,
    async list(options = {}) {
      checkOptions<ActorListOptions>(options, {
        prefix: [isText, 'text, such as "table/acme:"'],
        after: [isText, "the next of the previous page"],
        limit: [whole(1, LIST_LIMIT.max), `a whole number from 1 to ${LIST_LIMIT.max}`],
      });
      const { prefix = "", after = "", limit = LIST_LIMIT.default } = options;
      return await parts.upkeep.list(prefix, after, limit);
    },
  };
}

function handleOf(parts: Parts, key: string): ActorHandle {
  const ask = (
    name: "request" | "call",
    data: Data,
    options: ActorRequestOptions | undefined,
    call = "",
  ): Promise<Data> => {
    if (options !== undefined) {
      checkOptions<ActorRequestOptions>(options, {
        timeoutMs: [whole(1, TIMER_MS_MAX), "whole milliseconds above 0"],
        signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
        id: [(value) => isName(value, ACTOR_NAME_BYTES_MAX), `text of 1 to ${ACTOR_NAME_BYTES_MAX} bytes`],
      });
    }
    // Different calls may have the same id, such as that of an order.
    const id = options?.id === undefined ? undefined : `${call}\n${options.id}`;
    const version = name === "call" ? parts.laterVersion(key) : undefined;
    return parts.call(name, { key, data, id, version }, options?.timeoutMs ?? HOST_MS, options?.signal);
  };
  return {
    async request(data, options) {
      if (typeof data !== "string" && !isBytes(data)) {
        const rule = `a request must be text or a Uint8Array, not ${shown(data)}; use JSON.stringify()`;
        throw new FlotillaError("invalid-option", `cannot ask the actor ${shown(key)}: ${rule}`);
      }
      return ownData(await ask("request", ownData(data), options));
    },
    async call(call: string, data?: unknown, options?: ActorRequestOptions) {
      const reply = await ask("call", encode({ call, data }), options, call);
      const fields = decode(reply);
      if ("error" in fields) throw refusalIn(reply);
      return fields.data as never;
    },
    storage: async () => (await parts.upkeep.inspect(key))?.storage,
    inspect: () => parts.upkeep.inspect(key),
    async repair(changes) {
      if (await parts.upkeep.change(key, repairOf(key, changes))) return;
      throw new FlotillaError("not-found", `cannot repair the actor ${shown(key)}: there is no such actor`);
    },
    erase: () => parts.upkeep.change(key, { kind: "erase" }),
  };
}

/** Throws `invalid-option`. */
function repairOf(key: string, changes: ActorRepair): Change {
  checkOptions<ActorRepair>(changes, {
    set: [isPlainObject, "values by key, such as { round: 3 }"],
    delete: [(keys) => Array.isArray(keys) && keys.every(isText), 'a list of keys, such as ["round"]'],
    cancelAlarms: [
      (names) => Array.isArray(names) && names.every((name) => name === null || isText(name)),
      "a list of names, with null for the alarm without one",
    ],
    version: [whole(FIRST_VERSION, Number.MAX_SAFE_INTEGER), "a whole number from 1 on"],
  });
  const { set = {}, delete: deleted = [], cancelAlarms = [], version } = changes;
  const values: [string, Data | null][] = deleted.map((name) => [name, null]);
  for (const [name, value] of Object.entries(set)) {
    const problem = problemOfValue(name, value);
    if (problem !== undefined) {
      throw new FlotillaError(
        "invalid-option",
        `cannot store ${shown(name)} in the actor ${shown(key)}: ${problem}`,
      );
    }
    values.push([name, storedFormOf(value)]);
  }
  return { kind: "repair", values, alarms: cancelAlarms.map((name) => name ?? UNNAMED), version };
}

/** Checks the options of `webhook()` and `backend()`. Each function throws `invalid-option`. */
import { FlotillaError } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, listOf, oneOf, type OptionRules, whole } from "../../lib/option_rules.ts";
import type { BackendCall, BackendOptions, WebhookOptions } from "./contract.ts";
import { SIGNING_SECRET_RULE } from "./signature.ts";

const CALLS: readonly BackendCall[] = ["authenticate", "authorize", "publish", "message", "request"];

const WEBHOOK_RULES: OptionRules<WebhookOptions> = {
  url: [
    (value) => /^https?:$/.test(URL.parse(String(value))?.protocol ?? ""),
    "a URL that begins with http:// or https://",
  ],
  secret: SIGNING_SECRET_RULE,
  timeoutMs: [whole(1, TIMER_MS_MAX), "a whole number of milliseconds above 0"],
};

const BACKEND_RULES: OptionRules<BackendOptions> = {
  ...WEBHOOK_RULES,
  calls: [(value) => Array.isArray(value) && value.every(oneOf(...CALLS)), `a list of ${CALLS.join(", ")}`],
  headers: [listOf((name) => /^[\w-]+$/.test(name)), 'a list of header names such as ["cookie"]'],
  concurrency: [whole(1, 10_000), "a whole number from 1 to 10000"],
  answerBytesMax: [whole(1, 2 ** 28), "a whole number of bytes from 1 to 256 MiB"],
};

export function checkWebhookOptions(options: WebhookOptions): void {
  check(options, WEBHOOK_RULES, ["url", "secret"], "webhook.");
}

export function checkBackendOptions(options: BackendOptions): void {
  check(options, BACKEND_RULES, ["url", "secret", "calls"], "backend.");
}

function check<Options>(
  options: Options,
  rules: OptionRules<Options>,
  required: readonly (keyof Options & string)[],
  prefix: string,
): void {
  checkOptions<Options>(options, rules, ["url", "secret"], prefix);
  const missing = required.find((name) => [options[name] ?? []].flat().length === 0);
  if (missing === undefined) return;
  throw new FlotillaError(
    "invalid-option",
    `${prefix}${missing} is missing: it must be ${rules[missing][1]}`,
  );
}

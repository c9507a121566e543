import { systemClock } from "../lib/clock.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import { given } from "../lib/given.ts";
import { systemJitter, systemRandom } from "../lib/random.ts";
import { SENDER_BYTES } from "../protocol/sdk/frames.ts";
import { checkNumber } from "./checks.ts";
import { Client } from "./client.ts";
import {
  type ClientSettings,
  CONNECT_DEFAULTS,
  type ConnectOptions,
  type FlotillaClient,
  type WebSocketConstructor,
} from "./contract.ts";
import { tokenTextOf } from "./credentials.ts";
import { Dialler, requireSocketUrl } from "./dialler.ts";
import { requireGlobals } from "./globals.ts";
import { MADE_WITH, type MadeWith } from "./made_with.ts";

/**
 * Connects to a cluster. Resolves when a node has accepted the client. If this connection is lost later, the
 * client reconnects by itself.
 *
 * @param url a `ws:`, `wss:`, `http:` or `https:` URL, a path on the page's host, or a list of them. If one URL
 * cannot be reached, the client tries the next one. Pass credentials as the option `token`, or in the query of the URL.
 * @throws FlotillaError
 * - `unauthorized`: the node refused the client (close code 4001)
 * - `unsupported`: the server does not speak the subprotocol `flotilla.v1`, or the runtime lacks a global,
 *   such as `WebSocket`
 * - `malformed`: the node broke the protocol
 * - `timeout`: no node accepted the client within `connectTimeoutMs`
 * - `aborted`: the `signal` was aborted
 * - `invalid-option`: a URL or an option is wrong
 * - `node-lost`: any other failure, including HTTP errors, which browsers do not reveal, and errors of
 *   `onConnect`
 */
export async function connect(
  url: string | URL | readonly (string | URL)[],
  options: ConnectOptions = {},
): Promise<FlotillaClient> {
  const client = clientFor(url, options);
  await client.open(options.signal);
  return client;
}

/**
 * Like `connect()`, but returns the client at once. Its calls wait for the first connection as they wait for a later
 * one. If an attempt fails, the client tries again, and emits `reconnecting`. It emits `connect` when a node has accepted
 * it, and `close` if a node refuses it.
 *
 * @throws FlotillaError `invalid-option` or `unsupported`, as `connect()` does
 */
export function createClient(
  url: string | URL | readonly (string | URL)[],
  options: ConnectOptions = {},
): FlotillaClient {
  const client = clientFor(url, options);
  client.keepTrying(options.signal);
  return client;
}

function clientFor(url: string | URL | readonly (string | URL)[], options: ConnectOptions): Client {
  requireGlobals();
  const settings = settingsOf(options);
  const urls = (Array.isArray(url) ? url : [url]) as readonly (string | URL)[];
  if (urls.length === 0) {
    throw new FlotillaError("invalid-option", "cannot connect: the list of URLs is empty");
  }
  const dialler = new Dialler(urls.map((each) => requireSocketUrl(each, shown(each))), settings);
  const madeWith: MadeWith = { urls, options };
  return Object.defineProperty(new Client(dialler, settings), MADE_WITH, { value: madeWith });
}

/** The numeric options, each with its lowest valid value. */
const LEAST = [
  ["connectTimeoutMs", 1],
  ["heartbeatTimeoutMs", 500],
  ["reconnectDelayMs", 1],
  ["reconnectDelayMsMax", 1],
  ["queueBytesMax", 0],
] as const;

/** Returns the options with all defaults applied. Throws `invalid-option` for an option that does not exist. */
function settingsOf(options: ConnectOptions): ClientSettings {
  const defaults: Record<keyof ConnectOptions, unknown> = {
    ...CONNECT_DEFAULTS,
    clock: systemClock,
    random: systemJitter,
    WebSocket: (globalThis as { WebSocket?: WebSocketConstructor }).WebSocket,
    fallback: undefined,
    onConnect: undefined,
    query: undefined,
    signal: undefined,
    storage: undefined,
    token: undefined,
    tokenIn: undefined,
    userId: undefined,
  };
  for (const name in options) {
    if (!(name in defaults)) {
      throw new FlotillaError("invalid-option", `cannot connect: there is no option ${shown(name)}`);
    }
  }
  const sender = systemRandom.bytes(SENDER_BYTES);
  const settings = { ...defaults, sender, ...given(options) } as ClientSettings;
  for (const [name, least] of LEAST) checkNumber("connect", name, settings[name], least);
  const { token, tokenIn = "frame" } = settings;
  if (typeof token !== "function") tokenTextOf(token);
  if (tokenIn !== "frame" && tokenIn !== "url") {
    throw new FlotillaError(
      "invalid-option",
      `cannot connect: tokenIn must be "frame" or "url", not ${shown(tokenIn)}`,
    );
  }
  if (options.fallback) return { ...settings, WebSocket: options.fallback(settings) };
  if (settings.WebSocket === undefined) {
    throw new FlotillaError(
      "unsupported",
      "cannot connect: this runtime has no WebSocket; pass one as the option WebSocket",
    );
  }
  return settings;
}

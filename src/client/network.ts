/** Finds out whether this machine is online. Outside browsers, the machine is always assumed to be online. */
import type { Unsubscribe } from "../lib/events.ts";
import { isLoopback } from "../lib/loopback.ts";

/** `visibilitychange` means that the user has left the page or come back to it. */
const EVENTS = ["online", "offline", "visibilitychange"] as const;

interface Browser {
  readonly navigator?: { readonly onLine?: boolean };
  addEventListener?(type: typeof EVENTS[number], listener: () => void): void;
  removeEventListener?(type: typeof EVENTS[number], listener: () => void): void;
}

const browser = globalThis as Browser;

/** Whether `url` may be reachable. False if this machine is offline and the URL leads to another machine. */
export function isReachable({ hostname }: URL): boolean {
  return browser.navigator?.onLine !== false || isLoopback(hostname);
}

/**
 * Calls `changed` when the machine goes offline or online. Also calls it when the page is shown or hidden,
 * because the machine may sleep or switch networks while the page is hidden.
 */
export function onNetworkChange(changed: () => void): Unsubscribe {
  if (browser.navigator?.onLine === undefined || browser.addEventListener === undefined) return () => {};
  for (const event of EVENTS) browser.addEventListener(event, changed);
  return () => {
    for (const event of EVENTS) browser.removeEventListener?.(event, changed);
  };
}

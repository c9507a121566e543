/**
 * Finds out whether this machine is online, and when the browser freezes the page. Outside browsers, the machine
 * is always assumed to be online.
 */
import type { Unsubscribe } from "../lib/events.ts";
import { isLoopback } from "../lib/net/loopback.ts";

interface Target {
  addEventListener?(type: string, listener: () => void): void;
  removeEventListener?(type: string, listener: () => void): void;
}

interface Browser extends Target {
  readonly navigator?: { readonly onLine?: boolean };
  readonly document?: Target & { readonly hidden?: boolean };
}

const browser = globalThis as Browser;

/** Whether `url` may be reachable. False if this machine is offline and the URL leads to another machine. */
export function isReachable({ hostname }: URL): boolean {
  return !isOffline() || isLoopback(hostname);
}

export function isOffline(): boolean {
  return browser.navigator?.onLine === false;
}

/**
 * Calls `changed` when the machine goes offline or online. Also calls it when the page is shown, because the
 * machine may sleep or switch networks while the page is hidden. Does not call it when the page is hidden:
 * Chromium may freeze the page next, and then cannot close a socket that is still connecting.
 *
 * Calls `frozen` when Chromium freezes a background tab, or a page that it keeps for the back button. Chromium
 * leaves the sockets of a frozen page open and answers their pings, but discards their messages.
 */
export function onNetworkChange(changed: () => void, frozen: () => void): Unsubscribe {
  if (browser.navigator?.onLine === undefined || browser.addEventListener === undefined) return () => {};
  const changedIfShown = (): void => {
    if (browser.document?.hidden !== true) changed();
  };
  const each = (method: keyof Target): void => {
    browser[method]?.("online", changed);
    browser[method]?.("offline", changed);
    browser[method]?.("visibilitychange", changedIfShown);
    browser.document?.[method]?.("freeze", frozen);
  };
  each("addEventListener");
  return () => each("removeEventListener");
}

/** The notices of crashed nodes that the cluster no longer lists. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Crash } from "../src/node/crashes.ts";
import { crashText } from "../src/node/observe/rates.ts";
import { dateText } from "./parts.tsx";

const STORAGE_KEY = "flotilla-dismissed-crashes";
/** The nodes notice one crash at different times, at most this far apart, in ms. */
const SAME_CRASH_MS = 10_000;
const DISMISSED_MAX = 100;

/** Returns the crashes that were not dismissed in this browser, and a function that dismisses one. */
export function useCrashes(all: readonly Crash[]): [Crash[], (crash: Crash) => void] {
  const [dismissed, setDismissed] = useState<Crash[]>(() =>
    JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "[]")
  );
  const dismiss = (crash: Crash): void => {
    const next = [...dismissed, crash].slice(-DISMISSED_MAX);
    localStorage.setItem(STORAGE_KEY, JSON.stringify(next));
    setDismissed(next);
  };
  const isDismissed = ({ nodeId, time }: Crash): boolean =>
    dismissed.some((each) => each.nodeId === nodeId && time < each.time + SAME_CRASH_MS);
  return [all.filter((crash) => !isDismissed(crash)), dismiss];
}

export function CrashNotice({ crash, dismiss }: { crash: Crash; dismiss(crash: Crash): void }): JSX.Element {
  return (
    <div role="status" class="warning dismissible">
      <p>
        <b>
          <bdi>{crash.nodeId}</bdi>
        </b>{" "}
        {crashText(dateText(crash.time))}
      </p>
      <button type="button" onClick={() => dismiss(crash)}>Dismiss</button>
    </div>
  );
}

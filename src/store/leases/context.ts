import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { hex } from "../../lib/bytes.ts";
import type { Random } from "../../lib/random.ts";
import type { BacklogViews } from "../log/backlogs.ts";
import type { LogStore } from "../log/store.ts";

/** What the leases need of a node. */
export interface Context {
  readonly store: Pick<LogStore, "write" | "watch">;
  readonly views: BacklogViews;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export function randomId({ random }: Pick<Context, "random">): string {
  return hex(random.bytes(10));
}

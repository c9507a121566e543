/**
 * What a copy of the logs knows of a move to Redis: see store/move/README.md. The move is a head of its own, so it is stored
 * and transferred like any log. Its `order` is the stage, and its `createdAt` is the id of the move.
 */
import { type FlotillaError, MOVED, StoreError } from "../../lib/errors.ts";
import type { Written } from "../log/store.ts";
import { type Stage, STAGES } from "./codecs.ts";
import { type LogTable, MOVE_NAME } from "./table.ts";

export function stageOf(table: LogTable | undefined): Stage | undefined {
  return table?.move?.order as Stage | undefined;
}

/** Whether the logs take no more writes. */
export function isFrozen(table: LogTable | undefined): boolean {
  return table?.move !== undefined && stageOf(table) !== "begun";
}

export function movedAway(action: string): FlotillaError {
  return new StoreError("unavailable", `cannot ${action}: ${MOVED}`, MOVED, "moved");
}

/** Throws `unavailable` if the logs have moved, so that the table would look empty. */
export function demandLogs(table: LogTable, action: string): void {
  if (stageOf(table) === "moved") throw movedAway(action);
}

/** A move takes one stage at a time, and never goes back. The outcome is `done`, or `gap` if a stage was left out. */
export function enterStage(table: LogTable, stage: Stage, time: number): Written {
  const lead = STAGES.indexOf(stage) - STAGES.indexOf(stageOf(table) as Stage), { move } = table;
  if (lead === 1 && move === undefined) {
    const eras = [{ era: 0, from: 1 }], settings = { contentType: "" };
    table.add(table.newHead({ name: MOVE_NAME, settings, createdAt: time, eras, order: stage }));
  } else if (lead === 1 && move !== undefined) {
    table.beginChange(move);
    move.order = stage;
    table.endChange(move);
    if (stage === "moved") table.all().forEach((head) => head === move || table.delete(head));
  }
  return { outcome: lead > 1 ? "gap" : "done", offset: "", isClosed: false };
}

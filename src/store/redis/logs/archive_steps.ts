/** Translates the calls of `LogArchive` into the steps of script_archive.ts, and their answers back. */
import { countOf, eraOf } from "../../../lib/offset.ts";
import type { Exported, LogImage, LogSummary, Piece } from "../../log/archive.ts";
import type { LogSettings, Written } from "../../log/store.ts";
import { INDEXED_KEY } from "../calls/keys.ts";
import { plainStep, type Step } from "../calls/step.ts";
import { idOfOffset, offsetOfId, type ProducerAnswer, readStep, settingsFields } from "./steps.ts";

interface ExportAnswer extends Pick<LogImage, "appendedAt" | "writtenAt" | "isHeld" | "order"> {
  readonly producers?: readonly (readonly [idJson: string, latestJson: string])[];
}

type SummaryAnswer = [
  settingsJson: string,
  entries: number,
  bytes: number,
  appendedAt: number,
  wipeGoal: number,
  firstId: string,
  lastId: string,
  wipedId: string,
];

interface Scanned {
  readonly cursor: string;
  readonly keys?: readonly string[];
  readonly generation: number;
}

/** Its result is the bucket's epoch, or undefined if the index has all histories. */
export function unindexedStep(): Step<number | undefined> {
  const step = plainStep(undefined, { kind: "unindexed" }, (answer) => answer as number || undefined);
  return { ...step, ownKey: INDEXED_KEY };
}

/** Records that the index has all histories, unless `epoch` has ended. */
export function indexedStep(epoch: number): Step<void> {
  return { ...plainStep(undefined, { kind: "indexed", epoch }, () => {}), ownKey: INDEXED_KEY };
}

export function scanStep(pattern: string, cursor: string): Step<Scanned> {
  return plainStep(
    undefined,
    { kind: "scan", pattern, cursor },
    (answer, { generation }) => ({ ...answer as Scanned, generation }),
  );
}

/** With `bytesMax`, the log first drops its oldest entries, if need be all, until it has at most this size. */
export function summaryStep(
  name: string,
  bytesMax?: number,
): Step<LogSummary & { readonly wipeGoal: number } | undefined> {
  return plainStep(name, { kind: "summarize", passesHold: true, bytesMax }, (answer) => {
    if (answer === 0) return undefined;
    const [settings, entries, bytes, appendedAt, wipeGoal, firstId, lastId, wipedId] =
      answer as SummaryAnswer;
    return {
      name,
      entries,
      bytes,
      appendedAt,
      retain: (JSON.parse(settings) as LogSettings).retain,
      offsets: {
        firstOffset: offsetOfId(firstId),
        lastOffset: offsetOfId(lastId),
        wipedOffset: offsetOfId(wipedId),
      },
      wipeGoal,
    };
  });
}

export function exportStep(name: string, limit: number, bytesMax: number): Step<Exported | undefined> {
  const read = readStep(name, { direction: "forward", limit, bytesMax, isFresh: true });
  return plainStep(name, { ...read.fields, kind: "export" }, (answer, reply) => {
    const { info, isStopRequested, entries } = read.decode(answer, reply);
    if (info === undefined) return undefined;
    const {
      state,
      failure,
      firstOffset,
      lastOffset,
      createdAt,
      entries: _count,
      bytes: _bytes,
      ...settings
    } = info;
    const { appendedAt, writtenAt, isHeld, order, producers: known = [] } = answer as ExportAnswer;
    const producers = known.map(([id, latest]) => {
      const [epoch, sequence, checksum, entryId, firstChecksum] = JSON.parse(latest) as ProducerAnswer;
      return {
        id: JSON.parse(id) as string,
        epoch,
        sequence,
        checksum,
        firstChecksum,
        offset: offsetOfId(entryId),
      };
    });
    const times = { createdAt, appendedAt, writtenAt }, flags = { isStopRequested, isHeld };
    return {
      image: { settings, state, failure, firstOffset, lastOffset, order, producers, ...times, ...flags },
      entries,
    };
  });
}

/** A step of a restore. The token travels as text, because Lua's JSON has only 14 digits. */
export function restoreStep(kind: string, token: number, name?: string, fields: object = {}): Step<Written> {
  const decode = (answer: unknown): Written => ({
    outcome: answer as Written["outcome"],
    offset: "",
    isClosed: false,
  });
  return {
    ...plainStep(name, { ...fields, kind, token: String(token), passesHold: true }, decode),
    isWrite: true,
  };
}

export function loadStep(token: number, name: string, { image, entries, ...place }: Piece): Step<Written> {
  const sizes = entries.map(({ bytes }) => bytes.byteLength), times = entries.map(({ time }) => time);
  return {
    ...restoreStep("load", token, name, { ...place, sizes, times, ...image && imageFields(image) }),
    entries: entries.map(({ bytes }) => bytes),
    bytes: sizes.reduce((sum, size) => sum + size, 0),
  };
}

/** The head has no generation, so its next entry begins a new era. */
export function imageFields(
  image: LogImage,
): { readonly head: object; readonly producers: readonly string[][] } {
  const { state, firstOffset, createdAt, appendedAt, writtenAt, order } = image;
  const head = {
    settings: settingsFields(image.settings),
    ...state !== "open" && { isClosed: true, failure: JSON.stringify(image.failure) },
    isStopRequested: image.isStopRequested || undefined,
    createdAt,
    lastTime: appendedAt,
    writtenAt,
    order,
    era: eraOf(firstOffset),
    count: countOf(firstOffset),
    first: idOfOffset(firstOffset),
    kept: 0,
    bytes: 0,
    longest: 0,
  };
  const producers = image.producers.map(({ id, epoch, sequence, checksum, offset, firstChecksum }) => {
    const latest = [epoch, sequence, checksum, idOfOffset(offset), firstChecksum];
    return [JSON.stringify(id), JSON.stringify(latest.filter((field) => field !== undefined))];
  });
  return { head, producers };
}

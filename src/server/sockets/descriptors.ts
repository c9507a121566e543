/**
 * The file descriptors of this process. Each connection and each open file needs one. A runtime that runs out
 * of them may crash, stop accepting connections, or spin at 100% CPU.
 */
import { closeSync, openSync, readdirSync, readFileSync } from "node:fs";
import { isPermitted } from "../../lib/runtime/runtime.ts";

/** At least this many descriptors are left for files and for connections to other nodes. */
const OTHERS_MIN = 16;

/** A listener's connection limits, derived from the number of free file descriptors. */
export interface Room {
  /** The maximum number of connected clients. */
  readonly clients: number;
  /** Idle connections are closed once the total number of TCP connections exceeds this threshold. */
  readonly idleConnections: number;
  /** The maximum number of open TCP connections. */
  readonly connections: number;
}

/**
 * Derives connection limits from the number of free descriptors. If that number is unknown, all limits are
 * Infinity. Call this before the listener accepts connections.
 */
export function findRoom(): Room {
  const free = freeDescriptors();
  const connections = free === Infinity ? free : Math.floor(free - Math.max(free * 0.1, OTHERS_MIN));
  return {
    clients: Math.floor(connections * 0.8),
    idleConnections: Math.floor(connections * 0.9),
    connections,
  };
}

/**
 * Returns how many more descriptors this process can open, or Infinity if that is unknown. The limit is read
 * from `/proc`, which requires Linux and, on Deno, `--allow-all`.
 */
function freeDescriptors(): number {
  if (!mayReadAnything()) return Infinity;
  try {
    const [, limit] = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
    return limit === undefined ? Infinity : Number(limit) - readdirSync("/proc/self/fd").length;
  } catch {
    return Infinity;
  }
}

/**
 * False if Deno runs without `--allow-all`. Without that flag, reading the file descriptor limit could block the
 * process with a permission prompt.
 */
function mayReadAnything(): boolean {
  const names = ["read", "write", "net", "env", "sys", "run", "ffi"] as const;
  return names.every((name) => isPermitted({ name }));
}

/** Whether the process could open `count` more descriptors now. */
export function canOpen(count: number): boolean {
  const opened: number[] = [];
  try {
    while (opened.length < count) opened.push(openSync("/dev/null", "r"));
    return true;
  } catch {
    return false;
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}

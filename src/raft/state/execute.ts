/** Executes commands on the state. A refused command changes nothing. */
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Command } from "./commands.ts";
import type { Change } from "./key_values.ts";
import { type Lease, leaseBytes } from "./leases.ts";
import {
  KEY_BYTES_MAX,
  LEASE_HOLDER_BYTES_MAX,
  LEASE_NAME_BYTES_MAX,
  LEASES_MAX,
  MEMBERS_MAX,
  STATE_BYTES_MAX,
  VALUE_BYTES_MAX,
} from "./limits.ts";
import { MARKS_CAPABILITY, MARKS_MAX } from "./marks.ts";
import { type Parts, stateBytesOf } from "./parts.ts";
import type { Result } from "./results.ts";

export interface Effect {
  readonly result: Result;
  readonly change: Change | undefined;
}

const NOT_FOUND: Effect = only({ kind: "not-found" });
const REFUSED_RESTORE: Effect = only({ kind: "conflict", revision: 0 });

/** Executes the command of the entry at `index`. */
export function execute(parts: Parts, index: number, command: Command): Effect {
  if (parts.restore !== 0 && "key" in command && command.kind !== "restore-key") {
    return only({ kind: "restoring" });
  }
  switch (command.kind) {
    case "open-session":
      return parts.sessions.open(command.session) ? done(parts) : only({ kind: "session-expired" });
    case "set":
      return write(parts, command.key, command.value, undefined);
    case "delete":
      return write(parts, command.key, null, undefined);
    case "compare-and-set":
      return write(parts, command.key, command.value, command.expected);
    case "acquire-lease":
      return acquire(parts, index, command.name, command.holder, command.ttlMs);
    case "renew-lease": {
      const lease = heldLease(parts, command.name, command.token);
      return lease === undefined ? NOT_FOUND : renew(parts, index, lease, command.ttlMs);
    }
    case "release-lease": {
      const lease = heldLease(parts, command.name, command.token);
      return lease === undefined ? NOT_FOUND : end(parts, lease);
    }
    case "expire-lease": {
      const lease = heldLease(parts, command.name, command.token);
      return lease?.renewedAt === command.renewedAt ? end(parts, lease) : NOT_FOUND;
    }
    case "set-member": {
      const outcome = parts.members.set(command.member);
      if (outcome === "full") return tooLarge("members", parts.members.size + 1, MEMBERS_MAX);
      return outcome === "removed" ? NOT_FOUND : done(parts);
    }
    case "remove-member":
      parts.members.remove(command.raftId);
      return done(parts);
    case "enable":
      parts.capabilities.add(command.capability);
      // The next write must not wait for the leader's first mark to get a new era.
      if (command.capability === MARKS_CAPABILITY && parts.machineIndex > 0) parts.machineIndex = index;
      return done(parts);
    case "mark": {
      const { term, time, id } = command;
      parts.capabilities.add(MARKS_CAPABILITY);
      parts.marks = [...parts.marks, { index, term, time, id }].slice(-MARKS_MAX);
      if (parts.machineIndex > 0) parts.machineIndex = index;
      return done(parts);
    }
    case "annex":
      parts.machineIndex = index;
      return done(parts);
    case "begin-restore":
      if (parts.values.size > 0 && parts.restore === 0) return REFUSED_RESTORE;
      parts.restore = command.token;
      parts.values.skipTo(command.floor);
      parts.leases.skipTo(command.floor);
      return done(parts);
    case "restore-key":
      return parts.restore === command.token
        ? write(parts, command.key, command.value, undefined)
        : REFUSED_RESTORE;
    case "end-restore":
      if (parts.restore !== command.token) return REFUSED_RESTORE;
      parts.restore = 0;
      return done(parts);
  }
}

/**
 * Writes a key, or deletes it if `value` is null. `expected` is the key's expected revision, as in
 * `compare-and-set`. If it is undefined, every revision is accepted.
 */
function write(parts: Parts, key: string, value: Uint8Array | null, expected: number | undefined): Effect {
  const { values } = parts;
  const keyBytes = utf8Length(key);
  if (keyBytes > KEY_BYTES_MAX) return tooLarge("key", keyBytes, KEY_BYTES_MAX);
  if (value !== null && value.byteLength > VALUE_BYTES_MAX) {
    return tooLarge("value", value.byteLength, VALUE_BYTES_MAX);
  }
  const revision = values.get(key)?.revision ?? 0;
  if (expected !== undefined && expected !== revision) return only({ kind: "conflict", revision });
  if (value === null) return changed(values.delete(key));
  const growth = values.growth(key, value.byteLength);
  const bytes = stateBytesOf(parts) + growth;
  // Even if the state is full, a write is accepted if it does not make the state larger.
  if (growth > 0 && bytes > STATE_BYTES_MAX) {
    return tooLarge("whole state", bytes, STATE_BYTES_MAX);
  }
  return changed(values.set(key, value));
}

function acquire(parts: Parts, index: number, name: string, holder: string, ttlMs: number): Effect {
  const { leases } = parts;
  const held = leases.get(name);
  if (held?.holder === holder) return renew(parts, index, held, ttlMs);
  if (held !== undefined) return only({ kind: "held", holder: held.holder, token: held.token });
  const nameBytes = utf8Length(name);
  if (nameBytes > LEASE_NAME_BYTES_MAX) {
    return tooLarge("lease name", nameBytes, LEASE_NAME_BYTES_MAX);
  }
  const holderBytes = utf8Length(holder);
  if (holderBytes > LEASE_HOLDER_BYTES_MAX) {
    return tooLarge("lease holder", holderBytes, LEASE_HOLDER_BYTES_MAX);
  }
  if (leases.size >= LEASES_MAX) return tooLarge("leases", leases.size + 1, LEASES_MAX);
  const bytes = stateBytesOf(parts) + leaseBytes(name, holder);
  if (bytes > STATE_BYTES_MAX) {
    return tooLarge("whole state", bytes, STATE_BYTES_MAX);
  }
  return leased(leases.grant(name, holder, ttlMs, index));
}

/** The lease `name`, if it is currently held with this token. */
function heldLease({ leases }: Parts, name: string, token: number): Lease | undefined {
  const lease = leases.get(name);
  return lease?.token === token ? lease : undefined;
}

function renew({ leases }: Parts, index: number, lease: Lease, ttlMs: number): Effect {
  return leased(leases.renew(lease, ttlMs, index));
}

function leased({ token, ttlMs }: Lease): Effect {
  return only({ kind: "leased", token, ttlMs });
}

function end(parts: Parts, lease: Lease): Effect {
  parts.leases.end(lease);
  return done(parts);
}

function changed(change: Change | undefined): Effect {
  if (change === undefined) return NOT_FOUND;
  return { result: { kind: "done", revision: change.revision }, change };
}

function done({ values }: Parts): Effect {
  return only({ kind: "done", revision: values.revision });
}

function tooLarge(what: (Result & { kind: "too-large" })["what"], size: number, max: number): Effect {
  return only({ kind: "too-large", what, size, max });
}

function only(result: Result): Effect {
  return { result, change: undefined };
}

/** Runs random commands with random retries on two replicas, and compares both with a small model. */
import { describe, expect, test } from "bun:test";
import { fromUtf8, utf8 } from "../../../src/lib/bytes.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { type Command, encodeEnvelope } from "../../../src/raft/state/commands.ts";
import { mutated } from "../../support/mutated.ts";
import { scale } from "../../support/scale.ts";
import { AtomicMap } from "../linearizability/atomic_map.ts";
import { FORMATION, member, Replica } from "./replica.ts";

/** The expected behaviour of the state, in the simplest possible form. */
class Model {
  readonly map = new AtomicMap();
  readonly leases = new Map<string, { holder: string; token: number; renewedAt: number }>();
  token = FORMATION.tokenFloor;

  /** Applies a command and returns its expected result. */
  apply(index: number, command: Command): unknown {
    const notFound = { kind: "not-found" };
    switch (command.kind) {
      case "set":
        return this.map.apply(command.key, { kind: "set", value: fromUtf8(command.value) });
      case "delete":
        return this.map.apply(command.key, { kind: "delete" });
      case "compare-and-set": {
        const { key, expected, value } = command, revision = this.map.get(key)?.revision ?? 0;
        if (value === null && revision === expected) return this.map.apply(key, { kind: "delete" });
        return this.map.apply(key, { kind: "compare-and-set", expected, value: fromUtf8(value ?? utf8("")) });
      }
      case "acquire-lease": {
        const { name, holder, ttlMs } = command;
        const held = this.leases.get(name);
        if (held !== undefined && held.holder !== holder) {
          return { kind: "held", holder: held.holder, token: held.token };
        }
        const token = held?.token ?? ++this.token;
        this.leases.set(name, { holder, token, renewedAt: index });
        return { kind: "leased", token, ttlMs };
      }
      case "renew-lease": {
        const held = this.leases.get(command.name);
        if (held?.token !== command.token) return notFound;
        held.renewedAt = index;
        return { kind: "leased", token: held.token, ttlMs: command.ttlMs };
      }
      case "release-lease":
      case "expire-lease": {
        const held = this.leases.get(command.name);
        if (held?.token !== command.token) return notFound;
        if (command.kind === "expire-lease" && held.renewedAt !== command.renewedAt) return notFound;
        this.leases.delete(command.name);
        return { kind: "done", revision: this.map.revision };
      }
      default:
        return { kind: "done", revision: this.map.revision };
    }
  }
}

const KEYS = 8;

/** Returns a random command. There are only a few keys, names and tokens, so that commands often conflict. */
function randomCommand(random: Random, model: Model): Command {
  const pick = (count: number): number => randomBelow(random, count);
  const key = `key-${pick(KEYS)}`, name = `lease-${pick(3)}`;
  const value = pick(5) === 0 ? null : utf8(`value-${pick(1_000)}`);
  const expected = pick(3) === 0 ? pick(50) : model.map.get(key)?.revision ?? 0;
  const held = model.leases.get(name);
  const token = pick(4) === 0 ? pick(2_000) : held?.token ?? 0;
  const renewedAt = pick(3) === 0 ? pick(100) : held?.renewedAt ?? 0;
  const commands: readonly Command[] = [
    { kind: "set", key, value: value ?? utf8("") },
    { kind: "delete", key },
    { kind: "compare-and-set", key, expected, value },
    { kind: "acquire-lease", name, holder: `holder-${pick(3)}`, ttlMs: 100 + pick(1_000) },
    { kind: "renew-lease", name, token, ttlMs: 100 + pick(1_000) },
    { kind: "release-lease", name, token },
    { kind: "expire-lease", name, token, renewedAt },
    { kind: "set-member", member: member(1 + pick(5), { status: pick(2) === 0 ? "up" : "down" }) },
  ];
  return commands[pick(commands.length)] as Command;
}

/**
 * A node's session state: its pending commands, and copies of its answered commands. The test replays some of
 * the copies to simulate delayed duplicates.
 */
class Proposer {
  readonly waiting = new Map<
    number,
    { bytes: Uint8Array<ArrayBuffer>; command: Command; result?: unknown }
  >();
  readonly late: Uint8Array<ArrayBuffer>[] = [];
  readonly session: number;
  #next = 1;

  constructor(session: number) {
    this.session = session;
  }

  propose(command: Command): number {
    const sequence = this.#next++;
    const doneBelow = Math.min(sequence, ...this.waiting.keys());
    const bytes = encodeEnvelope({ session: this.session, sequence, doneBelow, command });
    this.waiting.set(sequence, { bytes, command });
    return sequence;
  }

  answer(sequence: number): void {
    const waiting = this.waiting.get(sequence);
    if (waiting !== undefined) this.late.push(waiting.bytes);
    this.waiting.delete(sequence);
  }
}

const SEEDS = Array.from({ length: scale(6, 60) }, (_, place) => [7_000 + place] as const);

describe("the replicated state", () => {
  test.each(SEEDS)(
    "the replicated state behaves like a simple model and applies each command once (seed %i)",
    (seed) => {
      const random = seededRandom(seed);
      const model = new Model();
      const replica = new Replica();
      let twin = replica.restored();
      const proposers = [11, 12, 13].map((session) => new Proposer(session));
      const both = (bytes: Uint8Array): ReturnType<Replica["take"]> => {
        const applied = replica.take(bytes);
        expect(twin.take(bytes)).toEqual(applied);
        return applied;
      };
      for (const { session } of proposers) {
        both(
          encodeEnvelope({
            session: 0,
            sequence: 0,
            doneBelow: 0,
            command: { kind: "open-session", session },
          }),
        );
      }
      for (let step = 0; step < 1_500; step++) {
        const proposer = proposers[randomBelow(random, proposers.length)] as Proposer;
        const chance = random.float();
        if (chance < 0.1 && proposer.late.length > 0) {
          const applied = both(proposer.late[randomBelow(random, proposer.late.length)] as Uint8Array);
          expect([applied.repeated, applied.change]).toEqual([true, undefined]);
        } else if (chance < 0.15) {
          const [first] = proposer.waiting.values();
          const bytes = mutated(first?.bytes ?? utf8("?"), [1 + randomBelow(random, 1e6)]);
          // Skip the corrupted bytes if they happen to be a valid command, because the model would not know
          // about that command.
          if (bytes.byteLength > 0 && new Replica().take(bytes).envelope === undefined) both(bytes);
        } else if (chance < 0.55 && proposer.waiting.size > 0) {
          const sequences = [...proposer.waiting.keys()];
          const sequence = sequences[randomBelow(random, sequences.length)] as number;
          const waiting = proposer.waiting.get(sequence);
          if (waiting === undefined) continue;
          const applied = both(waiting.bytes);
          expect(applied.repeated).toBe(waiting.result !== undefined);
          waiting.result ??= model.apply(replica.index, waiting.command);
          expect<unknown>(applied.result).toEqual(waiting.result);
          if (random.float() < 0.6) proposer.answer(sequence);
        } else if (proposer.waiting.size < 20) {
          proposer.propose(randomCommand(random, model));
        }
        if (step % 100 === 99) {
          expect(twin.equals(replica)).toBe(true);
          if (random.float() < 0.5) twin = replica.restored();
        }
      }
      const { state } = replica;
      expect(state.revision).toBe(model.map.revision);
      for (let key = 0; key < KEYS; key++) {
        const expected = model.map.get(`key-${key}`);
        expect(state.get(`key-${key}`)).toEqual(expected && { ...expected, value: utf8(expected.value) });
      }
      const leases = [...state.leases()].map(({ name, holder, token, renewedAt }) =>
        [name, { holder, token, renewedAt }] as const
      );
      expect(new Map(leases)).toEqual(model.leases);
      expect(model.map.revision).toBeGreaterThan(50);
    },
    30_000,
  );
});

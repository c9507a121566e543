import { expect, test } from "bun:test";
import { type ClusterOptions, resolveOptions } from "../../src/node/options.ts";
import { type Plan, planOf } from "../../src/store/plan.ts";

const URL = "redis://127.0.0.1:6379";
const SECRET = "a secret that is long enough for a cluster";
const NODES = ["b=ws://127.0.0.1:9001"];

const ROWS: [Partial<ClusterOptions>, Plan["role"], Plan["logs"], Plan["state"], hasIndex: boolean][] = [
  [{}, "member", "embedded", "raft", false],
  [{ logs: { store: "embedded" } }, "member", "embedded", "raft", false],
  [{ logs: { store: URL } }, "member", "redis", "raft", false],
  [{ engine: URL }, "member", "redis", "redis", true],
  [{ engine: URL, raft: true }, "member", "redis", "raft", true],
  [{ raft: false }, "member", "peer", "none", false],
  [{ raft: false, logs: { store: URL } }, "member", "redis", "none", false],
  [{ guest: true }, "guest", "peer", "none", false],
  [{ guest: true, logs: { store: URL } }, "guest", "redis", "none", false],
  [{ guest: true, engine: URL }, "guest", "redis", "redis", true],
  [{ guest: true, engine: URL, raft: true }, "guest", "redis", "none", true],
  [{ witness: "a" }, "witness", "peer", "raft", false],
  [{ witness: "b" }, "member", "embedded", "raft", false],
];

test.each(ROWS)(
  "the options %j make a %s with the logs %s and the state %s",
  (options, role, logs, state, hasIndex) => {
    const resolved = resolveOptions({ nodeId: "a", secret: SECRET, nodes: NODES, ...options });
    expect(planOf(resolved)).toEqual({ role, logs, state, hasIndex });
  },
);

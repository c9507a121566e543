/**
 * In these tests, `curl -T` uploads to `PUT /api/streams` on one node, and a client of another node receives
 * the stream.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { WebSocket } from "ws";
import { report } from "../../../support/measure.ts";
import { RUNTIMES } from "../../../support/runtimes.ts";
import { scale, share } from "../../../support/scale.ts";
import { until } from "../../../support/until.ts";
import { StreamFleet } from "./stream_fleet.ts";

const BYTES = scale(64, 1_024) * 1_048_576;
/**
 * The maximum number of bytes in flight between curl and the client. Allows for the nodes' buffers, and for
 * up to 10 MiB of kernel buffers on each of the three hops.
 */
const HELD_BYTES_MAX = 64 * 1_048_576;
const STANDSTILL_MS = 500;
const PATIENCE_MS = 170_000;

/** Test cases: whether curl sends a content-length. */
const LENGTHS = [["with its length", true], ["without a length", false]] as const;

const hasCurl = spawnSync("curl", ["--version"]).status === 0;

let fleet: StreamFleet;
beforeAll(async () => {
  fleet = await StreamFleet.start();
}, PATIENCE_MS);
afterAll(() => fleet[Symbol.asyncDispose]());

/** Runs curl and writes an upload to its standard input, as fast as curl can read. */
class Curl {
  readonly #child: ChildProcess;
  readonly #hash = createHash("sha256");
  /** How many bytes curl has read. */
  taken = 0;
  readonly answer: Promise<string>;

  /** If `length` is given, curl sends it as the content-length, as it does for `curl -T FILE`. */
  constructor(url: string, length?: number) {
    const told = length === undefined ? [] : ["-H", `Content-Length: ${length}`, "-H", "Transfer-Encoding:"];
    this.#child = spawn("curl", ["--silent", "--show-error", ...told, "-T", "-", url], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    let output = "";
    this.#child.stdout?.on("data", (text) => output += String(text));
    this.answer = new Promise((resolve) => this.#child.on("close", () => resolve(output)));
    this.#child.stdin?.on("error", () => undefined);
  }

  async feed(bytes: number): Promise<void> {
    const block = new Uint8Array(65_536);
    for (let at = 0; at < bytes; at += block.byteLength) {
      crypto.getRandomValues(block);
      const piece = block.slice(0, bytes - at);
      this.#hash.update(piece);
      await new Promise<void>((resolve, reject) => {
        this.#child.stdin?.write(piece, (error) => error ? reject(error) : resolve());
      });
      this.taken += piece.byteLength;
    }
    this.#child.stdin?.end();
  }

  sha256(): string {
    return this.#hash.digest("hex");
  }
}

describe.skipIf(!hasCurl)("an upload with curl -T", () => {
  describe.each(RUNTIMES)("to a node on %s", (runtime) => {
    test.each([...share(LENGTHS, RUNTIMES.indexOf(runtime), 2)])(
      "an upload with curl, %s, is as fast as a client on another node reads, and stops while the client does not read",
      async (how, tells) => {
        const node = fleet.node(runtime);
        const owner = fleet.nodes[(fleet.nodes.indexOf(node) + 1) % fleet.nodes.length] ?? node;
        const id = `curl-${runtime}-${how.replaceAll(" ", "-")}`;
        // Uses the client of the ws package, because that client can stop reading.
        const client = new WebSocket(`ws://127.0.0.1:${owner.port}/ws?id=${id}`);
        const hash = createHash("sha256");
        let got = 0;
        client.on("message", (data: Uint8Array) => {
          hash.update(data);
          got += data.byteLength;
        });
        await new Promise((resolve) => client.once("open", resolve));
        await until("the node knows the client", () => node.knows(id));

        const curl = new Curl(`${node.url}/api/streams/${id}?delivery=chunks`, tells ? BYTES : undefined);
        const feeding = curl.feed(BYTES);
        await until("the client has the first part", () => got > BYTES / 8, 60_000);
        client.pause();
        const gotBefore = got;
        let [taken, since] = [curl.taken, performance.now()];
        await until("curl has stopped reading", () => {
          if (curl.taken !== taken) [taken, since] = [curl.taken, performance.now()];
          return performance.now() - since > STANDSTILL_MS;
        });
        expect(curl.taken).toBeLessThan(BYTES);
        expect(curl.taken - gotBefore).toBeLessThan(HELD_BYTES_MAX);
        client.resume();

        await feeding;
        expect(JSON.parse(await curl.answer)).toMatchObject({
          delivered: true,
          outcome: "delivered",
          bytes: BYTES,
        });
        await until("the client has everything", () => got === BYTES);
        expect(hash.digest("hex")).toBe(curl.sha256());
        client.close();
        report(`to ${runtime} ${how}`, { bytes: BYTES, heldBytes: taken - gotBefore });
      },
      PATIENCE_MS,
    );

    test("an upload with curl to an unknown connection is answered immediately with 404", async () => {
      const curl = new Curl(`${fleet.node(runtime).url}/api/streams/nobody`);
      const feeding = curl.feed(BYTES).catch(() => undefined);
      expect(JSON.parse(await curl.answer)).toMatchObject({
        delivered: false,
        outcome: "not-found",
        bytes: 0,
      });
      await feeding;
    }, PATIENCE_MS);
  });
});

/** One node under a cap on its heap, its store of 100 MB, and its clients. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { createClient, silentLogger } from "../../mod.ts";
import { Line } from "../alarms/line.ts";
import { startChild } from "../support/child.ts";
import { startRedis } from "../support/redis.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";
import { ThinPage } from "../support/thin_page.ts";
import { until } from "../support/until.ts";

export const WAIT_MS = 60_000;
export const HEAP_MB = 256;

/** Bun has no such flag. */
const CAPS = {
  node: [`--max-old-space-size=${HEAP_MB}`, "--expose-gc"],
  deno: [`--v8-flags=--max-old-space-size=${HEAP_MB},--expose-gc`],
  bun: [],
};

export class Site {
  /** What the greedy user has created, for erasing it. */
  made = { documents: new Set(), boards: new Set() };
  #held = new AsyncDisposableStack();
  #url;
  #admin;

  async start(runtime, store) {
    const held = this.#held, folder = mkdtempSync(join(tmpdir(), "greedy-"));
    held.defer(() => rmSync(folder, { recursive: true, force: true }));
    const options = store === "engine"
      ? { engine: held.use(await startRedis(undefined, ["--maxmemory", "100mb"])).url }
      : { dataDir: folder, logs: { bytesMax: 100_000_000 } };
    const [program, args] = commandFor(runtime, `${ROOT}/test/greedy/node.ts`, [JSON.stringify(options)]);
    args.splice(1, 0, ...CAPS[runtime]);
    this.child = held.use(startChild(program, args));
    const [, port] = await this.child.waitFor(/listening on (\d+)/, WAIT_MS);
    this.#url = `ws://127.0.0.1:${port}`;
    this.#admin = this.client("admin");
  }

  /** Calls one of the `chores` in node.ts. */
  async chore(name, argument) {
    const answer = JSON.parse(
      await this.#admin.request(JSON.stringify([name, argument]), { timeoutMs: WAIT_MS }),
    );
    if (answer?.error !== undefined) throw new Error(answer.error);
    return answer;
  }

  /** `ends` has the reason of each close. */
  client(token, path = "/ws") {
    const client = createClient(this.#url + path, { token, logger: silentLogger });
    client.ends = [];
    client.on("close", ({ code, reason }) => client.ends.push(reason || `${code}`));
    this.#held.defer(() => client.close());
    return client;
  }

  /** A client whose network can `stall()`. */
  async phone(token) {
    const line = this.#held.use(await Line.open(() => Number(new URL(this.#url).port)));
    const client = createClient(`ws://127.0.0.1:${line.port}/ws`, { token, logger: silentLogger });
    this.#held.defer(() => client.close());
    return Object.assign(client, { stall: (isStalled) => line.stall(isStalled) });
  }

  player(token, name) {
    if (token === "hog") this.made.boards.add(name);
    return this.client(token, `/parties/board/${name}`);
  }

  async thinPage(token, name) {
    if (token === "hog") this.made.documents.add(name);
    return this.#held.use(await ThinPage.open(`${this.#url}/collab/${name}?token=${token}`));
  }

  socket() {
    const socket = new HocuspocusProviderWebsocket({ url: `${this.#url}/collab` });
    this.#held.defer(() => socket.destroy());
    return socket;
  }

  /** `outcome()` resolves with "saved", or with the reason for which the document has ended. */
  page(token, name, websocketProvider = this.socket()) {
    const ends = [];
    const onAuthenticationFailed = ({ reason }) => ends.push(reason);
    const provider = new HocuspocusProvider({ websocketProvider, name, token, onAuthenticationFailed });
    const leave = () => [provider, provider.document].forEach((each) => each.destroy());
    provider.on("close", ({ event }) => ends.push(event.reason || `${event.code}`));
    provider.attach();
    this.#held.defer(leave);
    const text = provider.document.getText("text");
    return {
      text,
      leave,
      type: (words) => text.insert(text.length, words),
      async outcome() {
        await until(
          `an answer for ${name}`,
          () => ends.length > 0 || (provider.synced && !provider.hasUnsyncedChanges),
          WAIT_MS,
        );
        return ends[0] ?? "saved";
      },
    };
  }

  /** Lets three users type, play and chat until `flood` has ended. Resolves with all that went wrong for them. */
  async beside(flood) {
    const page = this.page("ann", "minutes"), player = this.player("bob", "chess");
    const room = this.client("cy").channel("room:lobby"), faults = new Set();
    const note = (outcome, expected) => outcome === expected || faults.add(outcome);
    const failed = ({ message }) => message;
    let rounds = 0, isOver = false;
    const round = async () => {
      page.type(".");
      rounds++;
      note(await page.outcome(), "saved");
      note(await player.send("move", { acknowledge: true }).catch(failed), "acknowledged");
      note(await room.publish("hello").then(() => "kept", failed), "kept");
    };
    await round();
    const flooding = flood().finally(() => isOver = true);
    flooding.catch(() => {});
    while (!isOver && faults.size === 0) await round().then(() => sleep(100));
    await flooding;
    await round();
    const newcomer = this.page("dee", "minutes"), beginner = this.page("dee", "new");
    beginner.type("x".repeat(20_000));
    for (const each of [newcomer, beginner]) note(await each.outcome(), "saved");
    note(await this.player("dee", "new").send("move", { acknowledge: true }).catch(failed), "acknowledged");
    const kept = [
      newcomer.text.length,
      Number(await this.chore("count", "chess")),
      (await room.history({ last: 1_000 })).length,
    ];
    if (kept.some((count) => count !== rounds)) {
      faults.add(`of ${rounds} edits, moves and messages, ${kept} are kept`);
    }
    return [...faults];
  }

  [Symbol.asyncDispose]() {
    return this.#held.disposeAsync();
  }
}

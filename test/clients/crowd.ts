/** The guests of the room, in this process and in pages of Chromium. Each has a user of its own. */
import { buildSync } from "esbuild";
import { SignJWT } from "jose";
import { PageSource } from "../server/http_clients/page_source.ts";
import { ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import { SECRET, WAIT_MS } from "./fleet.ts";
import { Guest } from "./guest.ts";
import { ROOM } from "./kinds.ts";

const OF_EACH_KIND = 3;
/** The kinds of clients in this process, with the listener that each uses. */
const IN_NODE = {
  "sdk": "open",
  "sdk-fallback": "strict",
  "json-websocket": "open",
  "protobuf-websocket": "open",
  "json-stream": "strict",
  "protobuf-stream": "strict",
  "json-sse": "strict",
};
/** The clients of each page. They keep four of the six connections that a browser opens to a host. */
const IN_PAGE = ["sdk-fallback", "events", "json-fallback", "json-sse"];

export function writePage(folder) {
  const { outputFiles: [{ text }] } = buildSync({
    entryPoints: [`${ROOT}/test/clients/guest.ts`],
    bundle: true,
    globalName: "bundle",
    write: false,
  });
  folder.write("page/guest.js", text);
  folder.write(
    "page/index.html",
    `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><script src="guest.js"></script>`,
  );
}

const tokenOf = (sub) =>
  new SignJWT({ sub, channels: { [ROOM]: ["subscribe", "publish", "history"] } }).setProtectedHeader({
    alg: "HS256",
  })
    .sign(new TextEncoder().encode(SECRET));

export class Crowd {
  /** `call(method, argument)` calls a method of the `Guest`, wherever that runs. */
  guests = [];
  #stack = new DisposableStack();

  async arrive(ports, browser) {
    for (const [kind, listener] of Object.entries(IN_NODE)) {
      for (let at = 0; at < OF_EACH_KIND; at++) {
        const guest = this.#stack.adopt(new Guest(), (guest) => guest.leave());
        // Node has no `EventSource` without a flag.
        const call = async (method, argument) => await guest[method](argument, PageSource);
        await this.#add(`node-${kind}-${at}`, kind, ports[listener], call);
      }
    }
    for (let at = 0; at < OF_EACH_KIND; at++) {
      const { page } = await browser.open(`http://127.0.0.1:${ports.strict}/page/`);
      for (const kind of IN_PAGE) {
        const guest = await page.evaluateHandle("new bundle.Guest()");
        const call = (...words) =>
          guest.evaluate((guest, [method, argument]) => guest[method](argument), words);
        await this.#add(`chromium-${kind}-${at}`, kind, ports.strict, call);
      }
    }
  }

  async #add(name, kind, port, call) {
    await call("join", { name, kind, host: `127.0.0.1:${port}`, token: await tokenOf(name) });
    await until(`${name} to subscribe`, async () => (await call("progress")).subscriptions > 0, WAIT_MS);
    this.guests.push({ name, kind, call });
  }

  /** Calls a method of all guests. Resolves with the results, each with its guest's `name` and `kind`. */
  all(method) {
    return Promise.all(
      this.guests.map(async ({ name, kind, call }) => ({ name, kind, ...await call(method) })),
    );
  }

  /** Waits until the `progress()` of each guest fulfils `condition`. Fails at once on an alarm. */
  async reach(what, condition) {
    let late = [];
    await until(what, async () => {
      const all = await this.all("progress");
      const alarms = all.flatMap(({ name, alarms }) => alarms.map((alarm) => `${name}: ${alarm}`));
      if (alarms.length > 0) throw new Error(alarms.join("\n"));
      late = all.filter((each, at) => !condition(each, at));
      return late.length === 0;
    }, WAIT_MS).catch((cause) => {
      throw new Error(`${cause.message}\nlate: ${JSON.stringify(late)}`, { cause });
    });
  }

  /** Waits until each guest has got a new message, and each that can has published `count` more. */
  async chat(count) {
    const before = await this.all("progress");
    await this.reach(
      "all to read and write",
      (now, at) =>
        now.count > before[at].count &&
        (!now.isWriter || now.acknowledged >= before[at].acknowledged + count),
    );
  }

  [Symbol.dispose]() {
    this.#stack.dispose();
  }
}

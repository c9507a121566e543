/** Runs the two actors of examples/recipes, to which docs/actors.md leads. */
import { describe, expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { silentLogger } from "../../../mod.ts";
import { testActors } from "../../../src/testing.ts";
import { errorOf } from "../../support/code_of.ts";
import { ROOT } from "../../support/runtimes.ts";
import { userSnippets } from "../../support/snippets.ts";
import { until } from "../../support/until.ts";

/** Imports the program that exports the class `name`. `given` has what it does not define, or imports from tldraw. */
async function programWith(name, given) {
  const { code } = userSnippets().find(({ file, code }) =>
    file.startsWith("examples/recipes/") && code.includes(`export class ${name} `)
  );
  const program = code.replace(/^import .*"@tldraw.*$/m, "").replace(
    /"flotilla\/(\w+)"/g,
    '"../src/addons/$1/mod.ts"',
  );
  const names = Object.keys(given).join(", ");
  const file = `${ROOT}/.cache/guide-${crypto.randomUUID()}.ts`;
  mkdirSync(`${ROOT}/.cache`, { recursive: true });
  writeFileSync(file, `${program}\nlet ${names};\nexport const give = (given) => ({ ${names} } = given);`);
  const module = await import(file).finally(() => rmSync(file));
  module.give(given);
  return module[name];
}

describe("the agent of the guide", () => {
  /** Ann has asked. The test writes each of `answers`, which ends without an error when its signal fires. */
  async function asked(whenCharged = () => {}) {
    const answers = [], charges = [];
    const askModel = (_question, signal) => {
      const { readable, writable } = new TransformStream();
      const writer = writable.getWriter();
      const end = () => writer.close().catch(() => {});
      signal.addEventListener("abort", end);
      answers.push({ say: (text) => writer.write({ text }), end, signal });
      return Promise.resolve(readable);
    };
    const charge = (account, { idempotencyKey }) => whenCharged(charges.push(`${account} ${idempotencyKey}`));
    const agent = await programWith("Agent", { askModel, charge });
    const site = await testActors({ agent }, { logger: silentLogger });
    const ann = await site.connect("agent", "ann");
    const say = async (index, text) => {
      await until("the model is asked", () => answers.length > index);
      await answers[index].say(text);
      await until("the view has the text", () => ann.view.text.endsWith(text));
    };
    const finish = async (index) => {
      await answers[index].end();
      await until("the answer has ended", () => !ann.view.isAnswering);
    };
    await ann.call("ask", "Why?");
    await say(0, "Be");
    return Object.assign(site, { ann, answers, charges, say, finish });
  }

  test("streams each answer, and charges once for it", async () => {
    await using site = await asked();
    const { ann, charges } = site;
    expect([ann.view, charges]).toEqual([{ isAnswering: true, text: "Be" }, []]);
    expect((await errorOf(ann.call("ask", "How?"))).message).toContain("Wait for the answer");
    await site.say(0, "cause.");
    await site.finish(0);
    expect(ann.view.text).toBe("Because.");
    await ann.call("ask", "How?");
    await site.say(1, "So.");
    await site.finish(1);
    await site.advance(60_000);
    await site.crash();
    await site.advance(60_000);
    expect([ann.view.text, charges.length, new Set(charges).size]).toEqual(["So.", 2, 2]);
  });

  test("stops the model at a cancel, and charges nothing", async () => {
    await using site = await asked();
    await site.ann.call("cancel");
    await site.advance(60_000);
    expect(site.answers.map(({ signal }) => signal.reason.code)).toEqual(["aborted"]);
    expect([site.ann.view, site.charges]).toEqual([{ isAnswering: false, text: "" }, []]);
  });

  test("begins its answer again after a crash, and charges once", async () => {
    await using site = await asked();
    await site.crash();
    await site.say(1, "Because.");
    await site.finish(1);
    await site.advance(60_000);
    expect([site.ann.view.text, site.charges.length]).toEqual(["Because.", 1]);
  });

  test("repeats a charge with the same key after a crash and a failure, without asking the model", async () => {
    await using site = await asked((count) => {
      if (count === 1) return new Promise(() => {});
      if (count === 2) throw new Error("the payment service is away");
    });
    await site.finish(0);
    await until("the first charge", () => site.charges.length === 1);
    await site.crash();
    await site.advance(60_000);
    expect([site.charges.length, new Set(site.charges).size, site.answers.length]).toEqual([3, 1, 1]);
  });
});

describe("the library of the guide", () => {
  /** Has the interface of tldraw's room. It ignores a client until its "connect", and tells changes from a timer. */
  class SocketRoom {
    static open = new Set();
    #sessions = new Map();
    #untold = [];
    #shapes;
    #timer = setInterval(() => this.#tell(), 5);

    constructor({ initialSnapshot = { shapes: [] } }) {
      this.#shapes = initialSnapshot.shapes;
      SocketRoom.open.add(this);
    }
    getCurrentDocumentClock = () => this.#shapes.length;
    getCurrentSnapshot = () => ({ shapes: this.#shapes });
    handleSocketConnect = ({ sessionId, socket }) => void this.#sessions.set(sessionId, { socket });
    handleSocketClose = (sessionId) => void this.#sessions.delete(sessionId);
    handleSocketMessage(sessionId, message) {
      const session = this.#sessions.get(sessionId);
      if (message === "connect") {
        session.isConnected = true;
        session.socket.send(`room: ${this.#shapes}`);
      } else if (session?.isConnected) {
        this.#shapes.push(message);
        this.#untold.push(message);
      }
    }
    #tell() {
      for (const shape of this.#untold.splice(0)) {
        for (const { socket, isConnected } of this.#sessions.values()) if (isConnected) socket.send(shape);
      }
    }
    close() {
      clearInterval(this.#timer);
      SocketRoom.open.delete(this);
      for (const { socket } of this.#sessions.values()) socket.close();
    }
  }

  test.each(["restart", "crash"])(
    "keeps its room through a %s, and leaves no timer behind",
    async (fault) => {
      await using site = await testActors({
        drawing: await programWith("Drawing", { TLSocketRoom: SocketRoom }),
      });
      const join = async () => {
        const client = await site.connect("drawing", "1");
        await client.send("connect");
        return client;
      };
      const [ann, bob] = [await join(), await join()];
      await ann.send("circle");
      await until("Bob has the circle", () => bob.messages.includes("circle"));
      await site[fault]();
      await until("both are closed", () => ann.closed && bob.closed);
      const again = await join();
      expect([again.messages, SocketRoom.open.size]).toEqual([["room: circle"], 1]);
      await again.close();
      await site.advance(60_000);
      expect(SocketRoom.open.size).toBe(0);
    },
  );
});

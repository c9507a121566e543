/** The steps of a sequence. Each begins and ends with three running nodes, and with a store and a database that work. */
import { existsSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { askRedis } from "../../support/redis.ts";
import { HOOK_TIMEOUT_MS, PEER_TIMEOUT_MS } from "./fleet.ts";

export function stepsOf({ fleet, crowd, note, expectSoon, settle, restingCursors, random, pick, shuffled }) {
  let erasures = 0;
  const newName = () => `new${crowd.names.size}`;
  const shortOrBeyond = (limitMs) =>
    Math.round(random() < 0.4 ? 100 + random() * 500 : (1.5 + random()) * limitMs);
  const opened = (editors) =>
    expectSoon(
      "pages to open",
      () => editors.filter((it) => !it.showsSaved).map((it) => `${it.label} is not open`),
    );

  /** Until the end of the step, only these nodes may close their sockets. */
  function excuse(...nodes) {
    for (const node of nodes) node.isExcused = true;
    for (const { socket } of crowd.pages) if (nodes.includes(socket?.node)) socket.isExcused = true;
  }

  function stop(node, signal) {
    excuse(node);
    return fleet.stop(node, signal);
  }

  /** Each takes the store away from `node`, and resolves with the function that brings it back. */
  const outages = fleet.redis
    ? {
      "Redis is stopped"() {
        fleet.redis.server.pause();
        return () => fleet.redis.server.resume();
      },
      "Redis is cut off": () => cutOff(fleet.nodes),
      "one node is cut off from Redis": (node) => cutOff([node]),
      async "Redis restarts with its data"() {
        await askRedis(fleet.redis.url, "SHUTDOWN", "SAVE").catch(() => {});
        return () => fleet.redis.server.restart();
      },
    }
    : {
      async "the majority is killed"(node) {
        const others = fleet.nodes.filter((other) => other !== node);
        await Promise.all(others.map((other) => stop(other, "SIGKILL")));
        return () => Promise.all(others.map((other) => fleet.run(other)));
      },
      "the majority is frozen"(node) {
        const others = fleet.nodes.filter((other) => other !== node);
        for (const { child } of others) child.signal("SIGSTOP");
        return () => others.forEach(({ child }) => child.signal("SIGCONT"));
      },
    };

  function cutOff(nodes) {
    for (const { line } of nodes) line.isAway = true, line.cut();
    return () => nodes.forEach(({ line }) => line.isAway = false);
  }

  /** Opens pages on `node` that only their step controls. One is the only page that its document ever has. */
  async function authorsOn(node) {
    await crowd.pause();
    const pages = [crowd.open(node, [newName()]), crowd.open(node, [newName(), "plan"])];
    const editors = pages.flatMap((page) => page.editors);
    await opened(editors);
    return {
      pages,
      editors,
      /** Only these editors hear of the edits at once, since a page that has them would bring them back after a loss. */
      async type() {
        for (let count = 5 + random() * 20; count > 0; count--) {
          const editor = pick(editors), dice = random();
          if (dice < 0.75) editor.insert(random);
          else if (dice < 0.9) editor.delete(random);
          else crowd.paste(editor);
          if (random() < 0.3) await sleep(1);
        }
        for (const editor of editors) editor.insert(random);
      },
      /** Kills the node, and the pages never return. */
      vanish() {
        const killed = stop(node, "SIGKILL");
        for (const page of pages) crowd.close(page);
        return killed;
      },
    };
  }

  /** Opens a new document on all nodes at once, and returns the pages. */
  function openEverywhere(name = newName()) {
    return shuffled(fleet.nodes).map((node, at) =>
      crowd.open(node, [name], { kind: at === 1 ? "y-websocket" : "hocuspocus" })
    );
  }

  /** From now on, these pages may leave. Their documents must have been opened, or else they would have no template. */
  async function release(pages) {
    await expectSoon(
      "the template",
      () =>
        pages.flatMap(({ editors }) => editors).filter(({ text }) => !text.includes("template"))
          .map(({ label }) => `${label} lacks the template`),
    );
    for (const page of pages) page.stays = false;
  }

  return {
    async deploy() {
      const nodes = shuffled(fleet.nodes).slice(0, pick([1, 3]));
      note(`deploy ${nodes.map(({ runtime }) => runtime).join(", ")}`);
      for (const node of nodes) {
        await stop(node, "SIGTERM");
        await fleet.run(node);
        await fleet.met();
        node.isExcused = false;
      }
    },

    async crash() {
      const node = pick(fleet.nodes), downMs = shortOrBeyond(PEER_TIMEOUT_MS);
      const pages = random() < 0.5 ? openEverywhere() : [];
      note(`kill ${node.runtime} for ${downMs} ms${pages.length > 0 ? ", while a new document opens" : ""}`);
      await sleep(random() * 80);
      await stop(node, "SIGKILL");
      await sleep(downMs);
      await fleet.run(node);
      await release(pages);
    },

    async freeze() {
      const node = pick(fleet.nodes), frozenMs = shortOrBeyond(PEER_TIMEOUT_MS);
      const pages = random() < 0.5 ? openEverywhere() : [];
      note(
        `freeze ${node.runtime} for ${frozenMs} ms${pages.length > 0 ? ", while a new document opens" : ""}`,
      );
      await sleep(random() * 80);
      excuse(node);
      node.child.signal("SIGSTOP");
      await sleep(frozenMs);
      node.child.signal("SIGCONT");
      await release(pages);
    },

    async savedAndKilled() {
      const node = pick(fleet.nodes), downMs = shortOrBeyond(PEER_TIMEOUT_MS);
      note(`kill ${node.runtime} for ${downMs} ms, as soon as its authors see "saved"`);
      const authors = await authorsOn(node);
      await authors.type();
      let killed;
      for (const page of authors.pages) {
        page.onSaved = () =>
          authors.editors.every(({ showsSaved }) => showsSaved) && (killed ??= authors.vanish());
      }
      await expectSoon('"saved"', () => killed ? [] : ["the authors stay unsaved"]);
      await killed;
      crowd.isTyping = true;
      await sleep(downMs);
      await fleet.run(node);
    },

    async storeAway() {
      const node = pick(fleet.nodes),
        outage = pick(Object.keys(outages)),
        awayMs = shortOrBeyond(PEER_TIMEOUT_MS);
      note(`${outage} for ${awayMs} ms, as seen from ${node.runtime}`);
      excuse(...fleet.nodes);
      const end = await outages[outage](node), pages = openEverywhere();
      await sleep(awayMs);
      await end();
      await release(pages);
    },

    /** A node that says "saved" without the store is caught here, however fast the store is. */
    async killedWithoutStore() {
      const node = pick(fleet.nodes), outage = pick(Object.keys(outages));
      note(`${outage}, authors type on ${node.runtime}, and that is killed`);
      const authors = await authorsOn(node);
      excuse(...fleet.nodes);
      const end = await outages[outage](node);
      await authors.type();
      await sleep(shortOrBeyond(PEER_TIMEOUT_MS));
      await authors.vanish();
      await end();
      await fleet.run(node);
    },

    /** The author of a document leaves during the fault, so nobody's later edit makes up for the failed save. */
    async databaseFault() {
      const fault = pick(["fails", "hangs", "stalls"]), faultMs = shortOrBeyond(HOOK_TIMEOUT_MS);
      note(`the database ${fault} for ${faultMs} ms`);
      const authors = await authorsOn(pick(fleet.nodes));
      crowd.isTyping = true;
      excuse(...fleet.nodes);
      fleet.setDatabaseFault(fault);
      const pages = openEverywhere();
      await authors.type();
      await sleep(faultMs / 2);
      for (const page of authors.pages) crowd.close(page);
      await sleep(faultMs / 2);
      fleet.setDatabaseFault(undefined);
      // Until its timeout, a load that hangs also fails the pages that join it later.
      if (fault === "hangs") await sleep(HOOK_TIMEOUT_MS);
      await release(pages);
    },

    /** One page is offline during the erasure, and the others return afterwards, as providers do by themselves. */
    async erase() {
      const name = `erased${++erasures}`;
      const victim = random() < 0.5 ? pick(fleet.nodes) : undefined;
      note(`erase ${name} while it is open${victim ? `, and kill ${victim.runtime}` : ""}`);
      const pages = openEverywhere(name);
      const editors = pages.flatMap((page) => page.editors);
      await opened(editors);
      await settle();
      // From here on, only this step looks after the document and its pages.
      crowd.names.delete(name);
      for (const page of pages) crowd.pages.delete(page), page.isErased = true;
      using _closing = { [Symbol.dispose]: () => pages.forEach((page) => page.close()) };
      crowd.isTyping = true;
      excuse(...fleet.nodes);
      for (const { socket } of pages) socket.isExcused = true;
      pick(pages).setOnline(false);
      for (const editor of editors) editor.insert(random);
      await sleep(random() * 400);
      if (victim) await stop(victim, "SIGKILL");
      const caller = pick(fleet.nodes.filter((node) => node !== victim));
      await expectSoon(
        "the erasure",
        async () => [(await fleet.ask(caller, "erase", { name })).error ?? []].flat(),
      );
      rmSync(fleet.pathOf(name), { force: true });
      if (victim) await fleet.run(victim);
      for (const page of pages) page.setOnline(false), page.setOnline(true);
      await expectSoon(
        "the refusals",
        () => pages.filter((page) => !page.isRefusedForGood).map(({ label }) => `${label} is not refused`),
      );
      await expectSoon("the erased document", async () => {
        const { text, error } = await fleet.ask(caller, "read", { name });
        const traces = [text, error, existsSync(fleet.pathOf(name)) ? "a row" : undefined];
        return traces.flatMap((trace) => trace === undefined ? [] : `${name} has ${trace}`);
      });
    },

    async openAtOnce() {
      note("new documents open on all nodes at once");
      await settle();
      const pages = [openEverywhere(), openEverywhere()].flat(), [{ name }] = pages[0].editors;
      await crowd.editDirectly(pick(fleet.nodes), name);
      await opened(pages.flatMap(({ editors }) => editors));
      await restingCursors(pages.flatMap(({ editors }) => editors));
      await release(pages);
    },

    async directEdits() {
      note("all servers edit a document without pages, and one with pages");
      await settle();
      const names = [newName(), "plan"];
      const edits = await Promise.all(
        names.flatMap((name) => fleet.nodes.map((node) => crowd.editDirectly(node, name))),
      );
      await expectSoon(
        "the direct edits",
        () =>
          edits.filter(({ isSaved }) => !isSaved).map(({ author, name }) =>
            `${author} has not saved ${name}`
          ),
        0,
      );
    },
  };
}

/**
 * One seeded sequence. Pages on three nodes type, paste, come, go and are offline, while the steps harm the nodes, the
 * store and the database. The seed chooses the steps and their details; the timing of the processes is real.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { countOf } from "../../../src/lib/offset.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { until } from "../../support/until.ts";
import { APPEND_BYTES_MAX, Fleet, TEMPLATE, WAIT_MS } from "./fleet.ts";
import { Page } from "./fleet_pages.ts";
import { differences, Judge } from "./sequences_judge.ts";
import { stepsOf } from "./sequences_steps.ts";

/** The documents that have pages from beginning to end. The last one is in the database before the nodes start. */
const SHARED = ["plan", "notes", "older"];
const TICK_MS = 25, PAGES_MAX = 12;
/** Less than the 15 s after which providers repeat their cursors, which would hide a lost one. */
const CURSOR_MS = 10_000;

function chooser(seed) {
  const source = seededRandom(seed), random = () => source.float();
  const pick = (items) => items[Math.floor(random() * items.length)];
  const shuffled = (items) =>
    items.map((item) => [random(), item]).sort(([a], [b]) => a - b).map(([, item]) => item);
  return { random, pick, shuffled };
}

/** The users of a fleet. */
class Crowd {
  pages = new Set();
  /** All documents that were ever opened. */
  names = new Set();
  isTyping = true;
  refusals = 0;
  /** The direct edits that are in flight. */
  #calls = new Set();
  #opened = 0;

  constructor(fleet, judge, seed) {
    Object.assign(this, { fleet, judge }, chooser(seed));
  }

  /** Opens a page on `node`. It reconnects to any running node. Only a step closes a page that `stays`. */
  open(node, names, { kind = "hocuspocus", stays = true, onSaved } = {}) {
    let next = node;
    const route = () => {
      const chosen = next ?? this.pick(this.fleet.nodes.filter(({ isRunning }) => isRunning)) ?? node;
      next = undefined;
      return chosen;
    };
    const label = `${kind} page ${++this.#opened}`;
    const page = Object.assign(new Page({ label, kind, names, route, judge: this.judge, onSaved }), {
      stays,
    });
    for (const name of names) this.names.add(name);
    this.pages.add(page);
    return page;
  }

  close(page) {
    if (!this.pages.delete(page)) return;
    this.refusals += page.refusals;
    page.close();
  }

  editorsOf(name) {
    return [...this.pages].flatMap(({ editors }) => editors).filter((editor) => editor.name === name);
  }

  paste(editor) {
    editor.insert(this.random, Math.floor(APPEND_BYTES_MAX * (1.1 + 2 * this.random())));
  }

  /** Edits through `openDirectConnection()`. The edit counts as saved if `disconnect()` has brought it to the database. */
  editDirectly(node, name) {
    const edit = this.judge.insert(name, `the server on ${node.runtime}`);
    const call = this.fleet.ask(node, "edit", { name, text: edit.text }).then(({ error }) => {
      this.#calls.delete(call);
      edit.isSaved = error === undefined && this.fleet.readRow(name).includes(edit.text);
      return edit;
    });
    this.names.add(name);
    this.#calls.add(call);
    return call;
  }

  /** One random deed of one user. */
  tick() {
    const { random, pick } = this,
      page = pick([...this.pages]),
      node = pick(this.fleet.nodes),
      dice = random();
    if (!this.isTyping || page === undefined) return;
    const editor = pick(page.editors);
    if (!page.isOnline && random() < 0.3) page.setOnline(true);
    if (dice < 0.72) editor.insert(random);
    else if (dice < 0.87) editor.delete(random);
    else if (dice < 0.89) this.paste(editor);
    else if (dice < 0.92) page.setOnline(false);
    else if (dice < 0.96) page.stays || this.close(page);
    else if (dice < 0.97) this.editDirectly(node, pick(SHARED));
    else if (this.pages.size < PAGES_MAX) {
      const names = this.shuffled(SHARED).slice(0, pick([1, 1, 2, 3]));
      this.open(node, names, {
        stays: false,
        ...names.length === 1 && random() < 0.5 && { kind: "y-websocket" },
      });
    }
  }

  async pause() {
    this.isTyping = false;
    for (const page of this.pages) page.setOnline(true);
    await Promise.all(this.#calls);
  }
}

/** Takes the steps with these `names`, or else all in a random order. Rejects with the first violation. */
export async function runSequence(store, seed, names) {
  const { random, pick, shuffled } = chooser(seed), judge = new Judge(), taken = [];
  await using held = new AsyncDisposableStack();
  const fleet = await Fleet.start(store, held, pick([0, 20])), crowd = new Crowd(fleet, judge, seed + 1);
  held.defer(() => [...crowd.pages].forEach((page) => crowd.close(page)));

  function note(text) {
    taken.push(text);
    if (process.env.DOCUMENTS_TRACE) console.log(new Date().toISOString(), `${store} ${seed}:`, text);
  }

  /** Waits until `look()` finds nothing wrong. */
  async function expectSoon(what, look, limitMs = WAIT_MS) {
    let wrong;
    await until(what, async () => {
      const violations = [...judge.violations, ...fleet.crashes.map((it) => `the node on ${it} has crashed`)];
      wrong = violations.length > 0 ? violations : await look();
      return violations.length > 0 || wrong.length === 0;
    }, limitMs).catch((error) => wrong = [error.message, ...wrong ?? []]);
    if (wrong.length > 0) throw new Error(`${wrong.slice(0, 12).join("\n")}\n(${wrong.length} in all)`);
  }

  /** What is wrong with the text that `who` has of a document, which should also equal `agreed`. */
  const faultsOf = (who, name, text, agreed = text) =>
    [...judge.faultsOf(name, text), ...differences(text, agreed)].map((fault) => `${who} ${fault}`);

  const missingCursors = (editors, at) =>
    editors.flatMap((editor) =>
      editors.filter((other) => other.name === editor.name && !(editor.cursors.get(other.label) >= at))
        .map((other) => `${editor.label} lacks the cursor of ${other.label}`)
    );

  /** Waits until all pages show "saved", agree, and see each other's cursors. */
  async function settle() {
    await crowd.pause();
    const editors = [...crowd.pages].flatMap((page) => page.editors);
    await expectSoon(
      "the pages to agree",
      () =>
        editors.flatMap(({ label, name, text, showsSaved, inFlight, page }) =>
          showsSaved && inFlight === 0
            ? faultsOf(label, name, text, crowd.editorsOf(name)[0].text)
            : [`${label} stays unsaved on ${page.socket?.node.runtime}`]
        ),
    );
    const at = taken.length, move = () => editors.forEach((editor) => editor.moveCursor(at));
    // Cursors are not kept, so one that moves just after a fault may be lost.
    using _moves = setInterval(move, 500);
    move();
    await expectSoon("the cursors", () => missingCursors(editors, at), CURSOR_MS);
  }

  /** Closes all pages. Then the log and the database must agree with them and each other, before a new page does. */
  async function finish() {
    note("the end");
    await settle();
    const agreed = new Map([...crowd.names].map((name) => [name, crowd.editorsOf(name)[0]?.text]));
    for (const page of crowd.pages) crowd.close(page);

    const figures = { trimmed: 0 };
    for (const [name, text] of agreed) {
      let log;
      await expectSoon("the database", async () => {
        log = await fleet.ask(pick(fleet.nodes), "log", { name });
        if (log.error !== undefined) return [`cannot read the log of ${name}: ${log.error}`];
        return [
          ...faultsOf(`the log of ${name}`, name, log.text, text),
          ...faultsOf(`the row of ${name}`, name, fleet.readRow(name), log.text),
        ];
      });
      if (log.entryBytesMax > APPEND_BYTES_MAX) {
        throw new Error(`${name} has an entry of ${log.entryBytesMax} bytes`);
      }
      if (countOf(log.firstOffset) > 0) figures.trimmed++;
    }
    if (figures.trimmed === 0) throw new Error("no log was trimmed");

    const { editors } = crowd.open(pick(fleet.nodes), [...crowd.names]);
    await expectSoon(
      "a new page",
      () =>
        editors.flatMap(({ label, name, text, showsSaved }) =>
          showsSaved
            ? faultsOf(label, name, text, agreed.get(name) ?? fleet.readRow(name))
            : [`${label} is not open`]
        ),
    );
    return figures;
  }

  try {
    const older = Object.assign(judge.insert("older", "an earlier server"), { isSaved: true });
    fleet.writeRow("older", TEMPLATE + older.text);
    const [first, second, third] = shuffled(fleet.nodes);
    const regulars = [
      crowd.open(first, SHARED),
      crowd.open(second, ["plan"]),
      crowd.open(third, ["notes", "older"]),
    ];
    crowd.open(third, ["plan"], { kind: "y-websocket" });
    crowd.open(second, ["notes"], { kind: "y-websocket" });
    // So much deleted text causes a first snapshot, and the last paste makes it go in pieces.
    const [editor] = regulars[1].editors;
    await expectSoon("the first page", () => editor.showsSaved ? [] : [`${editor.label} is not open`]);
    for (let count = 0; count < 12; count++) crowd.paste(editor), editor.delete(crowd.random);
    crowd.paste(editor);
    using _ticks = setInterval(() => crowd.tick(), TICK_MS);

    const restingCursors = (editors) =>
      expectSoon("the cursors", () => missingCursors(editors, 0), CURSOR_MS);
    const steps = stepsOf({ fleet, crowd, note, expectSoon, settle, restingCursors, random, pick, shuffled });
    for (const name of names ?? shuffled(Object.keys(steps))) {
      crowd.isTyping = true;
      await sleep(100 + random() * 400);
      await steps[name]();
      await fleet.met();
      for (const node of fleet.nodes) node.isExcused = false;
      if (random() < 0.6) await settle();
    }
    const { trimmed } = await finish(), saved = judge.edits.filter(({ isSaved }) => isSaved);
    const pastes = saved.filter(({ text }) => text?.length > APPEND_BYTES_MAX).length;
    return { steps: taken.length - 1, saved: saved.length, pastes, trimmed, refusals: crowd.refusals };
  } catch (cause) {
    const steps = taken.map((step) => `  ${step}\n`).join("");
    throw new Error(
      `DOCUMENTS_STORE=${store} FLOTILLA_SEED=${seed}, after the steps\n${steps}${cause.message}\n${fleet.output}`,
      { cause },
    );
  }
}

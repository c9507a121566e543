/** Takes random steps, and compares the tabs with what is expected. */
import { setTimeout as sleep } from "node:timers/promises";
import { randomBelow, seededRandom } from "../../../../src/lib/random.ts";
import { until } from "../../../support/until.ts";
import { Expected } from "./expected.ts";
import { reload, signIn, STEPS, USERS } from "./steps.ts";

/** Longer than a client's longest pause between two attempts, together with the loss of a node. */
const SETTLE_MS_MAX = 60_000;
/** The tabs have settled when they have been right for so many ms. */
const STEADY_MS = 500;
const WEIGHTED = Object.entries(STEPS).flatMap(([name, [weight]]) => Array(weight).fill(name));

export class Run {
  /** A line for each step. */
  log = [];
  /** How often each kind of step was taken. */
  taken = {};
  /** Numbers the texts. */
  count = 0;
  /** Resolves when all nodes run. */
  restarting = Promise.resolve();
  /** Whether a node has gone since the tabs last settled. */
  hasRestarted = false;
  /** Chooses the steps. Their details have a generator of their own, because they depend on what the tabs show. */
  #plan;
  #details;
  #startedAt = performance.now();

  constructor(seed, site, visitors) {
    Object.assign(this, { site, visitors, tabs: visitors.flatMap(({ tabs }) => tabs) });
    this.expected = new Expected(site.model);
    this.#plan = seededRandom(seed);
    this.#details = seededRandom(~seed);
  }

  pick(list, random = this.#details) {
    return list[randomBelow(random, list.length)];
  }

  pause() {
    return sleep(this.pick([0, 0, 0, 30, 100, 300, 800]));
  }

  async take(steps) {
    for (const [at, { tabs }] of this.visitors.entries()) {
      await until("the sign-in", () => signIn(this, tabs[0], USERS[at]), SETTLE_MS_MAX);
    }
    await this.#settle();
    for (let step = 0; step < steps;) {
      const name = this.pick(WEIGHTED, this.#plan), tab = this.pick(this.tabs, this.#plan);
      const settles = this.#plan.float() < 0.08, done = await STEPS[name][1](this, tab);
      if (!done) continue;
      this.#note(name, `${++step} ${tab.name}: ${done}`);
      await this.pause();
      await (settles ? this.#settle() : this.#views());
    }
    await this.#settle();
    // Pages that know nothing yet must come to the same result.
    for (const tab of this.tabs) await reload(this, tab);
    await this.#settle();
  }

  #note(kind, line) {
    this.taken[kind] = (this.taken[kind] ?? 0) + 1;
    this.log.push(`${((performance.now() - this.#startedAt) / 1_000).toFixed(1)} s  ${line}`);
  }

  /** Throws if a tab shows what it never may. */
  async #views() {
    const views = new Map(await Promise.all(this.tabs.map(async (tab) => [tab, await tab.view()])));
    const faults = [...views].flatMap(([tab, view]) => this.expected.faultsOf(tab, view));
    if (faults.length > 0) throw new Error(faults.join("\n"));
    return views;
  }

  /** Ends all faults, and waits until each tab shows what it should. */
  async #settle() {
    for (const visitor of this.visitors) {
      visitor.tokenFault = null;
      await visitor.setOffline(false);
    }
    await this.restarting;
    const deadline = performance.now() + SETTLE_MS_MAX;
    let views;
    for (let wrongAt = performance.now(); performance.now() < wrongAt + STEADY_MS; await sleep(150)) {
      views = await this.#views();
      for (const [tab, view] of views) await this.#tidy(tab, view);
      const differences = this.expected.differences(views);
      if (differences.length > 0) wrongAt = performance.now();
      if (wrongAt > deadline) throw new Error(`the tabs do not settle:\n${differences.join("\n")}`);
    }
    this.expected.settled(views);
    for (const visitor of this.visitors) visitor.settled();
    this.hasRestarted = false;
    this.#note("settle", "settled");
    if (this.taken.settle % 4 === 1) await this.#checkTyping(views);
  }

  /** Presses the buttons that a page offers for what is missing. */
  async #tidy(tab, { hasEarlier, isConnected, messages }) {
    if (hasEarlier && isConnected) await tab.press("Earlier messages");
    for (const { text } of messages.filter(({ status }) => status === "failed")) {
      const message = this.expected.messages.get(text);
      if (message.isTooLong) await tab.press("Discard", { beside: text });
      // Only the inbox of a mention can be out of service for too long.
      else if (message.mentioned && this.hasRestarted && await tab.press("Retry", { beside: text })) {
        message.line = text;
        this.#note("retry", `${tab.name}: retries ${text}`);
      }
    }
  }

  async #checkTyping(views) {
    const [typist, { user }] = this.pick([...views]);
    if (user === null) return;
    const wanted = [...views.values()].map((view) =>
      view.user === null ? null : view.user === user ? "" : `${user} is typing …`
    );
    await until(`the others to see that ${user} is typing`, async () => {
      await typist.type("Message #", `hm ${this.count++}`);
      return [...(await this.#views()).values()].every(({ typing }, at) => typing === wanted[at]);
    }, SETTLE_MS_MAX);
  }
}

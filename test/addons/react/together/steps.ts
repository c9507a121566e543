/**
 * What can happen to the chat. Each step has a weight, gets the run and a tab, and records in `run.expected` what should
 * follow from it. It resolves with its description, or with nothing if the tab does not allow it just now.
 */
import { until } from "../../../support/until.ts";
import { TOKEN_SECONDS } from "./site.ts";
import { TOKEN_FAULTS } from "./visitor.ts";

export const USERS = ["Ann", "Bob", "Cem"];
const PATIENCE_MS = 60_000;

/** `text` gets a number that is unique in the run. */
async function write(run, tab, { mentioned, isTooLong } = {}) {
  const text = `m${run.count++}${mentioned ? ` @${mentioned}` : ""}`;
  const view = await tab.submit("Message #", "Send", isTooLong ? `${text} …${"x".repeat(2_000)}` : text);
  if (!view) return;
  const { user: author } = view, mayBeLost = author !== tab.visitor.user;
  // What two pages of one tab have sent may overtake each other.
  const line = `${tab.name} ${author} ${tab.pages}`;
  run.expected.messages.set(text, { author, tab, line, mentioned, isTooLong, mayBeLost });
  return `${author} writes ${text}`;
}

function endPages(run, tabs) {
  for (const tab of tabs) {
    run.expected.pageEnds(tab);
    tab.pages++;
  }
}

/** Repeats `act` until the cookie names `user`, because a request to a dying node fails. */
async function changeCookie(run, visitor, user, act) {
  endPages(run, visitor.tabs);
  const hasChanged = async () => await visitor.cookieUser() === user;
  await until(`the cookie of ${user}`, async () => {
    await act();
    return await until("the cookie", hasChanged, 2_000).then(() => true, () => false);
  }, PATIENCE_MS);
  visitor.recentUsers.add(visitor.user = user);
}

async function untilAll(what, { tabs }, holds) {
  for (const tab of tabs) {
    await until(`${tab.name} ${what}`, async () => holds(await tab.view()), PATIENCE_MS);
  }
}

async function signOut(run, tab) {
  const { visitor } = tab;
  if (visitor.isOffline || visitor.user === null || (await tab.view()).user !== visitor.user) return;
  await changeCookie(run, visitor, null, () => tab.press("Sign out"));
  await untilAll("to drop its user", visitor, ({ user }) => user === null);
  visitor.recentUsers.clear();
  return "signs out";
}

export async function signIn(run, tab, user = run.pick(USERS)) {
  const { visitor } = tab;
  if (visitor.isOffline || visitor.user !== null || !await tab.type("Your name", user)) return;
  await changeCookie(run, visitor, user, () => tab.submit("Your name", "Sign in", user));
  await untilAll("to drop the form", visitor, ({ door }) => !door?.endsWith("Sign in"));
  return `signs in as ${user}`;
}

async function signInElsewhere(run, { visitor }) {
  const user = run.pick(USERS.filter((each) => !visitor.recentUsers.has(each)));
  if (visitor.user === null || user === undefined) return;
  await changeCookie(run, visitor, user, () => visitor.signInElsewhere(user));
  return `the cookie becomes ${user}'s`;
}

async function setOffline(run, visitor, isOffline) {
  if (visitor.isOffline === isOffline) return;
  run.expected.requestsMayFail(visitor.tabs);
  await visitor.setOffline(isOffline);
  return isOffline ? "goes offline" : "goes online";
}

function failTokens(run, visitor, fault = run.pick(Object.keys(TOKEN_FAULTS))) {
  run.expected.requestsMayFail(visitor.tabs);
  visitor.tokenFault = fault;
  return `tokens fail with ${fault}`;
}

/** One node is away at a time. The steps go on meanwhile. */
async function restart(run, signal) {
  await run.restarting;
  const answering = run.site.model.calls.find(({ endedAt }) => endedAt === Infinity)?.node;
  const some = run.pick([0, 1, 2]), node = run.pick([some, answering ?? some]);
  run.expected.requestsMayFail(run.tabs);
  if (signal === "SIGKILL") run.expected.nodeDies(node);
  run.hasRestarted = true;
  run.restarting = run.site.restart(node, signal);
  run.restarting.catch(() => {});
  return `${signal} to node ${node}`;
}

export async function reload(run, tab) {
  if (tab.visitor.isOffline) return;
  endPages(run, [tab]);
  await tab.page.reload();
  return "reloads";
}

async function ask(run, tab) {
  const text = `q${run.count++}`,
    view = !(await tab.view()).isBusy && await tab.submit("Ask anything", "Ask", text);
  if (!view) return;
  run.expected.questions.push({
    text,
    tab,
    user: view.user,
    tries: 1,
    mayBeUnsent: view.user !== tab.visitor.user,
  });
  return `${view.user} asks ${text}`;
}

const lastQuestion = (run, tab, { user }) =>
  run.expected.questions.findLast((each) => each.tab === tab && each.user === user);

/** Does `act` in the first tab that allows it, beginning with the chosen one. */
const inAnyTab = (act) => async (run, chosen) => {
  for (const tab of new Set([chosen, ...run.tabs])) {
    const done = await act(run, tab);
    if (done) return tab === chosen ? done : `${tab.name} instead: ${done}`;
  }
};

export const STEPS = {
  send: [14, async (run, tab) => {
    const done = [];
    for (let left = run.pick([1, 1, 2, 4]); left > 0; left--) done.push(await write(run, tab));
    return done.filter(Boolean).join(", ");
  }],
  notify: [9, (run, tab) => write(run, tab, { mentioned: run.pick(USERS) })],
  sendTooMuch: [2, (run, tab) => write(run, tab, { isTooLong: true })],
  delete: [
    7,
    inAnyTab(async (run, tab) => {
      const { messages } = run.expected, { visitor } = tab;
      const own = (await tab.view()).messages.filter(({ text, canDelete }) =>
        canDelete && !messages.get(text).deletion
      );
      const text = run.pick(run.pick([own, own.slice(-2)]))?.text;
      const view = text && await tab.press("Delete", { beside: text });
      if (!view) return;
      const isCalm = view.isConnected && view.user === visitor.user && !visitor.isOffline &&
        !visitor.tokenFault &&
        !run.hasRestarted;
      Object.assign(messages.get(text), { isKept: true, deleter: tab, deletion: isCalm ? "sure" : "open" });
      return `${view.user} deletes ${text}`;
    }),
  ],
  markRead: [
    4,
    inAnyTab(async (run, tab) => {
      const view = await tab.press("Mark all as read");
      for (const { text } of view?.mentions ?? []) run.expected.readBy(tab.visitor, view.user).add(text);
      return view && `${view.user} reads ${view.mentions.length} mentions`;
    }),
  ],
  type: [3, async (_run, tab) => await tab.type("Message #", "hm") && "types"],
  away: [5, async (run, tab) => {
    const view = await tab.press("Set away") ?? await tab.press("I am back"),
      isAway = view?.awayButton === "Set away";
    if (!view) return;
    if (view.user === tab.visitor.user) {
      run.expected.states.set(tab, { user: view.user, isAway, since: performance.now() });
    }
    return `${view.user} is ${isAway ? "away" : "back"}`;
  }],
  visitRoom: [2, async (run, tab) => {
    if (!await tab.press("# galley")) return;
    run.expected.states.delete(tab);
    await run.pause();
    await tab.press("# harbour");
    return "visits another room";
  }],
  ask: [10, ask],
  stop: [
    4,
    inAnyTab(async (run, tab) => {
      const view = await tab.press("Stop");
      if (view) lastQuestion(run, tab, view).isStopped = true;
      return view && `${view.user} stops`;
    }),
  ],
  askAgain: [
    2,
    inAnyTab(async (run, tab) => {
      const view = await tab.press("Try again");
      if (!view) return;
      const question = lastQuestion(run, tab, view), mayBeUnsent = view.user !== tab.visitor.user;
      const tries = question.tries + 1;
      Object.assign(question, { tries, mayBeUnsent, isStopped: false, mayBeKilled: false, isSettled: false });
      return `${view.user} asks ${question.text} again`;
    }),
  ],
  reload: [7, reload],
  offline: [4, (run, { visitor }) => setOffline(run, visitor, true)],
  online: [8, inAnyTab((run, { visitor }) => setOffline(run, visitor, false))],
  signOut: [1, signOut],
  signIn: [8, inAnyTab(signIn)],
  changeUser: [2, async (run, tab) => await signOut(run, tab) && (await signIn(run, tab) ?? "signs out")],
  changeUserElsewhere: [2, signInElsewhere],
  changeUserOffline: [2, async (run, tab) => {
    const done = [await setOffline(run, tab.visitor, true), await write(run, tab), await ask(run, tab)];
    await until("the outage", async () => !(await tab.view()).isConnected, PATIENCE_MS);
    // The first message is lost on the old connection, and this one waits for the next.
    done.push(await write(run, tab));
    done.push(await signInElsewhere(run, tab), await setOffline(run, tab.visitor, false));
    return done.filter(Boolean).join(", ");
  }],
  failTokens: [4, (run, { visitor }) => failTokens(run, visitor)],
  mendTokens: [
    8,
    inAnyTab((_run, { visitor }) => {
      if (visitor.tokenFault === null) return;
      visitor.tokenFault = null;
      return "tokens work again";
    }),
  ],
  expire: [2, async (run, tab) => {
    if (!(await tab.view()).isConnected) return;
    const failure = failTokens(run, tab.visitor);
    await until(
      "the expiry",
      async () => !(await tab.view()).isConnected,
      TOKEN_SECONDS * 1_000 + PATIENCE_MS,
    );
    tab.visitor.tokenFault = null;
    return `${failure} until one has expired`;
  }],
  restart: [3, (run) => restart(run, "SIGTERM")],
  kill: [3, (run) => restart(run, "SIGKILL")],
};

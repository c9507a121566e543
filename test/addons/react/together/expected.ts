/**
 * What each tab should show. The steps record here what the users have done. Where a fault leaves an outcome open, as a
 * reload does for a message in flight, the record says so, and all tabs must then agree on one outcome for good.
 */
import { isDeepStrictEqual } from "node:util";
import { answerTo } from "./model_server.ts";

/** Two tabs that set a state within so many ms may be ranked either way, because their requests take time. */
const SAME_TIME_MS = 1_000;
/** The end of an answer is in the store at most so many ms after the model has written it. */
const STORING_MS = 1_000;

const textsOf = (list) => list.map(({ text }) => text);

export class Expected {
  /**
   * By text, in the order of sending: `author`, `tab`, `mentioned`, and what is known.
   * - `mayBeLost`: its page has ended before the message was seen to be kept.
   * - `isTooLong`: the server refuses it.
   * - `deletion`: `sure`, or `open` if the request may have failed.
   */
  messages = new Map();
  /** The questions, in order: `text`, `tab`, `user`, and `isStopped`, `mayBeKilled`, `mayBeUnsent`, `tries`. */
  questions = [];
  /** By tab: the `user`, whether `isAway`, and since when. */
  states = new Map();
  /** The texts of the room when it last settled. */
  #order = [];
  /** By browser and user: the texts of the mentions that were marked as read. */
  #read = new Map();
  #model;

  constructor(model) {
    this.#model = model;
  }

  readBy(visitor, user) {
    const key = `${visitor.name} ${user}`;
    return this.#read.get(key) ?? this.#read.set(key, new Set()).get(key);
  }

  /** The tab's page is reloaded or gets another user, and forgets what it has not sent. */
  pageEnds(tab) {
    this.states.delete(tab);
    this.requestsMayFail([tab]);
    for (const message of this.messages.values()) {
      message.mayBeLost ||= message.tab === tab && !message.isKept;
    }
    for (const question of this.questions) {
      question.mayBeUnsent ||= question.tab === tab &&
        this.#model.callsFor(question.text).length < question.tries;
    }
  }

  requestsMayFail(tabs) {
    for (const message of this.messages.values()) {
      if (message.deletion === "sure" && !message.isGone && tabs.includes(message.deleter)) {
        message.deletion = "open";
      }
    }
  }

  nodeDies(node) {
    for (const question of this.questions.filter(({ isSettled }) => !isSettled)) {
      const calls = this.#model.callsFor(question.text);
      question.mayBeKilled ||= calls.length < question.tries ||
        calls.some((call) => call.node === node && call.endedAt > performance.now() - STORING_MS);
    }
  }

  /** Returns what is wrong with a view at any time, settled or not. */
  faultsOf(tab, view) {
    const faults = [...tab.complaints], texts = textsOf(view.messages);
    const sent = view.messages.filter(({ status }) => status === "sent");
    for (const { text, author, status, canDelete } of view.messages) {
      const message = this.messages.get(text);
      if (message?.author !== author) faults.push(`"${text}" is by ${message?.author}, not by ${author}`);
      else if (status !== "sent" && (message.tab !== tab || author !== view.user)) {
        faults.push(`"${text}" is not its own`);
      } else if (canDelete && author !== view.user) faults.push(`it offers to delete "${text}"`);
      else if (message.isGone) faults.push(`"${text}" is back`);
      else if (status === "sent") Object.assign(message, { isKept: true, mayBeLost: false });
    }
    for (const list of [texts, textsOf(view.mentions)]) {
      faults.push(
        ...list.filter((text, at) => list.indexOf(text) < at).map((text) => `"${text}" is there twice`),
      );
    }
    const sentTexts = textsOf(sent), known = this.#order.filter((text) => sentTexts.includes(text));
    if (!isDeepStrictEqual(sentTexts.slice(0, known.length), known)) {
      faults.push(`the order has changed: ${sentTexts}`);
    }
    for (const { text, from } of view.mentions) {
      const { mentioned, author } = this.messages.get(text) ?? {};
      if (mentioned !== view.user || author !== from) {
        faults.push(`${view.user} has the mention "${text}" of ${from}`);
      }
    }
    const own = this.#questionsOf(tab, view.user);
    for (const [kind, text] of view.conversation) {
      const isOwn = own.some((each) =>
        kind === "own" ? each.text === text : answerTo(each.text).startsWith(text)
      );
      if (!isOwn) faults.push(`the assistant of ${view.user} shows "${text}"`);
    }
    return faults.map((fault) => `${tab.name}: ${fault}`);
  }

  /** Returns how the views, a map by tab, differ from what they should come to show. */
  differences(views) {
    const differences = [], inboxes = new Map();
    const signedIn = [...views].filter(([tab]) => tab.visitor.user !== null);
    const room = this.#room(textsOf(signedIn[0]?.[1].messages ?? []));
    for (const [tab, view] of views) {
      const { user } = tab.visitor;
      const compare = (what, shown, wanted) =>
        isDeepStrictEqual(shown, wanted) ||
        differences.push(
          `${tab.name}, ${what}: ${JSON.stringify(shown)}\n  should be ${JSON.stringify(wanted)}`,
        );
      if (user === null) {
        compare("sign-in form", view.door?.endsWith("Sign in"), true);
        continue;
      }
      if (compare("user", [view.user, view.isConnected, view.door], [user, true, null]) !== true) continue;
      compare("messages", textsOf(view.messages), room);
      compare("unsent", view.messages.filter(({ status }) => status !== "sent"), []);
      compare(
        "deletable",
        textsOf(view.messages.filter((each) => each.author === user && !each.canDelete)),
        [],
      );
      compare("typing", view.typing, "");
      if (!this.#mayWarn(tab, view.warning)) compare("warning", view.warning, null);
      compare("people", view.people, this.#people(signedIn, signedIn[0][1].people));
      if (!inboxes.has(user)) inboxes.set(user, this.#inbox(user, textsOf(view.mentions), room));
      const unread = inboxes.get(user).filter((text) => !this.readBy(tab.visitor, user).has(text));
      compare("mentions", textsOf(view.mentions), inboxes.get(user));
      compare("unread", [view.unread, textsOf(view.mentions.filter((each) => each.isUnread))], [
        unread.length,
        unread,
      ]);
      compare("assistant is busy", view.isBusy, false);
      this.#compareConversation(this.#questionsOf(tab, user), view, compare);
    }
    return [...differences, ...this.#faultsOfCalls()];
  }

  /** Fixes the open outcomes as the views show them, which must have no differences. */
  settled(views) {
    const signedIn = [...views].filter(([, { user }]) => user !== null);
    if (signedIn.length === 0) return;
    this.#order = textsOf(signedIn[0][1].messages);
    for (const [text, message] of this.messages) {
      message.isGone ||= message.isKept && !this.#order.includes(text);
    }
    for (const [tab, { user }] of signedIn) {
      for (const each of this.#questionsOf(tab, user)) each.isSettled = true;
    }
  }

  /** Takes the order and the open outcomes from `shown`, but keeps the messages of one tab in the order of sending. */
  #room(shown) {
    const wanted = [...this.messages].filter(([text, { isTooLong, isGone, deletion, mayBeLost }]) =>
      !isTooLong && !isGone && deletion !== "sure" &&
      (shown.includes(text) || !(mayBeLost || deletion === "open"))
    ).map(([text]) => text);
    const lineOf = (text) => this.messages.get(text).line;
    const lines = Map.groupBy(wanted, lineOf);
    return inOrderOf(shown, wanted).map((text) => lines.get(lineOf(text)).shift());
  }

  #inbox(user, shown, room) {
    const wanted = [...this.messages].filter(([text, { mentioned, mayBeLost, deletion }]) => {
      if (mentioned !== user) return false;
      // The server writes a mention before its message, and deletes it before its message.
      const isOpen = room.includes(text) ? deletion === "open" : mayBeLost;
      return isOpen ? shown.includes(text) : room.includes(text);
    });
    return inOrderOf(shown, wanted.map(([text]) => text));
  }

  #people(signedIn, shown) {
    return [...new Set(signedIn.map(([tab]) => tab.visitor.user))].sort().map((user) => {
      const states = [...this.states.values()].filter((state) => state.user === user);
      const latest = Math.max(...states.map(({ since }) => since));
      const labels = states.filter(({ since }) => since > latest - SAME_TIME_MS)
        .map(({ isAway }) => isAway ? `${user} (away)` : user);
      return labels.find((label) => shown.includes(label)) ?? labels[0] ?? user;
    });
  }

  #mayWarn(tab, warning) {
    return warning?.startsWith("Could not delete") &&
      [...this.messages.values()].some(({ deleter, deletion }) => deleter === tab && deletion === "open");
  }

  #questionsOf(tab, user) {
    return this.questions.filter((each) => each.tab === tab && each.user === user);
  }

  #compareConversation(questions, { conversation, assistantAlert }, compare) {
    compare(
      "questions",
      conversation.filter(([kind]) => kind === "own").map(([, text]) => text),
      textsOf(questions),
    );
    for (const question of questions) {
      const { text, isStopped, mayBeKilled, mayBeUnsent } = question;
      const rest = conversation.slice(conversation.findIndex((each) => each[1] === text) + 1);
      const next = rest.findIndex(([kind]) => kind === "own");
      const answers = rest.slice(0, next < 0 ? undefined : next).map(([, answer]) => answer),
        whole = answerTo(text);
      const isWhole = answers[0] === whole, isUnsent = mayBeUnsent && answers.length === 0;
      const mayBeCut = (isStopped || mayBeKilled) && whole.startsWith(answers[0] ?? "");
      compare(`answer to "${text}"`, answers, isUnsent || mayBeCut ? answers.slice(0, 1) : [whole]);
      // The page says if its last answer is incomplete. A cut may come just after the last word.
      if (question === questions.at(-1) && !(isWhole && mayBeCut)) {
        compare(`alert after "${text}": ${assistantAlert}`, assistantAlert !== null, !isWhole);
      }
    }
  }

  /** The model gets each question once, with the earlier questions of the same tab and user. */
  #faultsOfCalls() {
    return this.questions.flatMap(({ text, tab, user, tries }) => {
      const calls = this.#model.callsFor(text), all = textsOf(this.#questionsOf(tab, user));
      const wanted = all.slice(0, all.indexOf(text) + 1);
      const isRight = calls.length <= tries &&
        calls.every(({ questions }) => isDeepStrictEqual(questions, wanted));
      return isRight ? [] : [`the model has got "${text}" as ${JSON.stringify(calls)}`];
    });
  }
}

function inOrderOf(shown, wanted) {
  return [...new Set([...shown.filter((text) => wanted.includes(text)), ...wanted])];
}

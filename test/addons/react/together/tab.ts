/** One tab with the example: what it shows, and what a user can do in it. */

/** Chromium reports each failed request on the console. */
const NETWORK_NOISE = /^(Failed to load resource|WebSocket connection to)/;

/** Runs in the page. */
function look() {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const text = (selector, within = document) => within.querySelector(selector)?.textContent ?? null;
  const ROOM = "[aria-label=Room]", ASSISTANT = "[aria-label=Assistant]";
  return {
    user: text("[role=status] b"),
    door: text(".door"),
    isConnected: all(".connected").length > 0,
    room: text(`${ROOM} h2`),
    messages: all(`${ROOM} article`).map((each) => ({
      text: text("p", each).split(" …")[0],
      author: text("b", each),
      status: each.dataset.status ?? "sent",
      problem: each.querySelector("[role=alert]")?.title,
      canDelete: text("button", each) === "Delete",
    })),
    hasEarlier: all(`${ROOM} [role=log] > button`).length > 0,
    warning: text(`${ROOM} [role=log] > [role=alert]`),
    typing: text(".typing"),
    people: all(`${ROOM} header li`).map((each) => each.textContent).sort(),
    awayButton: text(`${ROOM} header button`),
    mentions: all("details li").reverse().map((each) => ({
      text: text("p", each),
      from: text("b", each),
      isUnread: each.className === "unread",
    })),
    unread: Number(text("mark")),
    conversation: all(`${ASSISTANT} article`).map((each) => [each.className, each.textContent]),
    isBusy: all(`${ASSISTANT}[aria-busy=true]`).length > 0,
    assistantAlert: text(`${ASSISTANT} [role=alert]`),
  };
}

/** Runs in the page. Returns false if there is no such button. */
function press({ label, beside, typed }) {
  const button = [...document.querySelectorAll("button")].find((each) =>
    each.textContent.trim() === label &&
    (beside === undefined || each.closest("article").querySelector("p").textContent.split(" …")[0] === beside)
  );
  if (button === undefined || (typed !== undefined && button.form.querySelector("input").value !== typed)) {
    return false;
  }
  button.click();
  return true;
}

export class Tab {
  /** Uncaught errors, and errors on the console. */
  complaints = [];
  /** How often its page has begun anew. */
  pages = 0;

  constructor(name, visitor, page) {
    Object.assign(this, { name, visitor, page });
    page.on("pageerror", (error) => this.complaints.push(error.stack ?? error.message));
    page.on("console", (message) => {
      if (message.type() === "error" && !NETWORK_NOISE.test(message.text())) {
        this.complaints.push(message.text());
      }
    });
  }

  view() {
    return this.page.evaluate(look);
  }

  /** Presses a button, and resolves with what the page showed in that same moment, or with null if it had no such button. */
  press(label, { beside, typed } = {}) {
    const button = JSON.stringify({ label, beside, typed });
    return this.page.evaluate(`((view) => (${press})(${button}) ? view : null)((${look})())`);
  }

  /** Resolves with false if the page has no such field. */
  type(label, text) {
    return this.page.getByLabel(label).fill(text, { timeout: 1_000 }).then(() => true, () => false);
  }

  /** Resolves like `press()`. */
  async submit(label, button, typed) {
    return await this.type(label, typed) ? await this.press(button, { typed }) : null;
  }
}

/** One browser with two tabs: its cookie, its network, and the faults of its token endpoint. */
import { Tab } from "./tab.ts";

/** A client ends, by design, when eight tokens in a row were refused. */
const REFUSED_TOKENS_MAX = 7;

export const TOKEN_FAULTS = {
  error: (route) => route.fulfill({ status: 500 }),
  reset: (route) => route.abort(),
  html: (route) => route.fulfill({ contentType: "text/html", body: "<h1>Welcome to our hotel</h1>" }),
  empty: (route) => route.fulfill({ json: {} }),
  garbage: (route, user) => route.fulfill({ json: { user, token: "not.a.token" } }),
};

export class Visitor {
  tabs = [];
  /** Whom the cookie names. */
  user = null;
  /** The users whom a tab may still show, because the cookie has changed behind its back. */
  recentUsers = new Set();
  isOffline = false;
  /** A key of `TOKEN_FAULTS`. */
  tokenFault = null;
  /** How many tokens of garbage each page has got. */
  #garbage = new Map();

  static async open(name, browser, url) {
    const visitor = new Visitor(), { page } = await browser.open("about:blank"), context = page.context();
    Object.assign(visitor, { name, context, url });
    await context.route("**/token", (route) => visitor.#answer(route).catch(() => {}));
    for (const each of [page, await context.newPage()]) {
      visitor.tabs.push(new Tab(`${name}${visitor.tabs.length + 1}`, visitor, each));
      await each.goto(url);
    }
    return visitor;
  }

  async #answer(route) {
    let fault = this.tokenFault;
    if (fault === "garbage") {
      const page = route.request().frame().page(), count = (this.#garbage.get(page) ?? 0) + 1;
      this.#garbage.set(page, count);
      if (count > REFUSED_TOKENS_MAX) fault = "html";
    }
    await (fault === null ? route.continue() : TOKEN_FAULTS[fault](route, this.user));
  }

  async setOffline(isOffline) {
    await this.context.setOffline(this.isOffline = isOffline);
  }

  /** Resolves with the user in the browser's cookie. */
  async cookieUser() {
    const [cookie] = await this.context.cookies();
    return cookie ? JSON.parse(Buffer.from(cookie.value.split(".")[1], "base64url")).sub : null;
  }

  /** Signs in as another page of the same site would. The tabs learn of it only from their next token. */
  async signInElsewhere(user) {
    await this.context.request.post(`${this.url}/sign-in?name=${user}`);
  }

  /** Must be called when all tabs are up to date. */
  settled() {
    this.recentUsers = new Set([this.user]);
    this.#garbage.clear();
  }
}

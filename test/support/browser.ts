/** Starts a browser for tests. Works only on Node, so only `*.mixed.test.ts` files can use it. */
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";
import { chromium, type Page } from "playwright-core";

const START_MS_MAX = 30_000;

/** True in `npm test -- --without-browser`. Tests that need a browser must then be skipped. */
export const withoutBrowser: boolean = process.env["FLOTILLA_WITHOUT_BROWSER"] === "1";

const ARGS: readonly string[] = [
  // Blocks all host names except localhost and elsewhere.test, so that the browser cannot reach the internet.
  "--host-resolver-rules=MAP elsewhere.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
  "--no-proxy-server",
  // In containers, tests run as root, and Chromium cannot start its sandbox as root. The browser needs none
  // here, because it only opens our own pages.
  "--no-sandbox",
];

/** A page in a browser profile of its own. Disposing it closes the page. */
export interface BrowserPage extends AsyncDisposable {
  readonly page: Page;
  /** Uncaught errors of the page's scripts, and errors on the browser's console. */
  readonly complaints: readonly string[];
}

export interface TestBrowser extends AsyncDisposable {
  /** Opens `url` in a new browser profile. Resolves when the page has loaded. */
  open(url: string): Promise<BrowserPage>;
}

/**
 * Starts headless Chromium. Uses CHROMIUM_PATH if it is set, and otherwise the Debian package that `npm test`
 * installs. The browser exits when it is disposed or when this process dies.
 */
export async function openBrowser(): Promise<TestBrowser> {
  const browser = await chromium.launch({
    executablePath: process.env["CHROMIUM_PATH"] ?? installedChromium(),
    args: [...ARGS],
    // The browsers of users have this cache.
    ignoreDefaultArgs: ["--disable-back-forward-cache"],
    timeout: START_MS_MAX,
  });
  return {
    async open(url) {
      const context = await browser.newContext();
      const page = await context.newPage();
      const complaints: string[] = [];
      page.on("pageerror", (error) => complaints.push(error.message));
      page.on("console", (message) => {
        if (message.type() === "error") complaints.push(message.text());
      });
      await page.goto(url);
      return { page, complaints, [Symbol.asyncDispose]: () => context.close() };
    },
    [Symbol.asyncDispose]: () => browser.close(),
  };
}

/** Finds `chromium` on the PATH. Playwright does not search the PATH itself. */
function installedChromium(): string {
  const found = (process.env["PATH"] ?? "").split(delimiter).map((folder) => join(folder, "chromium")).find(
    (path) => {
      try {
        accessSync(path, constants.X_OK);
        return true;
      } catch {
        return false;
      }
    },
  );
  if (found !== undefined) return found;
  throw new Error(
    "these tests need chromium, which is not on the PATH: run npm test, which installs it, " +
      "set CHROMIUM_PATH, or skip these tests with npm test -- --without-browser",
  );
}

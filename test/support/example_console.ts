import type { BrowserPage, TestBrowser } from "./browser.ts";

/** Opens a view of the console with the address and the token that an example has printed. */
export async function openConsole(browser: TestBrowser, output: string, view = ""): Promise<BrowserPage> {
  const [, url, token] = /The console is at (\S+) and its token is (\S+)/.exec(output) ?? [];
  if (token === undefined) throw new Error(`the example has not said how to open its console:\n${output}`);
  const tab = await browser.open(`${url}#${view}`);
  await tab.page.getByLabel("API token").fill(token);
  await tab.page.keyboard.press("Enter");
  await tab.page.getByRole("button", { name: "Sign out" }).waitFor();
  return tab;
}

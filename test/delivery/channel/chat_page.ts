/** Uses the page of `examples/chat.ts` as a user does. */
import type { BrowserPage, TestBrowser } from "../../support/browser.ts";

export const NOTICE = "Some messages may be missing here.";

export async function signInAt(browser: TestBrowser, name: string, url: string): Promise<BrowserPage> {
  const opened = await browser.open(url);
  await opened.page.getByPlaceholder("Your name").fill(name);
  await opened.page.keyboard.press("Enter");
  await shows(opened, "You are in the lobby");
  return opened;
}

export async function shows({ page }: BrowserPage, text: string): Promise<void> {
  await page.getByText(text, { exact: true }).waitFor();
}

export async function write({ page }: BrowserPage, text: string): Promise<void> {
  await page.locator("#write input").fill(text);
  await page.keyboard.press("Enter");
}

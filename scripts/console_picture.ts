/**
 * `node scripts/console_picture.ts [FOLDER]`: starts three nodes with chatting clients, and saves a picture of their console as
 * docs/console.png. With a folder, saves pictures of several views there instead: dark and light, wide and narrow.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { startThree, TOKEN } from "../test/node/observe/three_nodes.ts";
import { openBrowser } from "../test/support/browser.ts";
import { ROOT } from "../test/support/runtimes.ts";

const SECONDS = 30;
const [folder] = process.argv.slice(2);

await using three = await startThree();
await using browser = await openBrowser();
const { page } = await browser.open(`${three.urls[0]}/console`);
await page.setViewportSize({ width: 1280, height: 760 });
await page.getByLabel("API token").fill(TOKEN);
await page.keyboard.press("Enter");

const rooms: { publish(text: string): Promise<unknown> }[] = [];
const chatter = setInterval(
  () => void rooms[Math.floor(Math.random() * rooms.length)]?.publish("Ahoy!").catch(() => {}),
  8,
);
for (let count = 0; count < 10 * SECONDS; count++) {
  const room = (await three.client([0, 1, 0, 2, 1, 0][count % 6], `user-${count}`)).channel(
    count % 7 ? `deck:${count % 7}` : "room:1",
  );
  await room.subscribe();
  rooms.push(room);
  await sleep(100);
}

if (folder === undefined) await page.screenshot({ path: `${ROOT}/docs/console.png` });
for (
  const view of folder === undefined
    ? []
    : ["cluster", "connections", "channels/room:1", "histories", "users/user-7"]
) {
  await page.evaluate(`location.hash = ${JSON.stringify(view)}`);
  for (const [colorScheme, width] of [["light", 1280], ["dark", 1280], ["dark", 390]] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: width < 500 ? 1_200 : 760 });
    await sleep(700);
    await page.screenshot({ path: `${folder}/${view.split("/")[0]}-${colorScheme}-${width}.png` });
  }
}
clearInterval(chatter);

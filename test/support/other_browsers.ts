/** Opens a page in Debian's Firefox or WebKitGTK. There is no driver, so the page must report by itself. */
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startChild } from "./child.ts";

/** Firefox sends all but loopback to the proxy, and looks up no name by itself. */
const firefoxPreferences = (port) => ({
  "network.proxy.type": 1,
  "network.proxy.http": "127.0.0.1",
  "network.proxy.http_port": port,
  "network.proxy.ssl": "127.0.0.1",
  "network.proxy.ssl_port": port,
  "network.proxy.failover_direct": false,
  "network.proxy.allow_bypass": false,
  "network.trr.mode": 5,
  "network.dns.disablePrefetch": true,
  "network.dns.native_https_query": false,
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.predictor.enabled": false,
  "dom.push.connection.enabled": false,
  "toolkit.telemetry.enabled": false,
  "datareporting.policy.dataSubmissionEnabled": false,
  "browser.aboutwelcome.enabled": false,
  "browser.preonboarding.enabled": false,
  "termsofuse.bypassNotification": true,
});

/** Each returns the command that opens `url` with a profile in `home`, behind the proxy at `port`. */
const COMMANDS = {
  firefox(url, home, port) {
    const lines = Object.entries(firefoxPreferences(port))
      .map(([name, value]) => `user_pref("${name}", ${JSON.stringify(value)});\n`);
    writeFileSync(join(home, "user.js"), lines.join(""));
    return ["firefox-esr", ["--headless", "--no-remote", "--profile", home, url]];
  },
  webkit(url, _home, port) {
    const program = readdirSync("/usr/lib").map((folder) => `/usr/lib/${folder}/webkit2gtk-4.1/MiniBrowser`)
      .find(existsSync);
    const proxy = [`--proxy=http://127.0.0.1:${port}`, "--ignore-host=127.0.0.1"];
    return ["xvfb-run", ["--auto-servernum", program, ...proxy, url]];
  },
};
export const OTHER_BROWSERS = Object.keys(COMMANDS);

/** The browser ends with `held`. Its proxy refuses everything, so it reaches nothing but loopback. */
export async function openIn(browser, url, held) {
  const home = mkdtempSync(join(tmpdir(), "flotilla-browser-"));
  held.defer(() => rmSync(home, { recursive: true, force: true, maxRetries: 5 }));
  const proxy = createServer((_, response) => response.writeHead(403).end());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  held.defer(() => void proxy.close().closeAllConnections());
  const env = {
    HOME: home,
    TMPDIR: home,
    XDG_RUNTIME_DIR: home,
    MOZ_CRASHREPORTER_DISABLE: "1",
    WEBKIT_DISABLE_COMPOSITING_MODE: "1",
    GSETTINGS_BACKEND: "memory",
    NO_AT_BRIDGE: "1",
    DBUS_SESSION_BUS_ADDRESS: "disabled:",
    DBUS_SYSTEM_BUS_ADDRESS: "disabled:",
  };
  return held.use(startChild(...COMMANDS[browser](url, home, proxy.address().port), { env }));
}

/** A page with the real React, under StrictMode, against a real node. */
import { Window } from "happy-dom";
import { createElement as h, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { silentLogger } from "../../../mod.ts";
import { FlotillaProvider } from "../../../src/addons/react/mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

/** Starts a node at which a token is the userId, and a page. `show({ name: hook }, props)` renders a component for each hook. */
export async function start(serveOptions, clusterOptions) {
  const handshakes = [], window = new Window(), root = createRoot(window.document.createElement("div"));
  const options = {
    channels: { "room:*": { presence: true, leaveDelayMs: 0, history: { entries: 100 } } },
    logs: { clients: true },
    ...clusterOptions,
  };
  const nodes = await LogNodes.start(1, options, {
    authenticate({ url }) {
      const userId = new URL(url).searchParams.get("token") ?? new URL(url).searchParams.get("user");
      handshakes.push(userId);
      return userId === "eve" ? null : { userId, expiresAt: userId === "expired" ? 0 : undefined };
    },
    ...serveOptions,
  });
  const seen = {},
    renders = [],
    Probe = ({ name, hook }) => (renders.push([name, seen[name] = hook()]), null);
  // React reads `window.event`.
  globalThis.window = window;
  return {
    nodes,
    cluster: nodes.clusters[0],
    handshakes,
    seen,
    renders,
    show(hooks, props) {
      const children = Object.entries(hooks).map(([name, hook]) => h(Probe, { key: name, name, hook }));
      const options = { reconnectDelayMs: 5, logger: silentLogger };
      root.render(
        h(
          StrictMode,
          null,
          h(
            FlotillaProvider,
            { url: `${nodes.nodes[0].listener.url}/ws`, token: "ann", options, ...props },
            children,
          ),
        ),
      );
    },
    async [Symbol.asyncDispose]() {
      root.unmount();
      await until(
        "the page's clients to close",
        () => Object.values(seen).every((each) => !each?.client?.connected),
      );
      await nodes[Symbol.asyncDispose]();
      await window.happyDOM.close();
      delete globalThis.window;
    },
  };
}

export const dataOf = (state) => state?.messages.map(({ data }) => data).join(" ");
export const usersOf = (state) => state?.users.map(({ userId }) => userId).join(" ");

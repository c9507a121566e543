/** The checks of what Flotilla assumes of Hocuspocus and Yjs. */
import { describe, expect, test } from "bun:test";
import { Connection, Document, Hocuspocus } from "@hocuspocus/server";
import * as Y from "yjs";
import { createCluster, silentLogger } from "../../../mod.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { errorOf } from "../../support/code_of.ts";
import { startVirtual } from "./virtual_site.ts";
import { until } from "./virtual_time.ts";

/** Replaces a member until the result is disposed. */
function replaced(owner, name, value) {
  const original = owner[name];
  owner[name] = value;
  return { [Symbol.dispose]: () => owner[name] = original };
}

/** Resolves with the error of `documents()`. The refused call must leave the node free for another one. */
async function refusalOf(hocuspocus, change = () => undefined) {
  const cluster = createCluster({ dev: true, logger: silentLogger });
  const { hooks } = hocuspocus;
  const error = await errorOf((async () => {
    using _changed = change();
    documents(cluster, hocuspocus);
  })());
  expect(hocuspocus.hooks).toBe(hooks);
  documents(cluster, new Hocuspocus());
  await cluster.shutdown({ force: true });
  return error;
}

describe("documents() names the remedy and the missing member", () => {
  test.each([
    ["Hocuspocus.hooks", (hocuspocus) => hocuspocus.hooks = undefined],
    ["Hocuspocus.loadDocument", (hocuspocus) => hocuspocus.loadDocument = undefined],
    ["Hocuspocus.debouncer.isDebounced", (hocuspocus) => delete hocuspocus.debouncer],
    ["Hocuspocus.documents.delete", (hocuspocus) => delete hocuspocus.documents],
    ["Hocuspocus.configuration.debounce", ({ configuration }) => configuration.debounce = { ms: 5 }],
    ["ClientConnection.touch", (hocuspocus) => {
      const accept = hocuspocus.handleConnection.bind(hocuspocus);
      hocuspocus.handleConnection = (...args) => Object.assign(accept(...args), { touch: undefined });
    }],
  ])("%s", async (member, change) => {
    const hocuspocus = new Hocuspocus();
    change(hocuspocus);
    const { code, message } = await refusalOf(hocuspocus);
    expect(code).toBe("unsupported");
    expect(message).toContain(`${member}; install @hocuspocus/server@4.`);
  });

  const { getText } = Y.Doc.prototype;
  function getTextWithoutLength(name) {
    return Object.assign(getText.call(this, name), { _length: undefined });
  }

  test.each([
    ["AbstractType._length", () => replaced(Y.Doc.prototype, "getText", getTextWithoutLength)],
    ["Item.content.getContent", () => replaced(Y.ContentFormat.prototype, "getContent", undefined)],
    ["UpdateDecoderV1", () => replaced(Y.UpdateDecoderV1.prototype, "readLen", () => 0)],
  ])("%s of Yjs", async (member, change) => {
    const { code, message } = await refusalOf(new Hocuspocus(), change);
    expect(code).toBe("unsupported");
    expect(message).toContain(`${member}; install yjs@13.`);
  });
});

test.each([
  ["Document.removeDirectConnection", Document, "removeDirectConnection"],
  ["Connection.sendStateless", Connection, "sendStateless"],
])("without %s, a page gets nothing, and the log names the member", async (member, Class, name) => {
  await using site = await startVirtual(1, { template: "Hi" });
  using _changed = replaced(Class.prototype, name, undefined);
  const page = site.page(site.nodes[0], "plan");
  await until("the refusal", () => page.ends.length > 0);
  expect(site.warnings.join()).toContain(`${member}; install @hocuspocus/server@4.`);
  expect(page.text.toString()).toBe("");
});

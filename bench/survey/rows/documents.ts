/** Shared documents. The floor is one Hocuspocus that has all editors, and saves into a Map. The nodes have no hooks. */
import { HocuspocusProvider } from "@hocuspocus/provider";
import { Doc, type XmlElement, XmlText } from "yjs";
import { until } from "../../../test/support/until.ts";
import { Arrivals } from "../arrivals.ts";
import { textOf } from "../contract.ts";
import { expectSame, type Row, row, type SetUp } from "../row.ts";
import { fresh, type Site } from "../site.ts";
import type { Sizes } from "../sizes.ts";

interface Editor extends Disposable {
  readonly provider: HocuspocusProvider;
  readonly body: Pick<XmlElement, "insert" | "get" | "length">;
}

async function openEditor(site: Site, at: number, name: string): Promise<Editor> {
  const url = site.url(site.order.kind === "floor" ? 0 : at, "/collab", "documents");
  const document = new Doc();
  const { promise, resolve } = Promise.withResolvers();
  const provider = new HocuspocusProvider({ url, name, document, onSynced: resolve });
  await promise;
  return { provider, body: document.getXmlFragment("body"), [Symbol.dispose]: () => provider.destroy() };
}

export function documentRows({ small, few, many }: Sizes): Row[] {
  async function write(site: Site, paragraphs: number): Promise<string> {
    const name = fresh("document");
    using editor = await openEditor(site, 0, name);
    editor.body.insert(0, Array.from({ length: paragraphs }, () => new XmlText(textOf(small))));
    await until("the document to be saved", () => !editor.provider.hasUnsyncedChanges, 30_000);
    return name;
  }
  const open = (paragraphs: number): SetUp => async (site) => {
    const name = await write(site, paragraphs);
    return async () => {
      const editor = await openEditor(site, 0, name);
      expectSame(editor.body.length, paragraphs);
      editor.provider.destroy();
      await site.call("unloaded", [name], 0);
    };
  };
  const edit = (saves: boolean): SetUp => async (site) => {
    const name = await write(site, many * site.order.scale);
    const writer = site.held.use(await openEditor(site, 0, name));
    const reader = site.held.use(await openEditor(site, 1, name));
    const updates = new Arrivals();
    reader.provider.document.on("update", () => updates.add());
    return async () => {
      await updates.after((writer.body.get(0) as XmlText).insert(0, "a"));
      if (saves) await site.call("save", [name], 0);
    };
  };
  const setUps = { "open-small": open(few), "open-large": open(many), edit: edit(false), save: edit(true) };
  return Object.entries(setUps).map(([name, setUp]) =>
    row(`document-${name}`, setUp, { name: "Hocuspocus", setUp })
  );
}

/** An application whose hooks take the tenant from the context. */
import { built } from "./hooks.ts";

export const SECRET = "the secret of all nodes";
export const CHANGED = "another secret, after a change";

/** The rows are by tenant and name. A token is the user's name. `more` joins each page's context. */
function tenantHooks(rows, more = {}) {
  const keyOf = ({ tenant, account }, name) => `${account?.tenantId?.() ?? tenant}/${name}`;
  return {
    onAuthenticate: async ({ token, connectionConfig }) => {
      connectionConfig.readOnly = token === "reader";
      return { userId: token, tenant: "acme", token: `bearer-of-${token}`, ...more };
    },
    onLoadDocument: async ({ context, documentName }) => built(rows.get(keyOf(context, documentName)) ?? ""),
    onStoreDocument: async ({ lastContext, documentName, document }) => {
      await rows.beforeStore?.(lastContext);
      rows.contexts.push(lastContext);
      rows.set(keyOf(lastContext, documentName), document.getText("text").toString());
    },
  };
}

/** `startSite(count, settings)` resolves with a site. */
export async function startTenants(startSite, { more, cluster, count = 1, ...settings } = {}) {
  const rows = Object.assign(new Map([["acme/plan", "Monday."]]), { contexts: [] });
  const hooks = tenantHooks(rows, more);
  const site = await startSite(count, { hooks, cluster: { secret: SECRET, ...cluster }, ...settings });
  await site.until("the consumer", async () => (await site.nodes[0].cluster.consumers())[0].nodeId !== null);
  return Object.assign(site, { rows });
}

/** Each user types her words in turn. As in a crash, the nodes then drop the document without a save. */
export async function editWithoutSave(site, edits, meanwhile = () => {}) {
  for (const { hocuspocus } of site.nodes) hocuspocus.storeDocumentHooks = () => {};
  const tokens = [...new Set(edits.map(([token]) => token))];
  const pages = tokens.map((token, at) => site.page(site.nodes[at % site.nodes.length], "plan", { token }));
  let text = "Monday.";
  for (const [token, words] of edits) {
    await Promise.all(pages.map(({ shows }) => shows(text)));
    const page = pages[tokens.indexOf(token)];
    page.type(words);
    await page.saved();
    text += words;
  }
  const result = await meanwhile();
  for (const { hocuspocus } of site.nodes) delete hocuspocus.storeDocumentHooks;
  for (const { leave } of pages) leave();
  return result;
}

export const TUESDAY = [["ann", " Tuesday."]];
export const backupOf = (site) => new Response(site.nodes[0].cluster.backup()).blob();
export const rowHas = (site, text) =>
  site.until(`the row to be "${text}"`, () => site.rows.get("acme/plan") === text);

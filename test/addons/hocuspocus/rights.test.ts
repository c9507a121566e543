import { describe, expect, test } from "bun:test";
import { startVirtual } from "./virtual_site.ts";
import { sleep, until } from "./virtual_time.ts";

const WITHOUT_HOOK = { onAuthenticate: undefined };
const NOT_DEV = { dev: false, secret: "s".repeat(32), allowInMemory: true };

async function lastEnd({ ends }) {
  await until("the document to end", () => ends.length > 0);
  return ends.at(-1);
}

/** A site whose users sign in with their name as the token. `rights` has "ann plan write" and the like. */
async function siteWithRights(count, { identityOf = (userId) => ({ userId }), hooks, ...more } = {}) {
  const rights = new Set(
    ["ann", "eve"].flatMap((user) =>
      ["plan read", "plan write", "notes read", "notes write"].map((right) => `${user} ${right}`)
    ),
  );
  const site = await startVirtual(count, {
    cluster: NOT_DEV,
    hooks: { ...WITHOUT_HOOK, ...hooks },
    serve: {
      authenticate: ({ url }) => identityOf(new URL(url).searchParams.get("token")),
      authorize: ({ identity, kind, name, action }) =>
        kind === "document" && rights.has(`${identity.userId} ${name} ${action}`),
    },
    ...more,
  });
  return Object.assign(site, { rights });
}

/** Lets both pages type, and resolves with what `member` has a moment later. */
async function afterBothTyped(member, other) {
  other.type("other;");
  member.type("member;");
  await member.saved();
  await sleep(50);
  return { member: member.text.toString(), other: other.text.toString() };
}

const APART = { member: "member;", other: "other;" };

describe("without onAuthenticate", () => {
  test("a server without authorize refuses every page, and says why", async () => {
    await using site = await startVirtual(1, { cluster: NOT_DEV, hooks: WITHOUT_HOOK });
    const page = site.page(site.nodes[0], "plan");
    expect(await lastEnd(page)).toContain("authorize");
    expect(site.warnings.filter((text) => text.includes("onAuthenticate")).length).toBe(1);
  });

  test("a user who may only read sees edits, and changes nothing", async () => {
    await using site = await siteWithRights(1);
    site.rights.delete("eve plan write");
    const [ann, eve] = ["ann", "eve"].map((token) => site.page(site.nodes[0], "plan", { token }));
    await eve.synced();
    expect(eve.provider.authorizedScope).toBe("readonly");
    const { member, other } = await afterBothTyped(ann, eve);
    expect(member).toBe("member;");
    expect(other).toContain("member;");
    await site.stored("plan", "member;");
    expect(site.saves.at(-1).userId).toBe("ann");
  });

  test("reauthorize() ends only the refused document of a socket, on any node", async () => {
    await using site = await siteWithRights(2);
    const [one, two] = site.nodes, socket = site.socket(two);
    const [plan, notes] = ["plan", "notes"].map((name) => site.page(two, name, { token: "eve", socket }));
    const [annsPlan, annsNotes] = ["plan", "notes"].map((name) => site.page(one, name, { token: "ann" }));
    await Promise.all([plan, notes, annsPlan, annsNotes].map((page) => page.synced()));
    site.rights.delete("eve plan read");
    expect(await one.cluster.user("eve").reauthorize()).toBe(2);
    expect(await lastEnd(plan)).toBe("access-revoked");
    expect(await afterBothTyped(annsPlan, plan)).toEqual(APART);
    notes.type("still here");
    await annsNotes.shows("still here");
    expect(socket.closes).toEqual([]);
  });

  test("reauthorize() makes a writer a reader", async () => {
    await using site = await siteWithRights(1);
    const [node] = site.nodes, [ann, eve] = ["ann", "eve"].map((token) => site.page(node, "plan", { token }));
    await eve.synced();
    site.rights.delete("eve plan write");
    await node.cluster.user("eve").reauthorize();
    await until("the new scope", () => eve.provider.authorizedScope === "readonly");
    expect((await afterBothTyped(ann, eve)).member).toBe("member;");
  });

  test(
    "a page stays if it has a new token when the old one expires, and otherwise loses the document",
    async () => {
      const issued = (name) => `${name} ${Date.now() + 400}`;
      // Her clock is behind, so she first sends the expired token again.
      let token, renewsAt = 0;
      const cached = (name) => {
        if (Date.now() > renewsAt) [token, renewsAt] = [issued(name), Date.now() + 700];
        return token;
      };
      const identityOf = (token) => {
        const [userId, expiresAt] = token.split(" ");
        return { userId, expiresAt: Number(expiresAt) };
      };
      await using site = await siteWithRights(1, { identityOf });
      const [node] = site.nodes;
      const ann = site.page(node, "plan", { token: () => cached("ann") });
      const eve = site.page(node, "plan", { token: issued("eve") });
      await eve.synced();
      await lastEnd(eve);
      expect(await afterBothTyped(ann, eve)).toEqual(APART);
      expect([ann.socket.closes, ann.ends]).toEqual([[], []]);
    },
    30_000,
  );

  test("a document's socket is not online, and gets no message", async () => {
    await using site = await siteWithRights(1);
    const [node] = site.nodes, eve = node.cluster.user("eve");
    await site.page(node, "plan", { token: "eve" }).synced();
    expect((await eve.connections()).length).toBe(0);
    expect((await eve.publish("hello")).connections).toBe(0);
    expect((await node.cluster.broadcast("hello")).connections).toBe(0);
  });

  test("a ban drops the edits that wait for a slow hook", async () => {
    const gate = Promise.withResolvers(), waiting = Promise.withResolvers();
    let isSlow = false;
    const beforeHandleMessage = async ({ context }) => {
      if (!isSlow || context.userId !== "eve") return;
      waiting.resolve();
      await gate.promise;
    };
    await using site = await siteWithRights(1, { hooks: { beforeHandleMessage } });
    const [node] = site.nodes, [ann, eve] = ["ann", "eve"].map((token) => site.page(node, "plan", { token }));
    await eve.saved();
    isSlow = true;
    eve.type("spam;");
    await waiting.promise;
    await node.cluster.user("eve").close(4001);
    gate.resolve();
    expect((await afterBothTyped(ann, eve)).member).toBe("member;");
  });
});

describe("with onAuthenticate", () => {
  test.each([
    ["userId", (token) => ({ userId: token }), {}],
    ["user.id", (token) => ({ user: { id: token } }), {}],
    ["the option userId", (token) => ({ session: { owner: token } }), {
      userId: ({ session }) => session.owner,
    }],
  ])("close() finds a user by %s, and spares another user on her socket", async (_, contextOf, options) => {
    const hooks = { onAuthenticate: async ({ token }) => contextOf(token) };
    await using site = await startVirtual(1, { hooks, ...options });
    const [node] = site.nodes, socket = site.socket(node), bob = site.page(node, "plan", { token: "bob" });
    const eve = site.page(node, "plan", { token: "eve", socket });
    const ann = site.page(node, "notes", { token: "ann", socket });
    await Promise.all([ann.synced(), eve.synced()]);
    expect(await node.cluster.user("eve").close(4001)).toBe(1);
    expect(await afterBothTyped(bob, eve)).toEqual(APART);
    ann.type("mine");
    await site.stored("notes", "mine");
  });

  test.each([
    ["an empty userId", { userId: undefined }],
    ["an empty user", { user: null }],
    ["a user without an id", { user: { id: "" } }],
    ["a promise as userId", { userId: Promise.resolve("ann") }],
    ["false", false],
    ["nothing for the option userId", { session: null }, { userId: ({ session }) => session?.userId }],
  ].map(([what, result, options = {}]) => [what, result, options]))(
    "refuses a stranger for whom the hook returns %s",
    async (_what, result, options) => {
      await using site = await startVirtual(1, { hooks: { onAuthenticate: async () => result }, ...options });
      expect(await lastEnd(site.plainPage(site.nodes[0], "plan", "eve"))).toBe(4403);
    },
  );

  test("warns once if the hook names no user", async () => {
    await using site = await startVirtual(1, { hooks: { onAuthenticate: async () => ({}) } });
    await Promise.all(["plan", "notes"].map((name) => site.page(site.nodes[0], name).synced()));
    expect(site.warnings.filter((text) => text.includes("names no user")).length).toBe(1);
  });

  test("reauthorize() asks the hook again, also for y-websocket", async () => {
    const members = new Set(["ann", "eve"]);
    const onAuthenticate = async ({ token }) => {
      if (!members.has(token)) throw new Error("");
      return { userId: token };
    };
    await using site = await startVirtual(1, { hooks: { onAuthenticate } });
    const [node] = site.nodes, ann = site.page(node, "plan", { token: "ann" });
    const eve = site.plainPage(node, "plan", "eve");
    await Promise.all([ann.synced(), eve.synced()]);
    members.delete("eve");
    await Promise.all(["ann", "eve"].map((userId) => node.cluster.user(userId).reauthorize()));
    expect(await lastEnd(eve)).toBe(4403);
    expect(await afterBothTyped(ann, eve)).toEqual(APART);
    expect(ann.ends).toEqual([]);
  });
});

test("closeConnections(name) ends that document on all nodes, and no other", async () => {
  await using site = await startVirtual(2);
  const [one, two] = site.nodes, plan = site.page(two, "plan"), notes = site.page(two, "notes");
  await Promise.all([plan.synced(), notes.synced()]);
  one.hocuspocus.closeConnections("plan");
  expect(await lastEnd(plan)).toBe("Reset Connection");
  notes.type("open");
  await notes.saved();
  expect(notes.ends).toEqual([]);
});

test("a load that fails on one node leaves the pages of other nodes alone", async () => {
  await using site = await startVirtual(2);
  const [one, two] = site.nodes, ann = site.page(one, "plan");
  await ann.synced();
  site.before.load = () => Promise.reject(new Error("the database is away"));
  await lastEnd(site.page(two, "plan"));
  ann.type("on");
  await ann.saved();
  expect(ann.ends).toEqual([]);
});

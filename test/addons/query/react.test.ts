/** Live queries in the real React, under StrictMode, beside FlotillaProvider and its hooks. */
import { expect, test } from "bun:test";
import { useQuery } from "@tanstack/react-query";
import { useEffect } from "react";
import { liveQueries } from "../../../src/addons/query/mod.ts";
import { useChannel, useConnection } from "../../../src/addons/react/mod.ts";
import { until } from "../../support/until.ts";
import { dataOf, start } from "../react/page.ts";
import { Database, newQueryClient } from "./page.ts";

test("useQuery() stays live beside useChannel(), and through a change of its key and of the client", async () => {
  await using page = await start();
  const { seen, cluster } = page, db = new Database(cluster), queryClient = newQueryClient();
  const live = () => {
    const connection = useConnection(), { client } = connection;
    useEffect(() => liveQueries(client, queryClient), [client]);
    return connection;
  };
  const queryOf = (name) => () =>
    useQuery({
      queryKey: [name],
      // StrictMode cancels the first fetch of a function that takes the signal.
      queryFn: ({ signal }) => (signal.throwIfAborted(), db.read(name)),
      meta: { channels: [name] },
    }, queryClient).data;
  const changes = async (name) => {
    await db.write(name);
    await until(`the change in ${name}`, () => seen.query === db.values[name]);
  };

  await db.write("room:1");
  page.show({ live, query: queryOf("room:1") });
  await changes("room:1");
  page.show({ live, query: queryOf("room:1"), room: () => useChannel("room:1") });
  await changes("room:1");
  await until("the whole history", () => dataOf(seen.room) === "1 2 3");
  page.show({ live, query: queryOf("room:1") });
  await changes("room:1");
  page.show({ live, query: queryOf("room:2") });
  await changes("room:2");
  await until(
    "the first room to be left",
    async () => (await cluster.channel("room:1").members()).length === 0,
  );
  expect(page.handshakes).toEqual(["ann"]);

  page.show({ live, query: queryOf("room:2") }, { token: "bob" });
  await until("the next client", () => seen.live.userId === "bob");
  await changes("room:2");
  await changes("room:2");
});

/** Is only compiled, by types.mixed.test.ts. Each `@ts-expect-error` marks a mistake that the compiler must find. */
import * as v from "valibot";
import { z } from "zod";
import { type Cluster, type FlotillaClient, type ServableCluster, serve } from "../../mod.ts";
import { defineEvents, typed } from "../../src/events/mod.ts";
import { jwt, type JwtIdentity } from "../../src/jwt/mod.ts";
import { useEvents } from "../../src/react/mod.ts";

declare const cluster: Cluster & ServableCluster, client: FlotillaClient;

const chat = defineEvents({
  events: { message: z.object({ text: z.string(), at: z.coerce.date().optional() }), typing: v.boolean() },
  serverEvents: { notice: v.string() },
  calls: { price: { input: z.string(), output: v.number() }, ping: {} },
});

const server = typed(cluster, chat);
await serve(cluster, {
  port: 0,
  ...jwt({ secret: "" }),
  ...server.handlers<JwtIdentity>({
    price: (item, { claims }) => item.length + (claims.exp ?? 0),
    ping() {},
  }),
});
typed(cluster, defineEvents({ events: { typing: v.boolean() } })).handlers();
server.channel("room").on("message", ({ text }, { userId }) => text.length + (userId?.length ?? 0));
await server.user("ann").emit("notice", "hi");
// @ts-expect-error: the name
await server.channel("room").emit("mesage", { text: "hi" });
// @ts-expect-error: the data
await server.connection("id").emit("typing", "yes");
// @ts-expect-error: a missing handler
server.handlers({ ping() {} });
// @ts-expect-error: the output
server.handlers({ price: () => "3", ping() {} });

for (const app of [typed(client, chat), typed<typeof chat>(client)]) {
  app.channel("room").on("message", ({ at }) => at?.startsWith("20")).close();
  app.on("notice", (text) => text.length);
  (await app.call("price", "tea")).toFixed();
  await app.call("ping");
  await app.channel("room").emit("typing", true);
  // @ts-expect-error: only servers may emit it
  await app.channel("room").emit("notice", "hi");
  // @ts-expect-error: the data
  await app.channel("room").emit("message", { txt: "hi" });
  // @ts-expect-error: the name
  app.channel("room").on("mesage", () => {});
  // @ts-expect-error: the input
  await app.call("price", 3);
  // @ts-expect-error: a missing input
  await app.call("price");
}

const { events, emit } = useEvents<typeof chat>("room");
for (const each of events) if (each.event === "message") each.data.text.trim();
// @ts-expect-error: the data
await emit("typing", 1);

/** Is only compiled, by test/house/getting.mixed.test.ts. The compiler must refuse the line after each comment, and no other. */
import * as v from "valibot";
import { z } from "zod";
import { type Cluster, type FlotillaClient, type ServableCluster, serve } from "flotilla";
import { defineEvents, typed } from "flotilla/events";
import { jwt, type JwtIdentity } from "flotilla/jwt";
import { useEvents } from "flotilla/react";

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
// Wrong: the name
await server.channel("room").emit("mesage", { text: "hi" });
// Wrong: the data
await server.connection("id").emit("typing", "yes");
// Wrong: a missing handler
server.handlers({ ping() {} });
// Wrong: the output
server.handlers({ price: () => "3", ping() {} });

for (const app of [typed(client, chat), typed<typeof chat>(client)]) {
  app.channel("room").on("message", ({ at }) => at?.startsWith("20")).close();
  app.on("notice", (text) => text.length);
  (await app.call("price", "tea")).toFixed();
  await app.call("ping");
  await app.channel("room").emit("typing", true);
  // Wrong: only servers may emit it
  await app.channel("room").emit("notice", "hi");
  // Wrong: the data
  await app.channel("room").emit("message", { txt: "hi" });
  // Wrong: the name
  app.channel("room").on("mesage", () => {});
  // Wrong: the input
  await app.call("price", 3);
  // Wrong: a missing input
  await app.call("price");
}

const { events, emit } = useEvents<typeof chat>("room");
for (const each of events) if (each.event === "message") each.data.text.trim();
// Wrong: the data
await emit("typing", 1);

/** A publication, until all members of its room have it. */
import { several, textOf } from "../contract.ts";
import { raw, relay } from "../floors.ts";
import { centrifugo, eventSource, fallback, type Join, plain, sdk, typedSdk } from "../members.ts";
import { inRoom, openRoom, toRooms } from "../rooms.ts";
import { byServer, filled, LANES, type Row, row, type SetUp, TIMES } from "../row.ts";
import type { Site } from "../site.ts";
import type { Sizes } from "../sizes.ts";

const post = (site: Site, name: string, text: string) => site.http("POST", `/api/channels/${name}`, text);

function batch(bytes: number): SetUp {
  return async (site) => {
    const rooms = await several(LANES, () => openRoom(site, { join: sdk(), prefix: "kept:", bytes }));
    const publications = rooms.flatMap(({ name }) =>
      Array(TIMES).fill({ channel: name, text: textOf(bytes) })
    );
    return async () => {
      const posted = site.http("POST", "/api/batch", JSON.stringify({ publications }), "application/json");
      await Promise.all(rooms.map(({ after }) => after(posted, TIMES)));
      return publications.length;
    };
  };
}

function webhook(bytes: number): SetUp {
  return async (site) => {
    const publish = await byServer("publish", bytes, filled("kept:posted", "publish", bytes, 0))(site);
    return () => site.posted.after(publish(), LANES * TIMES).then(() => LANES * TIMES);
  };
}

export function publicationRows({ small, large, crowd }: Sizes): Row[] {
  const kinds = [
    ["small", "room:", "PUBLISH", small, LANES],
    ["large", "room:", "PUBLISH", large, 4],
    ["history-small", "kept:", "XADD+PUBLISH", small, LANES],
    ["history-large", "kept:", "XADD+PUBLISH", large, 4],
  ] as const;
  const room = (join: Join, members = 2, prefix = "room:") => ({ join, prefix, bytes: small, members });
  const queue = raw("server", "XADD+XREADGROUP", small);
  const compressed = { ...room(sdk("compress"), crowd), bytes: 10 * small };
  const toPair = relay("socket", "PUBLISH", small);
  const toCrowd = (bytes: number) => relay("server", "PUBLISH", bytes, crowd, 1);
  return [
    ...kinds.flatMap(([kind, prefix, job, bytes, lanes]) => {
      const pair = { join: sdk(), prefix, bytes };
      return [
        row(`publish-sdk-${kind}`, inRoom(pair), relay("socket", job, bytes), lanes),
        row(`publish-plain-${kind}`, inRoom({ ...pair, join: plain }), relay("socket", job, bytes), lanes),
        row(`publish-server-${kind}`, toRooms(pair, "publish", lanes), relay("server", job, bytes, 2, lanes)),
        row(`publish-http-${kind}`, inRoom(pair, post), relay("HTTP", job, bytes), lanes),
      ];
    }),
    row("publish-batch", batch(small), relay("server", "XADD+PUBLISH", small)),
    row("publish-typed", inRoom(room(typedSdk)), toPair, LANES),
    row("publish-centrifugo", inRoom(room(centrifugo)), toPair, LANES),
    row("publish-fallback", inRoom(room(fallback)), relay("HTTP", "PUBLISH", small), LANES),
    row("publish-backend", inRoom(room(sdk("backend"))), relay("HTTP", "PUBLISH", small), LANES),
    row("latest-publish", inRoom(room(sdk(), 2, "latest:")), relay("socket", "XADD+PUBLISH", small), LANES),
    row("crowd-sdk", toRooms(room(sdk(), crowd), "publish", 1), toCrowd(small)),
    row("crowd-compressed", toRooms(compressed, "publish", 1), toCrowd(10 * small)),
    row("crowd-fallback", toRooms(room(fallback, crowd), "publish", 1), toCrowd(small)),
    row("crowd-eventsource", toRooms(room(eventSource, crowd), "publish", 1), toCrowd(small)),
    row("consumer", byServer("consume", small, filled("kept:counted", "consume", small)), queue),
    row("webhook", webhook(small), queue),
  ];
}

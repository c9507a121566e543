/** Three nodes as processes, one on each runtime, for the tests of the console and of Prometheus. */
import { SignJWT } from "jose";
import { connect, silentLogger } from "../../../mod.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

export const TOKEN = "the-api-token";
const SECRET = "0123456789abcdef0123456789abcdef";

export async function startThree() {
  const ports = [await freePort(), await freePort(), await freePort()], clients = [];
  const flags = [
    ...[
      "--secret",
      "only the nodes know",
      "--api-token",
      TOKEN,
      "--read-token",
      "reader",
      "--jwt-secret",
      SECRET,
    ],
    ...[
      "--allow-in-memory",
      "--history",
      "room:*=100",
      "--inbox",
      "10",
      "--nodes",
      ports.map((port) => `ws://127.0.0.1:${port}`).join(),
    ],
  ];
  const children = RUNTIMES.map((runtime, at) =>
    startChild(
      ...commandFor(runtime, `${ROOT}/cli/main.ts`, [
        "serve",
        "--id",
        runtime,
        "--port",
        `${ports[at]}`,
        ...flags,
      ]),
    )
  );
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  const ask = async (at, path, method = "GET", body = undefined) =>
    await (await fetch(`${urls[at]}${path}`, {
      method,
      body,
      headers: { authorization: `Bearer ${TOKEN}`, "content-type": "text/plain" },
    })).text();
  for (const [at, child] of children.entries()) {
    await child.waitFor(/listening/, 60_000);
    await until("a cluster of three", async () => {
      const { leaderId, nodes } = JSON.parse(await ask(at, "/api/cluster"));
      return leaderId !== null && nodes.filter(({ status }) => status === "up").length === 3;
    }, 60_000);
  }
  return {
    urls,
    children,
    ask,
    async client(at, sub) {
      const token = await new SignJWT({ sub, channels: { "*": ["subscribe", "publish"] } })
        .setProtectedHeader({ alg: "HS256" })
        .sign(new TextEncoder().encode(SECRET));
      const client = await connect(`${urls[at].replace("http", "ws")}/ws?token=${token}`, {
        logger: silentLogger,
      });
      clients.push(client);
      return client;
    },
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.close();
      await Promise.all(children.map((child) => child.kill()));
    },
  };
}

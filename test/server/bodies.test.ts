/** Tests streamed request bodies with the current runtime's adapter. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { scale } from "../support/scale.ts";
import { until } from "../support/until.ts";
import { BodyReader } from "./body_reader.ts";
import { type Framing, FRAMINGS, Uploader } from "./uploader.ts";

/** The length of a long body. On Bun it exceeds the default limit for bodies, 128 MB. */
const LONG_BYTES = ("Bun" in globalThis ? 160 : scale(24, 160)) * 1024 * 1024;
/**
 * The length of a body, in bytes: more than the kernel and the runtime can buffer. The handler therefore
 * answers while the upload is still running.
 */
const UNDER_WAY_BYTES = scale(24, 64) * 1024 * 1024;

let server: BodyReader;
beforeAll(async () => {
  server = await BodyReader.start();
});
afterAll(() => server.listener.close());

const uploaders: Uploader[] = [];
afterEach(() => uploaders.splice(0).forEach((each) => each.destroy()));

async function upload(path: string, framing: Framing, bytes: number, to = server): Promise<Uploader> {
  to.reading = undefined;
  const uploader = await Uploader.connect(to.port, path, framing, bytes);
  uploaders.push(uploader);
  return uploader;
}

describe.each(FRAMINGS)("a body with %s", (framing) => {
  test("a long request body arrives complete", async () => {
    const uploader = await upload("/read", framing, LONG_BYTES);
    await uploader.sendAll();
    await until("it is answered", () => uploader.answer.endsWith(`read ${LONG_BYTES}`));
    expect(server.reading?.outcome).toBe("whole");
  });

  test.each([0, 1, 70_000])(
    "a request body of %i bytes arrives complete if it is read late",
    async (bytes) => {
      const uploader = await upload("/wait", framing, bytes);
      await uploader.sendAll();
      await until("the handler waits", () => server.reading !== undefined);
      server.go();
      await until("it is answered", () => uploader.answer.includes(`read ${bytes}`));
      expect(server.reading?.outcome).toBe("whole");
    },
  );

  test.each(["end", "reset"] as const)(
    "reading a request body fails when the client disconnects during the upload (%s)",
    async (how) => {
      for (const bytes of [1, 70_000, 3_000_000]) {
        const uploader = await upload("/read", framing, UNDER_WAY_BYTES);
        await uploader.send(bytes);
        await until("it is being read", () => (server.reading?.bytes ?? 0) > 0);
        uploader[how]();
        await until("its reader knows", () => server.reading?.outcome !== "reading");
        expect([bytes, server.reading?.outcome]).toEqual([bytes, "broken"]);
      }
    },
  );

  test.each(["end", "reset"] as const)(
    "reading a request body fails when the client has already disconnected during the upload (%s)",
    async (how) => {
      for (const bytes of [0, 1, 70_000]) {
        const uploader = await upload("/wait", framing, UNDER_WAY_BYTES);
        await uploader.send(bytes);
        await until("the handler waits", () => server.reading !== undefined);
        uploader[how]();
        // `/go` lets the handler read the body. By then, the server has noticed the uploader's disconnect.
        await (await fetch(`${server.listener.url}/go`, { method: "POST" })).text();
        await until("its reader knows", () => server.reading?.outcome !== "reading");
        expect([bytes, server.reading?.outcome]).toEqual([bytes, "broken"]);
      }
    },
  );

  test.each(["/refuse", "/refuse-half"])(
    "an upload can be refused while it is running, and the client gets the response at once (%s)",
    async (path) => {
      const uploader = await upload(path, framing, UNDER_WAY_BYTES);
      await uploader.send(1_000_000);
      await until("the refusal is there", () => uploader.answer.endsWith("not wanted"));
      expect(uploader.status).toBe(404);
      const next = await upload("/read", framing, 3);
      await next.sendAll();
      await until("the next one is answered", () => next.answer.includes("read 3"));
    },
  );

  test.each(
    ["/refuse", "/refuse-half", "/cancel"].flatMap((path) =>
      (["keep-alive", "close"] as const).map((connection) => [path, connection] as const)
    ),
  )(
    "a request can be answered before its body was read, even if the client sends the whole body before it reads the answer (%s, connection: %s)",
    async (path, connection) => {
      const uploader = await Uploader.connect(server.port, path, framing, UNDER_WAY_BYTES, connection);
      uploaders.push(uploader);
      await uploader.sendAllDeaf();
      expect(uploader.takenBytes).toBe(UNDER_WAY_BYTES);
      await until("the answer is there", () => /not wanted|cancelled/.test(uploader.answer));
    },
  );

  test("a request body can be cancelled, and the client still gets the response", async () => {
    const uploader = await upload("/cancel", framing, UNDER_WAY_BYTES);
    await uploader.send(1_000_000);
    await until("the answer is there", () => uploader.answer.endsWith("cancelled"));
    expect([uploader.status, server.reading?.outcome]).toEqual([400, "cancelled"]);
  });

  test("the listener can close even if nobody reads a request body", async () => {
    const other = await BodyReader.start();
    const uploader = await upload("/stop", framing, UNDER_WAY_BYTES, other);
    void uploader.sendAll();
    await until("the reader has stopped", () => (other.reading?.bytes ?? 0) > 0);
    await other.listener.close();
    await until("the uploader knows", () => uploader.closed);
  });
});

import { expect, test } from "bun:test";
import { useConnection } from "../../../src/addons/react/mod.ts";
import { until } from "../../support/until.ts";
import { start } from "./page.ts";

test.each([["the first frame by default", {}, "Bearer ann"], [
  "the URL if asked to",
  { tokenIn: "url" },
  null,
]])(
  "a provider sends its token in %s",
  async (_where, props, header) => {
    // Only a token from a frame reaches `authenticate` as a header, too.
    const headers = [];
    await using page = await start({
      authenticate(request) {
        headers.push(request.headers.get("authorization"));
        return { userId: "ann" };
      },
    });
    page.show({ connection: useConnection }, props);
    await until("the page has connected", () => page.seen.connection?.status === "connected");
    expect(headers).toEqual([header]);
  },
);

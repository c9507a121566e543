import { expect, test } from "bun:test";
import { freePort } from "./free_port.ts";

test("freePort() never returns a port twice, even if nothing listens on it", async () => {
  // Among this many random ports, about eight would be equal.
  const count = 600;
  const ports = new Set<number>();
  for (let index = 0; index < count; index++) ports.add(await freePort());
  expect(ports.size).toBe(count);
});

import type { Child } from "./child.ts";

/** Removes the environment variables that would configure the nodes of a test. */
export const CLEAN_ENV: Readonly<Record<string, undefined>> = {
  PORT: undefined,
  FLOTILLA_PORT: undefined,
  FLOTILLA_ID: undefined,
  FLOTILLA_NODES: undefined,
};

/** Waits until the `examples/node.ts` child process is listening, and returns its port. */
export async function portOf(node: Child): Promise<number> {
  const [, port] = await node.waitFor(/^listening on http:\/\/127\.0\.0\.1:(\d+) as .+$/m);
  return Number(port);
}

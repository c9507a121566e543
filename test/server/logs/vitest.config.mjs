/** Some tests wait for the end of a long-poll. */
export default { test: { include: ["conformance.vitest.mjs"], testTimeout: 30_000, cache: false } };

/** The limits that end a test which hangs. No test that passes comes near them, also on a busy machine. */

/** How long a test or a hook may take if it sets no timeout of its own. */
export const TEST_TIMEOUT_MS = 60_000;

/** How long a test waits for one condition. It ends before the test does, so that the error names the condition. */
export const WAIT_MS = TEST_TIMEOUT_MS * 3 / 4;

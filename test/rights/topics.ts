/** What the clients in the test of rights read. */

/** `given` is in the client's identity, `asked` and `kept` depend on `authorize`, and `kept` has a history. */
export const ROOMS = ["given", "asked", "kept"];
/** A channel of another workspace, which only a ban takes away. */
export const OPEN = "open";
export const LOG = "log", DOCUMENT = "document", ACTOR = "actor";
export const TOPICS = [...ROOMS, OPEN, LOG, DOCUMENT, ACTOR];

/** The ports of the links between nodes. Each names a service, and has nothing to do with TCP. They never change. */

/** The link layer's own frames. */
export const LINK_PORT = 0;
export const DIRECTORY_PORT = 1;
export const ROUTER_PORT = 2;
export const STATUS_PORT = 3;
/** The only port on which every release ignores frames that it does not know. */
export const GREETING_PORT = 4;
export const RAFT_PORT = 5;
export const STREAM_PORT = 6;
export const PUBLISHER_PORT = 7;
export const NODE_REQUESTS_PORT = 8;
export const SUBSCRIPTIONS_PORT = 9;
export const MEMBERS_PORT = 10;
export const CHANNEL_REQUESTS_PORT = 11;
export const CHANNEL_LISTS_PORT = 12;
export const MOVES_PORT = 15;
export const BARRIER_PORT = 16;
export const LOGS_PORT = 17;
/** Has no frames. Its service only learns of the peers and their greetings. */
export const HISTORY_PORT = 18;
/** Only to peers with the capability `QUIET_LINKS`. */
export const QUIET_PORT = 19;
/** Only to peers with one of the capabilities in store/redis/state/placement.ts. */
export const PLACEMENT_PORT = 20;
/** Only to peers with the capability in circle/peers.ts. */
export const CIRCLES_PORT = 22;
/** Only to peers with the capability in store/redis/losses/peer_links.ts. */
export const LOSS_CHECKS_PORT = 23;
export const BANS_PORT = 24;
export const BAN_AGES_PORT = 25;
/** Only to peers with the capability `EVIDENCE`. */
export const EVIDENCE_PORT = 26;

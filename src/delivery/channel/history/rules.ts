import { type Clock, sleep } from "../../../lib/clock.ts";
import type { Links, LinkService, Session } from "../../../peers/link/contract.ts";
import { HISTORY_PORT } from "../../../peers/link/ports.ts";
import { USERS_PREFIX } from "../../../store/log/archive.ts";
import { TEXT_TYPE } from "../../../store/log/options.ts";
import type { LogSettings, Retention } from "../../../store/log/store.ts";
import { channelAudience, isChannel, userAudience } from "../audiences.ts";
import type { ChannelsOptions } from "../contract.ts";
import { matcherOf } from "../../../lib/pattern.ts";

/** A node with this capability publishes with history wherever it or a peer has the option. */
const CAPABILITY = "history";
const SETTING = "history";
/** A history with `ageMs` is deleted so much later than its last entry, in ms. Until then, its offsets stay valid. */
const EMPTY_MS = 86_400_000;
/** A peer that has just connected has so many milliseconds to say where its logs are. */
const GREETING_MS = 500;
const GREETING_POLL_MS = 5;
/** For so long after a peer that publishes without history has gone, a returning client may have missed such a publication. */
const INCOMPLETE_MS = 60_000;

/** Those of the log that has the value of a channel with `latest`. */
export const LATEST_SETTINGS: LogSettings = { contentType: TEXT_TYPE, retain: { entries: 1 } };
/** The time between two writes of such a value by one node, in ms. */
export const SAVE_MS = 1_000;

/** The retention of each pattern of channels, in order, and that of inboxes. Nodes exchange it as JSON. */
type Described = readonly [
  channels: readonly (readonly [string, Retention | null])[],
  users: Retention | null,
];

/** Returns the settings of an audience's history, or undefined if it has none. */
type Rule = (audience: string) => LogSettings | undefined;

const NO_RULE: Rule = () => undefined;

/** Knows which peers keep their histories in another store than this node. */
export interface PeerStores {
  isApart(session: Session): boolean;
  /** Called when that may have changed. */
  changed: (session: Session) => void;
}

/** Says which audiences have a history: by this node's options, and by those of its peers while the options differ. */
export class HistoryRules implements LinkService {
  /** By this node's options. */
  readonly own: Rule;
  readonly hasAny: boolean;
  /** Whether an audience is a channel with `latest`, and whether there is any. By this node's options. */
  readonly isLatest: (audience: string) => boolean;
  readonly hasLatest: boolean;
  readonly #links: Pick<Links, "nodeId" | "greeting">;
  readonly #clock: Clock;
  readonly #stores: PeerStores;
  readonly #text: string | undefined;
  /** The peers whose histories differ from this node's, by nodeId. */
  readonly #differing = new Map<string, Rule>();
  /** The peers that publish without history, or in another store, and when their sessions began. */
  readonly #lacking = new Map<Session, number>();
  #incompleteUntil = -Infinity;
  #greetings: Promise<void> | undefined;

  /** Must run before the links start. */
  constructor(
    links: Pick<Links, "nodeId" | "greeting" | "register">,
    clock: Clock,
    { channels, users }: Pick<ChannelsOptions, "channels" | "users">,
    stores: PeerStores,
  ) {
    const patterns = Object.entries(channels).map(([pattern, { history }]) =>
      [pattern, sorted(history)] as const
    );
    const described: Described = [patterns, sorted(users.history)];
    this.#links = links;
    this.#clock = clock;
    this.#stores = stores;
    stores.changed = (session) => this.greeted(session);
    this.hasAny = described[1] !== null || patterns.some(([, retain]) => retain !== null);
    this.own = this.hasAny ? ruleOf(described) : NO_RULE;
    const latest = Object.entries(channels).map(([pattern, { latest = false }]) =>
      [matcherOf(pattern), latest] as const
    );
    this.hasLatest = latest.some(([, isLatest]) => isLatest);
    this.isLatest = (audience) =>
      this.hasLatest && isChannel(audience) &&
      latest.find(([matches]) => matches(audience.slice(1)))?.[1] === true;
    this.#text = this.hasAny ? JSON.stringify(described) : undefined;
    if (this.#text !== undefined) links.greeting.settings.set(SETTING, this.#text);
    links.greeting.capabilities.add(CAPABILITY);
    links.register(HISTORY_PORT, this);
  }

  /** Whether any node has histories. */
  get isUsed(): boolean {
    return this.hasAny || this.#differing.size > 0;
  }

  /** Whether every publication in an audience with history has lately gone into that history. */
  get isComplete(): boolean {
    const now = this.#clock.now();
    for (const session of this.#lacking.keys()) if (this.#isLacking(session)) return false;
    return now >= this.#incompleteUntil;
  }

  /** Whether a peer may publish without history. Such a peer must learn of each subscription. */
  get hasLackingPeer(): boolean {
    return this.#lacking.size > 0;
  }

  /** Whether some node needs a copy of each publication with history, because it does not follow that history. */
  get isMixed(): boolean {
    return this.#differing.size + this.#lacking.size > 0;
  }

  /** Whether all connected nodes that have any histories have this node's options for them. */
  get isAgreed(): boolean {
    return [...this.#differing.values()].every((rule) => rule === NO_RULE);
  }

  /** Like `own`, but if this node has no history for the audience, also asks the options of its peers. */
  forPublishing(audience: string): LogSettings | undefined {
    let settings = this.own(audience);
    if (this.#differing.size > 0) {
      for (const rule of this.#differing.values()) {
        settings ??= rule(audience);
      }
    }
    return settings;
  }

  /** Resolves when `follows()` knows the peers that have just connected. Returns undefined if it does already. */
  greetings(): Promise<void> | undefined {
    const isPending = (): boolean => ![...this.#lacking.keys()].every(isKnown);
    const wait = async (): Promise<void> => {
      while (isPending()) await sleep(this.#clock, GREETING_POLL_MS);
      this.#greetings = undefined;
    };
    return this.#greetings ??= isPending() ? wait() : undefined;
  }

  /**
   * Whether the subscribers on a node get what this node appends to an audience's history. That is assumed of a peer
   * that has not greeted: it has connected after `greetings()`, and so after the append, and must not get it twice.
   */
  follows(nodeId: string, audience: string): boolean {
    for (const session of this.#lacking.keys()) if (session.nodeId === nodeId) return !isKnown(session);
    const rule = nodeId === this.#links.nodeId ? this.own : this.#differing.get(nodeId) ?? this.own;
    return rule(audience) !== undefined;
  }

  up(session: Session): void {
    this.#lacking.set(session, this.#clock.now());
  }

  greeted(session: Session): void {
    const { capabilities, settings, nodeId } = session;
    if (!capabilities.has(CAPABILITY) || this.#stores.isApart(session)) {
      if (!this.#lacking.has(session)) this.up(session);
      return;
    }
    this.#lacking.delete(session);
    const text = settings?.get(SETTING);
    if (text !== this.#text) {
      this.#differing.set(nodeId, text === undefined ? NO_RULE : ruleOf(JSON.parse(text)));
    }
  }

  down(session: Session): void {
    if (this.#isLacking(session)) this.#incompleteUntil = this.#clock.now() + INCOMPLETE_MS;
    this.#lacking.delete(session);
    this.#differing.delete(session.nodeId);
  }

  #isLacking(session: Session): boolean {
    return isKnown(session) && this.#clock.now() - (this.#lacking.get(session) ?? Infinity) > GREETING_MS;
  }
}

/** On a busy node, a greeting can be seconds late. */
function isKnown({ settings }: Session): boolean {
  return settings !== undefined;
}

/** Returns the name of the log that has an audience's history. Applications cannot use such a name. */
export function logNameOf(audience: string): string {
  return `/${isChannel(audience) ? "channels" : "users"}/${audience.slice(1)}`;
}

/** The reverse of `logNameOf()`. */
export function audienceOf(logName: string): string {
  const name = logName.slice(logName.indexOf("/", 1) + 1);
  return logName.startsWith(USERS_PREFIX) ? userAudience(name) : channelAudience(name);
}

function sorted(retain: Retention | undefined): Retention | null {
  return retain === undefined ? null : { entries: retain.entries, bytes: retain.bytes, ageMs: retain.ageMs };
}

function ruleOf([channels, users]: Described): Rule {
  const patterns = channels.map(([pattern, retain]) => [matcherOf(pattern), settingsOf(retain)] as const);
  const ofUsers = settingsOf(users);
  return (audience) => {
    if (!isChannel(audience)) return ofUsers;
    const name = audience.slice(1);
    return patterns.find(([matches]) => matches(name))?.[1];
  };
}

function settingsOf(retain: Retention | null): LogSettings | undefined {
  if (retain === null) return undefined;
  return {
    contentType: TEXT_TYPE,
    retain,
    ttlMs: retain.ageMs === undefined ? undefined : retain.ageMs + EMPTY_MS,
  };
}

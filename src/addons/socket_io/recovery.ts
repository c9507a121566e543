/** Socket.IO's connection state recovery, for one namespace of one server. */
import { sleep, type Timer } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { ZERO_OFFSET } from "../../lib/offset.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { warnOfMissingPart } from "../../lib/runtime/packages/private_parts.ts";
import { type Cursor, decodeCursor, encodeCursor, type Stamp } from "./cursor.ts";
import { Journal, type KeptEvent } from "./journal.ts";
import type { AdapterCluster } from "./local_servers.ts";
import { withStart } from "./opening.ts";
import { optionsOf, type Target, unwrapRooms, wrapRooms } from "./targets.ts";
import { encodeValue } from "./values.ts";

/** A change of a session is stored after this many milliseconds, with those that follow it. */
const SAVE_MS = 20;
/** How long a returning client waits for the store, and for the server that may still have its old socket, in ms. */
const RESTORE_MS = 10_000;
const RELEASE_MS = 500;
/** The wait for the store if the client's old server may never have reached it, in ms. */
const RESTORE_EARLY_MS = 2_000;
/** How long the events that a client has got from its old server may take to reach this one, in ms. */
const LATE_MS = 30_000;
const SESSION_BYTES_MAX = 65_536;
/** The bounds for `maxDisconnectionDuration`, in ms. */
const DURATION_RANGE = { min: 1_000, max: 86_400_000 };

/** The parts of a Socket.IO socket that recovery uses. */
export interface RecoverableSocket {
  readonly id: string;
  readonly pid?: string;
  readonly rooms: Iterable<string>;
  readonly data: unknown;
  readonly conn: { close(): unknown };
  _onclose?(reason: string): unknown;
}

export interface StoredSession {
  readonly sid: string;
  readonly rooms: Target["rooms"];
  readonly data: unknown;
  /** The server that had the socket, and its position when the session began. */
  readonly server: string;
  readonly since: string;
  /** The start of that server, if the session began during its `Opening`. */
  readonly start?: string | undefined;
  /** When the socket disconnected, in milliseconds since the Unix epoch. Missing while it is connected, or after a crash. */
  readonly leftAt?: number;
}

export interface RestoredSession {
  readonly sid: string;
  readonly pid: string;
  readonly rooms: string[];
  readonly data: unknown;
  readonly missedPackets: unknown[][];
}

export interface RecoveryHost {
  readonly namespace: string;
  socket(sid: string): RecoverableSocket | undefined;
  /** Sends an event to the sockets of this server. */
  send(data: unknown[], options: ReturnType<typeof optionsOf>): void;
  /** Makes the other servers call `release()`, and resolves with their answers. */
  releaseElsewhere(sid: string): Promise<readonly StoredSession[]>;
}

interface Connected {
  readonly socket: RecoverableSocket;
  readonly since: string;
  start: string | undefined;
  /** Set if the socket's end must not end its session. */
  isKept?: boolean;
}

export class Recovery {
  readonly journal: Journal<Target>;
  readonly #host: RecoveryHost;
  readonly #node: AdapterCluster["node"];
  readonly #durationMs: number;
  readonly #connected = new Map<string, Connected>();
  readonly #changed = new Set<Connected>();
  /** The sessions that began during the journal's `Opening`, each with its stored form if the client has left. */
  readonly #early = new Map<Connected, StoredSession | undefined>();
  /** The sessions that were restored, while their sockets pass the middleware. */
  readonly #returning = new Map<string, { readonly session: StoredSession; readonly cursor: Cursor }>();
  /** For each server: the sockets that have more of its events than this one, with their last sequence. */
  readonly #further = new Map<string, Map<string, number>>();
  #renewals: Timer | undefined;

  constructor(
    cluster: Required<Pick<AdapterCluster, "log" | "node">>,
    host: RecoveryHost,
    durationMs: number,
  ) {
    this.#host = host;
    this.#node = cluster.node;
    this.#durationMs = Math.min(Math.max(Math.ceil(durationMs) || 0, DURATION_RANGE.min), DURATION_RANGE.max);
    // Sessions are stored again after half of the duration, so that one survives a crash for the whole of it.
    this.journal = new Journal(cluster, host.namespace, Math.ceil(1.5 * this.#durationMs), (event) => {
      this.#deliver(event, event.to, event.data());
    }, (start) => this.#opened(start && encodeCursor(start)));
  }

  #opened(start: string | undefined): void {
    for (const [connected, left] of start === undefined ? [] : this.#early) {
      connected.start = start;
      this.#save(connected, { ...left ?? this.#sessionOf(connected), start });
    }
    this.#early.clear();
  }

  open(): void {
    this.journal.open();
    if (this.#renewals === undefined) this.#renewLater();
  }

  #renewLater(): void {
    this.#renewals = this.#node.clock.timer(Math.ceil(this.#durationMs / 2), () => {
      this.#renewLater();
      this.journal.trim();
      for (const sid of this.#connected.keys()) this.changed(sid);
    });
    this.#renewals.unref?.();
  }

  close(): void {
    this.journal.close();
    this.#renewals?.cancel();
    this.#renewals = undefined;
  }

  // --- Events ---

  /** Keeps an event of this server, and delivers it here. `tell` must send it to the other servers. */
  emit(
    to: Target,
    data: unknown[],
    options: ReturnType<typeof optionsOf>,
    tell: (stamp: Stamp & { bytes: number }) => void,
  ): void {
    const stamp = this.journal.emitted(to, data);
    tell(stamp);
    this.#deliver(stamp, to, data, options);
  }

  /** Delivers an event of another server. */
  received(stamp: (Stamp & { readonly bytes: number }) | undefined, to: Target, data: unknown[]): void {
    if (stamp !== undefined) {
      if (this.journal.arrived(stamp, to, () => data)) this.#deliver(stamp, to, data);
      return;
    }
    this.journal.lost();
    this.journal.warn(
      new FlotillaError("unsupported", "another server or emitter lacks the option connectionStateRecovery"),
    );
    this.#host.send(data, optionsOf(to));
  }

  #deliver({ server, sequence }: Stamp, to: Target, data: unknown[], options = optionsOf(to)): void {
    const cursor = this.journal.cursor(), further = this.#further.get(server);
    const except = further && new Set(options.except);
    for (const [sid, last] of further ?? []) {
      if (last >= sequence) except?.add(sid);
      if (last <= sequence) further?.delete(sid);
    }
    // Socket.IO's client takes the last argument for its offset.
    this.#host.send(
      cursor ? [...data, encodeCursor(cursor)] : data,
      except ? { ...options, except } : options,
    );
  }

  // --- Sessions ---

  /** Must be called after a socket has joined or left rooms. It joins its own room when it connects. */
  changed(sid: string): void {
    const socket = this.#host.socket(sid);
    if (socket?.pid === undefined) return;
    let connected = this.#connected.get(sid);
    if (connected === undefined) {
      const { since = this.journal.position ?? "", start } = this.#arrive(sid) ?? {};
      connected = { socket, since, start };
      if (this.journal.isOpening) this.#early.set(connected, undefined);
    }
    this.#connected.set(sid, connected);
    if (this.#changed.size === 0) this.#node.clock.timer(SAVE_MS, () => this.#saveChanged()).unref?.();
    this.#changed.add(connected);
  }

  /** Must be called when a socket has disconnected in a way that allows it to come back. */
  persist(sid: string): void {
    const connected = this.#connected.get(sid);
    if (connected === undefined || connected.isKept) return;
    connected.isKept = true;
    const left = { ...this.#sessionOf(connected), leftAt: this.#node.clock.wallTime() };
    if (this.#early.has(connected)) this.#early.set(connected, left);
    this.#save(connected, left);
  }

  /** Must be called when a socket is gone, also if it has never connected. */
  ended(sid: string): void {
    const connected = this.#connected.get(sid);
    this.#returning.delete(sid);
    this.#connected.delete(sid);
    if (connected === undefined) return;
    this.#changed.delete(connected);
    if (this.#early.get(connected) === undefined) this.#early.delete(connected);
    if (!connected.isKept) this.#save(connected, null);
  }

  /** Ends the old socket of a client that has come back before this server noticed its loss. Returns its session. */
  release(sid: string): StoredSession | undefined {
    const connected = this.#connected.get(sid);
    if (connected === undefined) return undefined;
    const session = this.#sessionOf(connected), { socket } = connected;
    connected.isKept = true;
    if (typeof socket._onclose === "function") socket._onclose("transport close");
    else {warnOfMissingPart(
        this.#node.logger,
        "_onclose of Socket.IO's sockets",
        "a returning client may lose its rooms",
      );}
    socket.conn.close();
    return session;
  }

  /** Resolves with null unless the client can get all that it has missed. */
  async restore(pid: string, offset: string): Promise<RestoredSession | null> {
    const given = decodeCursor(offset), isEarly = given?.position === ZERO_OFFSET, { clock } = this.#node;
    // A cluster without a store must not keep its clients waiting.
    if (isEarly && this.journal.position === undefined && !this.journal.isOpening) return null;
    if (given === undefined || !await this.journal.catchUp(isEarly ? RESTORE_EARLY_MS : RESTORE_MS)) {
      return null;
    }
    const stored = this.journal.session(pid) as StoredSession | null | undefined;
    const start = isEarly ? decodeCursor(stored?.start ?? "") : undefined;
    const cursor = isEarly ? start && withStart(given, start) : given;
    if (!stored || cursor === undefined || cursor.position < stored.since) return null;
    const { sid, leftAt } = stored;
    if (leftAt !== undefined && clock.wallTime() - leftAt > this.#durationMs) return null;
    const releasing = leftAt === undefined && !this.#connected.has(sid)
      ? this.#host.releaseElsewhere(sid)
      : [];
    const released = await Promise.race([releasing, sleep(clock, RELEASE_MS)]);
    return await Scheduler.of(clock).call("request", this, () => {
      const session = this.release(sid) ?? released?.[0] ?? stored,
        missedPackets = this.#missed(session, cursor);
      if (missedPackets === undefined) return { result: null, steps: 1 };
      this.#returning.set(sid, { session, cursor });
      const result = { sid, pid, rooms: unwrapRooms(session.rooms), data: session.data, missedPackets };
      return { result, steps: 10 * missedPackets.length + 1 };
    });
  }

  /** Returns the events for a session after `cursor`, each with its offset, and moves `cursor` behind them. */
  #missed(session: StoredSession, cursor: Cursor): unknown[][] | undefined {
    const rooms = new Set(unwrapRooms(session.rooms)),
      isOwn = ({ name }: { name: string }): boolean => rooms.has(name);
    const isFor = ({ to, server }: KeptEvent<Target>): boolean =>
      (to.rooms.length === 0 || to.rooms.some(isOwn)) && !to.except.some(isOwn) &&
      (to.flags.local !== true || server === session.server);
    return this.journal.after(cursor)?.flatMap((event) => {
      cursor.beyond.set(event.server, event.sequence);
      return isFor(event) ? [[...event.data(), encodeCursor(cursor)]] : [];
    });
  }

  /** Sends a returning client what was emitted while it passed the middleware. Returns its session. */
  #arrive(sid: string): StoredSession | undefined {
    const { session, cursor } = this.#returning.get(sid) ?? {};
    if (session === undefined || cursor === undefined) return undefined;
    this.#returning.delete(sid);
    const missed = this.#missed(session, cursor);
    // The client connects again, and is then told that it has not recovered.
    if (missed === undefined) this.#host.socket(sid)?.conn.close();
    for (const data of missed ?? []) {
      this.#host.send(data, { rooms: new Set([sid]), except: new Set(), flags: {} });
    }
    for (const [server, sequence] of cursor.beyond) {
      if (sequence <= this.journal.deliveredOf(server)) continue;
      const further = this.#further.get(server) ?? new Map<string, number>();
      this.#further.set(server, further.set(sid, sequence));
      this.#node.clock.timer(
        LATE_MS,
        () => (further.delete(sid), further.size > 0 || this.#further.delete(server)),
      ).unref?.();
    }
    return session;
  }

  #sessionOf({ socket: { id, rooms, data }, since, start }: Connected): StoredSession {
    return {
      sid: id,
      rooms: wrapRooms(rooms),
      data,
      server: this.journal.server,
      since,
      ...start && { start },
    };
  }

  #saveChanged(): void {
    for (const connected of this.#changed) {
      if (!connected.isKept) this.#save(connected, this.#sessionOf(connected));
    }
    this.#changed.clear();
  }

  /** Null ends the session. So does a session that cannot be stored, because its older copy would be wrong. */
  #save({ socket }: Connected, session: StoredSession | null): void {
    let value = encodeValue(null);
    try {
      const encoded = encodeValue(session),
        problem = `a socket's rooms and data exceed ${SESSION_BYTES_MAX} bytes`;
      if (encoded.byteLength > SESSION_BYTES_MAX) throw new FlotillaError("too-large", problem);
      value = encoded;
    } catch (thrown) {
      this.journal.warn(thrown);
    }
    this.journal.writer.add([0, socket.pid ?? "", value]);
  }
}

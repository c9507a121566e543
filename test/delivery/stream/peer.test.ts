/** Tests `StreamPeer` with a lane that is full, and with a peer that breaks the protocol. */
import { decodeCommand } from "../../../src/protocol/sdk/to_commands.ts";
import { describe, expect, test } from "bun:test";
import { encodeCredit } from "../../../src/protocol/sdk/frames.ts";
import { ClientMemory } from "../../../src/delivery/connection/client_memory.ts";
import { Outbox, OUTBOX_DEFAULTS } from "../../../src/delivery/connection/outbox.ts";
import { type Bytes, concatBytes } from "../../../src/lib/bytes.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { Checksum } from "../../../src/lib/codec/checksum.ts";
import {
  CONTROL,
  type Lane,
  type SendResult,
  type Session,
  STREAMS,
} from "../../../src/peers/link/contract.ts";
import {
  REASON_BYTES_MAX,
  STREAM_DEFAULTS,
  WINDOW_BYTES_FIRST,
} from "../../../src/delivery/stream/contract.ts";
import {
  type Credit,
  dataHead,
  decodeFromCaller,
  decodeFromOwner,
  encodeAbort,
  encodeCredits,
  encodeEnd,
  encodeOpen,
  encodeSettled,
  type Opening,
  type Settlement,
} from "../../../src/delivery/stream/frames.ts";
import { Leg, type LegHost } from "../../../src/delivery/stream/leg.ts";
import { LocalStreams } from "../../../src/delivery/stream/local_streams.ts";
import { StallWatch } from "../../../src/delivery/stream/stall_watch.ts";
import { StreamPeer } from "../../../src/delivery/stream/stream_peer.ts";
import { FakeSdk } from "../../support/fake_sdk.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { pattern } from "../../support/stream_world.ts";

const MIB = 1_048_576;
const OPENING: Opening = {
  text: false,
  delivery: undefined,
  totalBytes: null,
  stallTimeoutMs: 1_000,
  metadata: null,
  handles: [0],
};

class FakeSession implements Session {
  readonly nodeId = "peer";
  readonly incarnation = "0000000000000001";
  readonly frameBytesMax: number = Infinity;
  live = true;
  readonly cutLanes = [];
  /** How many more frames the STREAMS lane accepts before it is full. */
  room = Infinity;
  /** The maximum frame size. The lane refuses larger frames as if it were full. */
  bytesMax = Infinity;
  readonly sent: { readonly lane: Lane; readonly frame: Bytes }[] = [];

  send(lane: Lane, _port: number, rest: Bytes, head?: Bytes): SendResult {
    const frame = head === undefined ? rest : concatBytes(head, rest);
    if (!this.live) return "ended";
    if (lane === STREAMS) {
      if (this.room <= 0 || frame.byteLength > this.bytesMax) return "full";
      this.room--;
    }
    this.sent.push({ lane, frame });
    return "sent";
  }

  datagram(): boolean {
    return false;
  }

  readonly pendingBytes = (): number => 0;
  readonly totalBytes = (): number => 0;
}

class FakeHost implements LegHost {
  readonly settlements: { readonly connectionId: string; readonly outcome: string }[] = [];
  changes = 0;

  changed(): void {
    this.changes++;
  }

  settled(connectionId: string, { outcome }: { readonly outcome: string }): void {
    this.settlements.push({ connectionId, outcome });
  }
}

/** A node with some connections and one peer. The handle of a connection is its index in `outboxes`. */
class Fixture {
  readonly clock: SimClock = new SimClock();
  readonly session: FakeSession = new FakeSession();
  readonly host: FakeHost = new FakeHost();
  readonly counters = { messagesOut: 0, bytesOut: 0, queuedBytes: 0, slowConsumers: 0 };
  readonly memory: ClientMemory = new ClientMemory(Infinity, this.clock);
  readonly outboxes: Outbox[] = [];
  readonly local: LocalStreams;
  readonly peer: StreamPeer;

  constructor(options: { connectionStreamBytesMax?: number } = {}) {
    this.local = new LocalStreams(
      { outbox: (handle) => this.outboxes[handle] },
      this.clock,
      new StallWatch(this.clock),
      { ...STREAM_DEFAULTS, messageBytesMax: MIB, deliveryTimeoutMs: 1_000, ...options },
      this.memory,
    );
    this.peer = new StreamPeer(this.session, this.local);
  }

  connect<Sink extends FakeSink>(sink: Sink): Sink {
    this.outboxes.push(new Outbox(sink, this.clock, OUTBOX_DEFAULTS, this.counters, this.memory));
    return sink;
  }

  leg(id: string = "x"): Leg {
    return new Leg(this.host, this.peer, [{ connectionId: id, handle: 7 }]);
  }

  open(id?: string, metadata: unknown = null): Leg {
    const leg = this.leg(id);
    leg.open({ ...OPENING, metadata });
    return leg;
  }

  /** Returns all credits and outcomes that were sent to the peer. */
  async told(): Promise<{ credits: Credit[]; settlements: Settlement[] }> {
    await this.clock.advance(0);
    const said = this.session.sent.filter(({ lane }) => lane === CONTROL).map(({ frame }) =>
      decodeFromOwner(frame)
    );
    return {
      credits: said.flatMap((each) => each.kind === "credit" ? each.credits : []),
      settlements: said.flatMap((each) => each.kind === "settled" ? each.settlements : []),
    };
  }

  get kinds(): string[] {
    const frames = this.session.sent.filter(({ lane }) => lane === STREAMS);
    return frames.map(({ frame }) => decodeFromCaller(frame)).map(({ kind, stream }) => `${kind} ${stream}`);
  }
}

function credit(stream: number, bytes: number, chunks: number, windowBytes = 131_072): Bytes {
  return encodeCredits([{ stream, windowBytes, bytes, chunks }]);
}

function codeThrown(call: () => unknown): string {
  try {
    call();
  } catch (thrown) {
    return thrown instanceof FlotillaError ? thrown.code : String(thrown);
  }
  return "nothing";
}

function checksumOf(...payloads: Bytes[]): number {
  const checksum = new Checksum();
  for (const payload of payloads) checksum.update(payload);
  return checksum.value;
}

const dataFrame = (stream: number, payload: Uint8Array): Bytes => concatBytes(dataHead(stream), payload);

describe("streams to a peer whose lane is full", () => {
  test("stream frames wait while the lane to the peer is full, and are then sent in order", () => {
    const fixture = new Fixture();
    const { session, peer } = fixture;
    const legs = [fixture.open(), fixture.open()];
    for (const { number } of legs) peer.fromOwner(credit(number, 0, 0));
    session.room = 1;
    for (const leg of legs) {
      expect(leg.hasRoom(10)).toBe(true);
      leg.data(pattern(10));
      leg.end({ bytes: 10, chunks: 1, checksum: 5 });
    }
    expect(legs.map((leg) => leg.hasRoom(10))).toEqual([false, false]);
    for (const _ of [1, 2, 3]) {
      session.room = 1;
      peer.writable();
    }
    expect(fixture.kinds).toEqual(["open 0", "open 1", "data 0", "end 0", "data 1", "end 1"]);
    expect(peer.size).toBe(2);
  });

  test("a stream gets its number only when the lane to the peer has room for its opening frame", () => {
    const fixture = new Fixture();
    const { session, peer, host } = fixture;
    session.bytesMax = 1_000;
    const long = fixture.open("long", "m".repeat(2_000));
    const short = fixture.open("short");
    expect(fixture.kinds).toEqual(["open 0"]);
    long.abort("timeout", { code: "timeout", reason: "too late" });
    peer.fromOwner(credit(0, 0, 0));
    expect(short.answered).toBe(true);
    expect(peer.size).toBe(1);
    session.bytesMax = Infinity;
    peer.writable();
    expect(fixture.kinds).toEqual(["open 0"]);
    expect(host.settlements).toEqual([{ connectionId: "long", outcome: "timeout" }]);
  });

  test("streams end with the outcome `node-lost` when the session ends, even if their opening frames were not sent yet", () => {
    const fixture = new Fixture();
    const { session, peer, host } = fixture;
    session.room = 1;
    for (const id of ["opened", "waits", "waits too"]) fixture.open(id);
    session.live = false;
    peer.down();
    expect(host.settlements.map(({ connectionId, outcome }) => `${connectionId}: ${outcome}`)).toEqual([
      "opened: node-lost",
      "waits: node-lost",
      "waits too: node-lost",
    ]);
    expect(peer.size).toBe(0);
  });

  test("a stream that is aborted while its lane is full drops its queued data, and sends the abort frame when the lane has room", () => {
    const fixture = new Fixture();
    const { session, peer, host } = fixture;
    const leg = fixture.open();
    peer.fromOwner(credit(0, 0, 0));
    session.room = 0;
    leg.data(pattern(10));
    leg.abort("timeout", { code: "timeout", reason: "enough" });
    expect(host.settlements.length).toBe(1);
    expect(peer.size).toBe(1);
    session.room = 5;
    peer.writable();
    expect(fixture.kinds).toEqual(["open 0", "abort 0"]);
    expect(peer.size).toBe(0);
  });
});

describe("an owner that breaks the protocol", () => {
  const opened = () => {
    const fixture = new Fixture();
    const leg = fixture.open();
    fixture.peer.fromOwner(credit(0, 0, 0));
    leg.data(pattern(100));
    leg.data(pattern(100));
    fixture.peer.fromOwner(credit(0, 100, 1));
    return { ...fixture, fixture, leg };
  };

  test.each([
    ["more bytes than were sent", [201, 2]],
    ["more chunks than were sent", [200, 3]],
    ["fewer bytes than before", [99, 1]],
    ["fewer chunks than before", [100, 0]],
  ])("a credit is rejected as malformed when it confirms %s", (_, [bytes = 0, chunks = 0]) => {
    const { fixture, leg } = opened();
    expect(codeThrown(() => fixture.peer.fromOwner(credit(0, bytes, chunks)))).toBe("malformed");
    expect([leg.bytes, leg.chunks]).toEqual([100, 1]);
  });

  test.each([0, 1, 131_071])(
    "a credit is rejected as malformed when it shrinks the window to %i bytes",
    (windowBytes) => {
      const { fixture } = opened();
      expect(codeThrown(() => fixture.peer.fromOwner(credit(0, 100, 1, windowBytes)))).toBe("malformed");
    },
  );

  test("credits and outcomes for unknown streams and connections are ignored", () => {
    const { fixture } = opened();
    const { peer, host } = fixture;
    peer.fromOwner(credit(99, 5, 5));
    const settled = { outcome: "delivered", bytes: 0, chunks: 0, reason: "" } as const;
    peer.fromOwner(
      encodeSettled([{ stream: 99, target: 0, ...settled }, { stream: 0, target: 9, ...settled }]),
    );
    expect(host.settlements).toEqual([]);
    const end = { stream: 0, target: 0, ...settled, outcome: "closed" } as const;
    peer.fromOwner(encodeSettled([end, end]));
    expect(host.settlements).toEqual([{ connectionId: "x", outcome: "closed" }]);
    peer.fromOwner(credit(0, 150, 1));
    expect(peer.size).toBe(0);
  });

  test.each(["delivered", "acknowledged"] as const)(
    "the outcome %s is rejected as malformed when it arrives before the end of the stream was sent",
    (outcome) => {
      const { fixture } = opened();
      const said = encodeSettled([{ stream: 0, target: 0, outcome, bytes: 200, chunks: 2, reason: "" }]);
      expect(codeThrown(() => fixture.peer.fromOwner(said))).toBe("malformed");
      expect(fixture.host.settlements).toEqual([]);
    },
  );
});

describe("a caller that breaks the protocol", () => {
  const opened = (options: Partial<Opening> = {}) => {
    const fixture = new Fixture();
    const sink = fixture.connect(new FakeSink(fixture.clock, 0));
    fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery: "chunks", ...options }));
    return { fixture, sink, say: (frame: Bytes) => codeThrown(() => fixture.peer.fromCaller(frame)) };
  };

  test("a frame with an unexpected stream number is rejected as malformed", () => {
    const { say } = opened();
    expect(say(dataFrame(1, pattern(5)))).toBe("malformed");
    expect(say(encodeAbort(7, { code: "aborted", reason: "" }))).toBe("malformed");
    expect(say(encodeOpen(5, OPENING))).toBe("malformed");
    expect(say(encodeOpen(0, OPENING))).toBe("malformed");
    expect(say(encodeOpen(1, OPENING))).toBe("nothing");
  });

  test("a chunk that exceeds the sender's credit is rejected as malformed, unless it is the only chunk in flight", () => {
    const { say } = opened();
    expect(say(dataFrame(0, pattern(MIB)))).toBe("nothing");
    expect(say(dataFrame(0, pattern(1)))).toBe("malformed");
    const many = opened();
    let taken = 0;
    while (taken < 10_000 && many.say(dataFrame(0, pattern(1))) === "nothing") taken++;
    expect(taken).toBeGreaterThan(1_000);
    expect(taken).toBeLessThan(3_000);
  });

  test("a stream's end frame must be its last frame and must have the correct byte and chunk counts", () => {
    for (const [bytes, chunks] of [[6, 1], [5, 2], [0, 0]] as const) {
      const { say } = opened();
      say(dataFrame(0, pattern(5)));
      expect(say(encodeEnd(0, { bytes, chunks, checksum: checksumOf(pattern(5)) }))).toBe("malformed");
    }
    const { say } = opened();
    say(dataFrame(0, pattern(5)));
    const end = encodeEnd(0, { bytes: 5, chunks: 1, checksum: checksumOf(pattern(5)) });
    expect(say(end)).toBe("nothing");
    expect(say(end)).toBe("malformed");
    expect(say(dataFrame(0, pattern(5)))).toBe("malformed");
  });

  test("a wrong checksum or invalid UTF-8 text ends only the stream in which it arrived", async () => {
    for (const delivery of ["chunks", "message"] as const) {
      const { fixture, sink, say } = opened({ delivery });
      sink.bytesPerMs = Infinity;
      say(dataFrame(0, pattern(5)));
      expect(say(encodeEnd(0, { bytes: 5, chunks: 1, checksum: 1 }))).toBe("nothing");
      const { settlements } = await fixture.told();
      expect(settlements.map(({ outcome }) => outcome)).toEqual(["closed"]);
      expect(settlements[0]?.reason).toContain("checksum");
      expect(fixture.peer.size).toBe(0);
      expect(sink.received.length).toBe(delivery === "chunks" ? 1 : 0);
    }
    for (const delivery of ["chunks", "message"] as const) {
      const { fixture, say } = opened({ delivery, text: true });
      const broken = new Uint8Array([0xff, 0xfe]);
      expect(say(dataFrame(0, broken))).toBe("nothing");
      expect(say(encodeEnd(0, { bytes: 2, chunks: 1, checksum: checksumOf(broken) }))).toBe("nothing");
      const { settlements } = await fixture.told();
      expect(settlements.map(({ outcome }) => outcome)).toEqual(["closed"]);
      expect(settlements[0]?.reason).toContain("UTF-8");
      expect(fixture.peer.size).toBe(0);
      expect(fixture.local.memory.used).toBe(0);
    }
  });

  test("a node leaks nothing when a peer streams to unknown or duplicate connections and aborts each stream twice", async () => {
    const fixture = new Fixture();
    const sdk = fixture.connect(new FakeSdk(fixture.clock));
    sdk.say = (frame) => fixture.local.reported(fixture.outboxes[0] as Outbox, decodeCommand(frame));
    fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, handles: [5, 6, 7] }));
    fixture.peer.fromCaller(encodeOpen(1, { ...OPENING, handles: Array<number>(1_000).fill(0) }));
    fixture.peer.fromCaller(dataFrame(1, pattern(10)));
    for (const stream of [0, 1, 0, 1]) {
      fixture.peer.fromCaller(encodeAbort(stream, { code: "aborted", reason: "" }));
    }
    const { settlements } = await fixture.told();
    expect(settlements.length).toBe(1_003);
    expect(new Set(settlements.map(({ outcome }) => outcome as string))).toEqual(
      new Set(["not-found", "backpressure", "closed"]),
    );
    await fixture.clock.advance(10);
    const { local, peer, counters } = fixture;
    expect([peer.size, local.size, local.memory.used, local.stallWatch.size, counters.queuedBytes])
      .toEqual(
        [0, 0, 0, 0, 0],
      );
  });

  test("a caller gets the outcomes for 5,000 connections in frames below 2 MiB, even if each outcome has a long reason", async () => {
    const fixture = new Fixture();
    const handles = Array.from({ length: 5_000 }, (_, handle) => handle);
    for (const _ of handles) fixture.connect(new FakeSink(fixture.clock));
    fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery: "chunks", handles }));
    fixture.peer.fromCaller(encodeAbort(0, { code: "aborted", reason: "x".repeat(REASON_BYTES_MAX) }));
    expect((await fixture.told()).settlements.map(({ target }) => target)).toEqual(handles);
    expect(Math.max(...fixture.session.sent.map(({ frame }) => frame.byteLength))).toBeLessThan(2 * MIB);
  });

  test("a caller may set a stallTimeoutMs of 0", async () => {
    const { fixture, say } = opened({ stallTimeoutMs: 0 });
    say(dataFrame(0, pattern(5)));
    await fixture.clock.advance(10);
    expect((await fixture.told()).settlements.map(({ outcome }) => outcome)).toEqual(["timeout"]);
    fixture.outboxes[0]?.closed();
    expect([fixture.peer.size, fixture.local.size, fixture.local.stallWatch.size]).toEqual([0, 0, 0]);
  });
});

describe("a socket that fails while its first frame is sent", () => {
  test.each(["chunks", "message", "framed"] as const)(
    "a stream ends once, with the outcome `closed`, if the client's socket fails while the first frame is sent: %s",
    async (delivery) => {
      const fixture = new Fixture();
      const sdk = fixture.connect(new FakeSdk(fixture.clock));
      sdk.send = () => false;
      fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery }));
      if (delivery !== "framed") {
        fixture.peer.fromCaller(dataFrame(0, pattern(5)));
        fixture.peer.fromCaller(encodeEnd(0, { bytes: 5, chunks: 1, checksum: checksumOf(pattern(5)) }));
      }
      const { settlements } = await fixture.told();
      expect(settlements.map(({ outcome }) => outcome)).toEqual(["closed"]);
      const { local, peer, counters } = fixture;
      expect([peer.size, local.size, local.memory.used, local.stallWatch.size, counters.queuedBytes])
        .toEqual(
          [0, 0, 0, 0, 0],
        );
    },
  );
});

describe("credit", () => {
  test.each([
    ["doubles if the connection's budget has room", MIB, 2 * WINDOW_BYTES_FIRST],
    ["stays the same if the connection's budget is used up", WINDOW_BYTES_FIRST, WINDOW_BYTES_FIRST],
  ])(
    "the chunks of one turn get one credit, whose window %s",
    async (_, connectionStreamBytesMax, windowBytes) => {
      const fixture = new Fixture({ connectionStreamBytesMax });
      fixture.connect(new FakeSink(fixture.clock));
      fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery: "chunks" }));
      const before = (await fixture.told()).credits.length;
      for (let chunk = 0; chunk < 3; chunk++) {
        fixture.peer.fromCaller(dataFrame(0, pattern(30_000)));
        await Promise.resolve();
      }
      expect((await fixture.told()).credits.slice(before)).toEqual([{
        stream: 0,
        windowBytes,
        bytes: 90_000,
        chunks: 3,
      }]);
    },
  );
});

test("a finished stream leaves no listener on its connection", () => {
  const fixture = new Fixture();
  fixture.connect(new FakeSink(fixture.clock));
  const outbox = fixture.outboxes[0] as Outbox;
  const listeners = new Set<() => void>();
  outbox.whenClosed = (listener) => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  };
  fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery: "chunks" }));
  expect(listeners.size).toBeGreaterThan(0);
  fixture.peer.fromCaller(encodeEnd(0, { bytes: 0, chunks: 0, checksum: checksumOf() }));
  expect(listeners.size).toBe(0);
});

test("a node stops buffering a stream's chunks once the last non-SDK recipient has disconnected", async () => {
  const fixture = new Fixture();
  fixture.connect(new FakeSink(fixture.clock));
  fixture.connect(new FakeSdk(fixture.clock));
  const [plain, sdk] = fixture.outboxes as [Outbox, Outbox];
  fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, handles: [0, 1] }));
  plain.retire();
  await fixture.clock.advance(0);
  const reservedBytes = fixture.memory.used;
  for (let chunks = 1; chunks <= 20; chunks++) {
    fixture.peer.fromCaller(dataFrame(0, pattern(30_000)));
    fixture.local.reported(sdk, decodeCommand(encodeCredit(0, chunks * 30_000, chunks)));
    await fixture.clock.advance(0);
  }
  expect(fixture.memory.used).toBe(reservedBytes);
});

test("a short chunk for a slow client does not keep the whole received packet in memory", async () => {
  const fixture = new Fixture();
  const sink = fixture.connect(new FakeSink(fixture.clock, 1));
  fixture.peer.fromCaller(encodeOpen(0, { ...OPENING, delivery: "chunks" }));
  const frame = dataFrame(0, pattern(2));
  fixture.peer.fromCaller(concatBytes(frame, pattern(50_000)).subarray(0, frame.byteLength));
  await fixture.clock.runUntil(() => sink.received.length > 0);
  expect((sink.received[0] as Bytes).buffer.byteLength).toBe(frame.byteLength);
});

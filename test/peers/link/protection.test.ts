import { expect, test } from "bun:test";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { sleep, systemClock } from "../../../src/lib/clock.ts";
import { SEAL_BYTES } from "../../../src/peers/link/aead.ts";
import { DATA_HEADER_BYTES, type PacketPlan } from "../../../src/peers/link/packet.ts";
import { SealedProtection } from "../../../src/peers/link/protection.ts";
import { cryptoOperations, pendingCrypto } from "../../support/pending_crypto.ts";
import { until } from "../../support/until.ts";

const PING: PacketPlan = { ack: undefined, ping: true, end: undefined, datagrams: [], fragments: [] };

test("forged key phases do not make the receiver change its key", async () => {
  const [secret, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];
  const sender = new SealedProtection(secret, other, 2);
  const receiver = new SealedProtection(other, secret, 2);
  const sealed = (number: number): Bytes | Promise<Bytes> => sender.seal(7, number, PING);
  const [first, second, third] = [await sealed(1), await sealed(2), await sealed(3)];
  expect([first[1], second[1], third[1]]).toEqual([0, 0, 1]);
  const forged = first.slice();
  for (const phase of [1, 2, 3]) {
    forged[1] = phase;
    expect(await receiver.open(forged)).toBeUndefined();
  }
  for (const packet of [first, third, second]) expect(await receiver.open(packet)).toBeDefined();
});

/** Waits for the keys that are derived in advance. */
function keysDerived(): Promise<void> {
  // Checks in a new turn. Between two steps of a derivation, no operation is pending for a few microtasks.
  return until("the next keys are derived", () => sleep(systemClock, 0).then(() => pendingCrypto() === 0));
}

/** Makes WebCrypto's AES-GCM and HKDF wait until disposal, as if the thread pool were busy. */
function stallThreadPool(): AsyncDisposable {
  const { encrypt, decrypt, deriveBits } = crypto.subtle;
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  const waiting: Promise<unknown>[] = [];
  const replace = (name: string, value: unknown): void =>
    void Object.defineProperty(crypto.subtle, name, { value, configurable: true, writable: true });
  const stalled = (original: (...parameters: never[]) => Promise<unknown>) => (...parameters: never[]) => {
    const result = released.then(() => original.apply(crypto.subtle, parameters));
    waiting.push(result);
    return result;
  };
  replace("encrypt", stalled(encrypt));
  replace("decrypt", stalled(decrypt));
  replace("deriveBits", stalled(deriveBits));
  return {
    async [Symbol.asyncDispose]() {
      replace("encrypt", encrypt);
      replace("decrypt", decrypt);
      replace("deriveBits", deriveBits);
      release();
      await Promise.allSettled(waiting);
      await sleep(systemClock, 0);
    },
  };
}

test("packets are sealed, opened and authenticated while the thread pool is stalled", async () => {
  const [secret, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];
  const sender = new SealedProtection(secret, other);
  const receiver = new SealedProtection(other, secret);
  const packet = await sender.seal(7, 1, PING);
  const items = await receiver.open(packet);
  expect(items).toBeDefined();
  await keysDerived();
  {
    await using _pool = stallThreadPool();
    expect(await sender.seal(7, 1, PING)).toEqual(packet);
    expect(await receiver.open(packet)).toEqual(items);
    for (let at = 0; at < packet.length; at++) {
      expect(await receiver.open(packet.map((byte, index) => index === at ? byte ^ 1 : byte)))
        .toBeUndefined();
      if (at >= DATA_HEADER_BYTES) expect(await receiver.open(packet.slice(0, at))).toBeUndefined();
    }
  }
});

test("a packet to a peer that prefers ChaCha is authenticated, also its type and across a change of keys", async () => {
  const [secret, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];
  const sender = new SealedProtection(secret, other, 1);
  const receiver = new SealedProtection(other, secret, 1);
  for (const number of [1, 2]) {
    const packet = await sender.seal(7, number, PING, undefined, true);
    for (let at = 0; at < packet.length; at++) {
      // In the first byte, this bit turns one cipher's type into the other's.
      expect(await receiver.open(packet.map((byte, index) => index === at ? byte ^ 4 : byte)))
        .toBeUndefined();
      if (at >= DATA_HEADER_BYTES) expect(await receiver.open(packet.slice(0, at))).toBeUndefined();
    }
    expect((await receiver.open(packet))?.byteLength).toBe(1);
  }
});

test("a key is replaced while the thread pool is stalled", async () => {
  const [secret, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];
  const sender = new SealedProtection(secret, other, 1);
  const receiver = new SealedProtection(other, secret, 1);
  await sender.seal(7, 1, PING);
  await keysDerived();
  await using _pool = stallThreadPool();
  const packet = await sender.seal(7, 2, PING);
  expect(packet[1]).toBe(1);
  expect(await receiver.open(packet)).toBeDefined();
});

test("a packet that is too short for an authentication tag is refused without being decrypted", async () => {
  const secret = new Uint8Array(32).fill(1);
  const protection = new SealedProtection(secret, secret);
  const packet = await protection.seal(7, 1, PING);
  await keysDerived();
  const before = cryptoOperations();
  expect(await protection.open(packet.slice(0, DATA_HEADER_BYTES + SEAL_BYTES - 1))).toBeUndefined();
  expect(cryptoOperations()).toBe(before);
});

/**
 * How long packets may wait in the buffers of a lossless path, in ms. The limit is low, because Raft's
 * heartbeats wait there, too.
 */
const WAIT_MS_MAX = 200;
/** The lower bound of the in-flight limit, in bytes. */
const BYTES_MIN = 524_288;

/**
 * Limits how many bytes are in flight on a lossless path. The path itself buffers without limit, so on a slow
 * network, control frames and datagrams would otherwise queue behind bulk data for seconds.
 */
export class QueueLimit {
  #bytes = BYTES_MIN;
  #shortestRttMs = Infinity;

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Updates the limit. Must be called when a packet is acknowledged. `rttMs` is the packet's round-trip time.
   * `inFlightBytes` is the number of bytes that were in flight just after the packet was sent.
   */
  sample(inFlightBytes: number, rttMs: number): void {
    this.#shortestRttMs = Math.min(this.#shortestRttMs, rttMs);
    const rttMsMax = this.#shortestRttMs + WAIT_MS_MAX;
    // How many bytes the path can deliver within `rttMsMax` at the measured throughput. A coarse clock can
    // measure a round trip of 0 ms, so `|| 1` prevents a division by zero.
    const bytes = inFlightBytes * rttMsMax / (rttMs || 1);
    // Lower the limit only if the round trip exceeded `rttMsMax`. When round trips are short, low throughput
    // may just mean that there was little to send.
    this.#bytes = Math.max(rttMs > rttMsMax ? BYTES_MIN : this.#bytes, bytes);
  }
}

/** A network between a client and the servers behind one address. It can be away, far, stalled, or break after some bytes. */
import net from "node:net";

export class Line {
  port;
  isAway = false;
  /** The next connection to pass on so many bytes to the client breaks. */
  breaksAfterBytes = Infinity;
  #server;
  #pairs = new Set();
  #isStalled = false;

  /** `target()` returns the port for a new connection. */
  static async open(target, roundTripMs = 0) {
    const line = new Line();
    line.#server = net.createServer({ noDelay: true }, (near) => line.#accept(near, target, roundTripMs));
    await new Promise((resolve) => line.#server.listen(0, "127.0.0.1", resolve));
    line.port = line.#server.address().port;
    return line;
  }

  cut() {
    for (const { end } of this.#pairs) end();
  }

  stall(isStalled) {
    this.#isStalled = isStalled;
    for (const { far } of this.#pairs) isStalled ? far.pause() : far.resume();
  }

  async [Symbol.asyncDispose]() {
    this.isAway = true;
    this.cut();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(near, target, roundTripMs) {
    near.on("error", () => {});
    const port = this.isAway ? undefined : target();
    if (port === undefined) return void near.destroy();
    const far = net.connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
    const later = (work) => roundTripMs > 0 ? setTimeout(work, roundTripMs / 2) : work();
    const pair = { far, end: () => (this.#pairs.delete(pair), near.destroy(), far.destroy()) };
    let bytes = 0;
    this.#pairs.add(pair);
    near.on("data", (data) => later(() => far.write(data))).on("close", () => later(pair.end));
    far.on("close", () => later(() => near.end())).on("data", (data) => {
      const room = this.breaksAfterBytes - bytes;
      bytes += data.length;
      if (data.length <= room) return later(() => near.write(data));
      this.breaksAfterBytes = Infinity;
      near.write(data.subarray(0, Math.max(room, 0)));
      far.destroy();
    });
    if (this.#isStalled) far.pause();
  }
}

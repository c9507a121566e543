/** An `EventSource` as the HTML standard describes it, because not all runtimes have one. */

export interface PageEvent {
  readonly type: string;
  readonly data: string;
}

export class PageSource implements Disposable {
  onopen: (() => void) | undefined;
  onmessage: ((event: PageEvent) => void) | undefined;
  onerror: ((event: object) => void) | undefined;
  readonly events: PageEvent[] = [];
  lastEventId = "";
  /** The status with which it has given up. */
  finalStatus: number | undefined;
  readonly #end = new AbortController();
  #retryMs = 100;

  constructor(url: string) {
    void this.#run(url);
  }

  dataOf(type: string): string[] {
    return this.events.filter((event) => event.type === type).map(({ data }) => data);
  }

  close(): void {
    this.#end.abort();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async #run(url: string): Promise<void> {
    const { signal } = this.#end;
    while (!signal.aborted && this.finalStatus === undefined) {
      try {
        const headers = {
          accept: "text/event-stream",
          ...this.lastEventId && { "last-event-id": this.lastEventId },
        };
        const response = await fetch(url, { headers, signal });
        if (response.status === 200) await this.#read(response);
        else this.finalStatus = await response.text().then(() => response.status);
      } catch {
        // A network error leads to another attempt.
      }
      if (signal.aborted) return;
      this.onerror?.({});
      // A tenth of the time keeps the tests short.
      await new Promise((resolve) => setTimeout(resolve, this.#retryMs / 10));
    }
  }

  async #read({ body }: Response): Promise<void> {
    this.onopen?.();
    const decoder = new TextDecoder();
    let rest = "", type = "", data: string[] = [], id = "";
    for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split(/\r\n|\r|\n/);
      rest = lines.pop() ?? "";
      for (const line of lines) {
        const [, name, value = ""] = /^([^:]*):? ?(.*)$/s.exec(line) ?? [];
        if (name === "event") type = value;
        else if (name === "data") data.push(value);
        else if (name === "id") id = value;
        else if (name === "retry") this.#retryMs = Number(value);
        if (line !== "") continue;
        this.lastEventId = id;
        const event = { type: type || "message", data: data.join("\n") };
        if (data.length > 0) this.events.push(event);
        if (data.length > 0 && type === "") this.onmessage?.(event);
        [type, data] = ["", []];
      }
    }
  }
}

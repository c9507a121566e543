/**
 * The addresses that a node dials: configured ones, which it never forgets, and a limited number that it has
 * learnt from peers.
 */
import { JOIN_MS_MAX } from "../src/lib/limits.ts";
import type { ListedNode } from "../src/peers/transport.ts";
import type { NodeAddress } from "./node_list.ts";
import { type DialledAddress, type Dialling, DialLoop, sharedAddresses } from "./ws_dial_loop.ts";
import type { Hello } from "./ws_hello.ts";

/**
 * The maximum number of addresses learnt from peers. The address with the most failed connection attempts is
 * evicted first.
 */
const LEARNT_ADDRESSES_MAX = 256;
/** The pause before a new node repeats a lookup that the DNS has failed to answer. */
const LOOKUP_PAUSE_MS = 250;

export class AddressBook {
  /** The dial loop for each address, by origin (`ws://host:port`). */
  readonly #loops = new Map<string, DialLoop>();
  /** The single attempts of `#probe()`. */
  readonly #probes: DialLoop[] = [];
  /** The lookups of `#probe()` that are in progress. */
  readonly #lookups = new Set<AbortController>();
  /** Addresses that were learnt from peers but lead to this node itself. */
  readonly #own = new Set<string>();
  readonly #channelName: string;
  readonly #dialling: Dialling;

  /** `channelName` is the URL path that is dialled at each address. */
  constructor(channelName: string, dialling: Dialling) {
    this.#channelName = channelName;
    this.#dialling = dialling;
  }

  /** Starts to dial the configured addresses. `ownUrl` is the address that this node announces. */
  start(nodes: readonly NodeAddress[], ownUrl: string | undefined): void {
    for (const { url, nodeId } of nodes) {
      if (url === undefined) continue;
      // Also dials the address that this node itself announces, because other nodes may share that address.
      const knownId = url === ownUrl ? this.#ownId : nodeId;
      this.#add(url, knownId, { learnt: false, shareable: nodeId === undefined, isOnly: nodes.length === 1 });
      if (nodeId === undefined) void this.#probe(url);
    }
  }

  stop(): void {
    for (const lookup of this.#lookups) lookup.abort();
    this.#lookups.clear();
    for (const loop of this.#allLoops) loop.stop();
    this.#loops.clear();
  }

  /**
   * Records the addresses from a verified peer's hello: the peer's own address and those of other nodes.
   * `ownUrl` is the address that this node announces.
   */
  learn(hello: Hello, ownUrl: string | undefined): void {
    const ofSender = hello.url === undefined ? [] : [[hello.nodeId, hello.url] as const];
    for (const [nodeId, url] of [...ofSender, ...hello.peers]) {
      if (nodeId === this.#ownId || url === ownUrl || this.#own.has(url)) continue;
      const loop = this.#loops.get(url);
      // A peer may be wrong, even about its own address. Its hello therefore never changes which node is
      // expected at a known address.
      if (loop === undefined) this.#add(url, nodeId, { learnt: true, shareable: false });
      else loop.toldAgain();
    }
    if (hello.url !== undefined) this.#forgetFormer(hello.nodeId, hello.url);
    this.#forgetSurplus();
  }

  /** Called when `nodeId` is connected and verified. Its addresses need not be dialled any more. */
  reached(nodeId: string): void {
    for (const loop of this.#loopsTo(nodeId)) loop.rest();
  }

  /** Called when the verified connection to `nodeId` is lost. See `DialLoop.lost()`. */
  lost(nodeId: string, hasLeft: boolean): void {
    for (const loop of this.#loops.values()) loop.lost(nodeId, hasLeft);
  }

  /** Called when the address that `loop` dials has led back to this node. */
  foundSelf(loop: DialLoop): void {
    if (loop.learnt) {
      for (const [url, other] of this.#loops) if (other === loop) this.#own.add(url);
      return this.#forget(loop);
    }
    loop.found(this.#ownId, false);
    loop.rest();
  }

  /** True while any address is still on its first connection attempt. */
  get isDialling(): boolean {
    return this.#lookups.size > 0 || this.#allLoops.some(({ isTried }) => !isTried);
  }

  /**
   * Returns the address of the node `nodeId`. Looks only at configured addresses, not at those learnt from
   * peers.
   */
  urlOf(nodeId: string): string | undefined {
    for (const [url, loop] of this.#loops) if (loop.nodeId === nodeId && !loop.learnt) return url;
    return undefined;
  }

  /**
   * Pairs each configured address with the node that was found or is expected there. Omits this node. A
   * shared address, such as a load balancer's, is also paired with every node in `reachedIds`.
   */
  listed(reachedIds: readonly string[]): ListedNode[] {
    const configured = [...this.#loops].filter(([, { learnt }]) => !learnt);
    return configured.flatMap(([entry, { nodeId, shared }]) => {
      const nodeIds = shared ? [nodeId, ...reachedIds] : [nodeId];
      return nodeIds.filter((each) => each !== this.#ownId).map((each) => ({ entry, nodeId: each }));
    });
  }

  get #ownId(): string {
    return this.#dialling.context.nodeId;
  }

  get #allLoops(): DialLoop[] {
    return [...this.#loops.values(), ...this.#probes];
  }

  /**
   * If several nodes share the host name of `origin`, dials each of their IP addresses once. The name alone may lead
   * to this node, to another new node, or to one that has stopped. This node would then be ready before it has met
   * the running nodes. `failingSince` is the time of the first failed lookup, if this call is a retry.
   */
  async #probe(origin: string, failingSince?: number): Promise<void> {
    const { addressesOf, context: { clock } } = this.#dialling;
    const url = new URL(this.#channelName, origin);
    const lookup = new AbortController();
    this.#lookups.add(lookup);
    const found = await addressesOf(url.hostname, lookup.signal).catch((error) =>
      isOutage(error) ? null : []
    );
    if (lookup.signal.aborted) return;
    if (found === null) {
      const since = failingSince ?? clock.now();
      // Gives up if a peer was already connected when the lookup failed, because peers send the addresses of the
      // other nodes. If the first peer connects during the pause, retries once more: that peer may be new too.
      const wasAlone = this.#dialling.isAlone();
      const timer = clock.timer(LOOKUP_PAUSE_MS, () => {
        this.#lookups.delete(lookup);
        if (wasAlone && clock.now() < since + JOIN_MS_MAX) void this.#probe(origin, since);
      });
      return lookup.signal.addEventListener("abort", () => timer.cancel());
    }
    this.#lookups.delete(lookup);
    const probedHost = url.host;
    // It is enough to dial a single host by name, unless a DNS outage has made that attempt fail.
    for (const address of failingSince === undefined ? sharedAddresses(found) : found) {
      url.hostname = address;
      const kind = { nodeId: undefined, learnt: false, shareable: false, probedHost };
      const probe = new DialLoop({ url: url.href, ...kind }, this.#dialling);
      this.#probes.push(probe);
      probe.start();
    }
  }

  #add(
    origin: string,
    nodeId: string | undefined,
    kind: Pick<DialledAddress, "learnt" | "shareable" | "isOnly">,
  ): void {
    const url = new URL(this.#channelName, origin).href;
    const loop = new DialLoop({ url, nodeId, ...kind }, this.#dialling);
    this.#loops.set(origin, loop);
    loop.start();
  }

  #loopsTo(nodeId: string): DialLoop[] {
    return this.#allLoops.filter((loop) => loop.nodeId === nodeId);
  }

  /** Forgets all learnt addresses of `nodeId` except `url`, the one that the node now announces. */
  #forgetFormer(nodeId: string, url: string): void {
    const current = this.#loops.get(url);
    for (const loop of this.#loopsTo(nodeId)) if (loop.learnt && loop !== current) this.#forget(loop);
  }

  #forgetSurplus(): void {
    const learnt = [...this.#loops.values()].filter((loop) => loop.learnt);
    learnt.sort((a, b) => b.failures - a.failures);
    for (const loop of learnt.slice(0, Math.max(0, learnt.length - LEARNT_ADDRESSES_MAX))) this.#forget(loop);
  }

  #forget(loop: DialLoop): void {
    loop.stop();
    for (const [url, other] of this.#loops) if (other === loop) this.#loops.delete(url);
  }
}

/** Whether a lookup has failed because the DNS does not work, rather than because the name does not exist. */
function isOutage({ code }: { readonly code?: unknown }): boolean {
  return code === "EAI_AGAIN" || code === "timeout";
}

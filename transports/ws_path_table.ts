/** The open paths of a transport, by the nodeId that their peers claim. */
import type { WsPath } from "./ws_path.ts";

/** The maximum number of inbound paths with unverified peers. */
const UNPROVEN_PATHS_MAX = 128;
/**
 * The maximum number of unverified peers that may claim the nodeId of a node that is already connected and
 * verified.
 */
const UNPROVEN_RIVALS_MAX = 4;

export class PathTable {
  /** All open paths, the oldest first. */
  readonly #open = new Set<WsPath>();
  /** Accepted paths whose peers are not verified yet, the oldest first. */
  readonly #unproven = new Set<WsPath>();
  /** Maps a nodeId to the paths whose peers claim to be that node, oldest claim first. */
  readonly #claims = new Map<string, Set<WsPath>>();
  readonly #proven = new Map<string, WsPath>();

  /** Adds a new path. If there are now too many unverified paths, returns the one to close. */
  add(path: WsPath): WsPath | undefined {
    this.#open.add(path);
    if (path.outbound) return undefined;
    this.#unproven.add(path);
    return this.#unproven.size > UNPROVEN_PATHS_MAX ? first(this.#unproven) : undefined;
  }

  /**
   * Records that the peer on `path` claims to be `nodeId`. Returns a path to close if `nodeId` already has a
   * verified path and too many unverified ones.
   */
  claim(path: WsPath, nodeId: string): WsPath | undefined {
    path.nodeId = nodeId;
    let claims = this.#claims.get(nodeId);
    if (claims === undefined) this.#claims.set(nodeId, claims = new Set());
    claims.add(path);
    if (!this.#proven.has(nodeId)) return undefined;
    const rivals = [...claims].filter((claim) => this.#unproven.has(claim));
    return rivals.length > UNPROVEN_RIVALS_MAX ? rivals[0] : undefined;
  }

  /**
   * Records that the peer of `path` is verified as `nodeId`. Returns the other paths whose peers claim that
   * nodeId.
   */
  confirm(path: WsPath, nodeId: string): WsPath[] {
    if (path.nodeId !== nodeId) this.#unclaim(path);
    this.claim(path, nodeId);
    this.#unproven.delete(path);
    this.#proven.set(nodeId, path);
    return [...this.#claims.get(nodeId) ?? []].filter((claim) => claim !== path);
  }

  /** Removes a closed path. Returns whether it was the verified path to its node. */
  remove(path: WsPath): boolean {
    this.#open.delete(path);
    this.#unproven.delete(path);
    return this.#unclaim(path);
  }

  proven(nodeId: string): WsPath | undefined {
    return this.#proven.get(nodeId);
  }

  /** Returns the verified path to a node, or else the newest path whose peer claims to be that node. */
  pathTo(nodeId: string): WsPath | undefined {
    return this.#proven.get(nodeId) ?? [...this.#claims.get(nodeId) ?? []].at(-1);
  }

  /** Returns the nodeIds that connected peers have announced as their own, whether verified or not. */
  nodeIds(): string[] {
    return [...this.#claims.keys()];
  }

  provenPaths(): WsPath[] {
    return [...this.#proven.values()];
  }

  /** Maps each verified peer to the nodes that it has named as its own peers. */
  neighbours(): Map<string, string[]> {
    return new Map(
      Array.from(
        this.#proven,
        ([peerId, { hello }]) => [peerId, hello?.peers.map(([nodeId]) => nodeId) ?? []],
      ),
    );
  }

  openPaths(): WsPath[] {
    return [...this.#open];
  }

  #unclaim(path: WsPath): boolean {
    const { nodeId } = path;
    if (nodeId === undefined) return false;
    const claims = this.#claims.get(nodeId);
    claims?.delete(path);
    if (claims?.size === 0) this.#claims.delete(nodeId);
    return this.#proven.get(nodeId) === path && this.#proven.delete(nodeId);
  }
}

function first<Item>(items: Iterable<Item>): Item | undefined {
  for (const item of items) return item;
  return undefined;
}

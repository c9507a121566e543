export const LOAD = { documents: 30, nodes: 3, editsPerSecond: 360 } as const;
export const PATH = "/collab";

/** `extension` is Hocuspocus's own server with `@hocuspocus/extension-redis`. The others are Flotilla with each store. */
export const CONTENDERS = ["extension", "engine", "disks"] as const;
export type Contender = typeof CONTENDERS[number];

export interface NodeOrder {
  readonly contender: Contender;
  readonly port: number;
  /** Those of all nodes. */
  readonly ports: readonly number[];
  readonly redisUrl: string | undefined;
  readonly dataDir: string;
}

/** What the pages have measured. Each edit has one delay for each other page of its document. */
export interface Typed {
  readonly editsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

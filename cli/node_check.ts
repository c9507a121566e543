/** Checks the settings of a node by the library's own rules, without opening a port or the data folder. */
import type { ClusterOptions } from "../src/node/options.ts";
import { createCluster } from "../src/create.ts";
import { checkEngine } from "../src/store/options.ts";
import { centrifuge } from "../src/addons/centrifuge/mod.ts";
import { jwt } from "../src/addons/jwt/mod.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import { silentLogger } from "../src/lib/logger.ts";
import { text } from "../src/lib/option_rules.ts";
import { readCertificate } from "../src/lib/net/tls_node.ts";
import { nodeRoutes } from "../src/server/routes.ts";
import { checkServeOptions } from "../src/server/serve.ts";
import { callsOf, startWebhook } from "./node_backend.ts";
import type { Config, ConfigKey } from "./node_config.ts";
import type { NodeSettings } from "./node_flags.ts";
import { type FileOptions, type NodeOptions, optionsOf } from "./node_options.ts";
import { checkOutbox } from "./node_outbox.ts";

/**
 * Throws `invalid-option`, with the line and the key if the file is the cause. The library's errors have no path, so
 * the key is found by leaving out one after the other.
 */
export function checkSettings(
  settings: NodeSettings,
  { options, keys }: Config = { options: {}, keys: [] },
): void {
  const problem = problemOf(optionsOf(settings, options));
  if (problem === undefined) return;
  const isNamed = ({ path, children }: ConfigKey): boolean =>
    problem.includes(path.at(-1) ?? "") || children.some(isNamed);
  const suspectsAmong = (keys: readonly ConfigKey[]): ConfigKey[] => {
    const rests = keys.map(({ path }) => problemOf(optionsOf(settings, without(options, path))));
    const mending = keys.filter((_, at) => rests[at] === undefined);
    const changing = keys.filter((_, at) => rests[at] !== problem);
    return [mending.filter(isNamed), mending, changing.filter(isNamed)].find(({ length }) => length > 0) ??
      [];
  };
  const narrowed = (key: ConfigKey): ConfigKey => {
    const [only, second] = suspectsAmong(key.children);
    return only === undefined || second !== undefined ? key : narrowed(only);
  };
  const [key] = suspectsAmong(keys);
  throw new FlotillaError(
    "invalid-option",
    key === undefined ? problem : `${narrowed(key).place}: ${problem}`,
  );
}

function problemOf(options: NodeOptions): string | undefined {
  const { dataDir, nodeTls } = options.cluster;
  try {
    if (text(options.cluster.engine)) checkEngine(options.cluster);
    const cluster = createCluster({
      nodeId: "unstarted",
      logger: silentLogger,
      ...options.cluster,
      // The folder must stay untouched, but counts as a store.
      ...text(dataDir) && { dataDir: undefined, allowInMemory: true },
    } as ClusterOptions);
    checkServeOptions(cluster, options.serve);
    const { path, tls } = options.serve;
    nodeRoutes(cluster, path);
    for (const files of [tls, nodeTls]) if (files !== undefined) readCertificate(files);
    if (options.jwt !== undefined) jwt({ ...options.jwt, logger: silentLogger });
    if (options.centrifuge !== undefined) centrifuge(options.centrifuge);
    if (options.outbox !== undefined) checkOutbox(options.outbox);
    callsOf(options);
    startWebhook(cluster, options);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof FlotillaError) return thrown.message;
    throw thrown;
  }
}

function without(options: object, [first = "", ...rest]: readonly string[]): FileOptions {
  const { [first]: inner = {}, ...others } = options as Record<string, object>;
  return rest.length === 0 ? others : { ...options, [first]: without(inner, rest) };
}

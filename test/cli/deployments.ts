/** Reads the files in examples/deploy as their platforms do. */
import { parseEnv } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { textOf } from "../support/source.ts";

/** The value of everything that the operator must fill in. */
export const SECRET = "0123456789abcdef0123456789abcdef";

export interface Machine {
  /** The host name, and other names that lead to the machine. */
  readonly names: readonly string[];
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The folder that outlives the process, and the place of flotilla.jsonc. */
  readonly volume: string;
  readonly config: string;
}

const read = (name: string): string => textOf(`examples/deploy/${name}`);
export const lineOf = (file: string, start: string): string =>
  read(file).split("\n").find((line) => line.startsWith(start))?.slice(start.length) ?? "";
const pairsOf = (line: string) => parseEnv(line.replaceAll(" ", "\n"));
const image = { args: JSON.parse(lineOf("Dockerfile", "CMD ")), env: pairsOf(lineOf("Dockerfile", "ENV ")) };

export const DEPLOYMENTS: Readonly<Record<string, () => Machine[]>> = {
  Dockerfile: () => [{
    names: ["container"],
    args: image.args,
    env: {
      ...image.env,
      FLOTILLA_API_TOKEN: SECRET,
      FLOTILLA_JWT_SECRET: SECRET,
      FLOTILLA_CONFIG: "/flotilla.jsonc",
    },
    volume: lineOf("Dockerfile", "VOLUME "),
    config: "/flotilla.jsonc",
  }],

  "compose.yaml"() {
    const text = read("compose.yaml").replace(
      /\$\{\w+:([-?])(.*?)\}/g,
      (_, kind, rest) => `"${kind === "?" ? SECRET : rest}"`,
    );
    return Object.entries(parse(text, { merge: true }).services).map((
      [name, { environment, volumes, configs }],
    ) => ({
      names: [`container-${name}`, name],
      args: image.args,
      env: { ...image.env, ...environment },
      volume: volumes[0].split(":")[1],
      config: configs[0].target,
    }));
  },

  "kubernetes.yaml"() {
    const text = read("kubernetes.yaml");
    const { metadata, spec } = parseAllDocuments(text).map((each) => each.toJS()).find(({ kind }) =>
      kind === "StatefulSet"
    );
    const [container] = spec.template.spec.containers;
    const mountOf = (wanted: string): string =>
      container.volumeMounts.find(({ name }) => name === wanted).mountPath;
    return Array.from({ length: spec.replicas }, (_, at) => {
      const pod = `${metadata.name}-${at}`, env = { ...image.env };
      for (const [, name] of text.matchAll(/--from-literal (\w+)/g)) env[name] = SECRET;
      for (const { name, value = pod } of container.env) {
        env[name] = value.replace(/\$\((\w+)\)/g, (_, other) => env[other]);
      }
      return {
        names: [pod, `${pod}.${spec.serviceName}`, spec.serviceName],
        args: image.args,
        env,
        volume: mountOf(spec.volumeClaimTemplates[0].metadata.name),
        config: `${mountOf(spec.template.spec.volumes[0].name)}/flotilla.jsonc`,
      };
    });
  },

  "flotilla.service": () =>
    ["a", "b", "c"].map((host) => ({
      names: [host, `${host}.internal`],
      args: lineOf("flotilla.service", "ExecStart=/usr/bin/env flotilla ").split(" "),
      env: {
        ...pairsOf(
          lineOf("flotilla.service", "Environment=").replaceAll("%H", host).replaceAll("%S", "/var/lib"),
        ),
        ...parseEnv(
          read("flotilla.env").replace(/=$/gm, `=${SECRET}`).replace("URL=ws://a.", `URL=ws://${host}.`),
        ),
      },
      volume: `/var/lib/${lineOf("flotilla.service", "StateDirectory=")}`,
      config: "/etc/flotilla.jsonc",
    })),

  "systemd, with the address of only one node and of the balancer": () =>
    DEPLOYMENTS["flotilla.service"]().map((machine) => ({
      ...machine,
      env: { ...machine.env, FLOTILLA_NODE_URL: "", FLOTILLA_NODES: "ws://a.internal:8080" },
    })),
};

export interface Replicas extends Pick<Machine, "args" | "env" | "config"> {
  readonly count: number;
  readonly redisArgs: readonly string[];
  /** Whether a deploy starts a new replica before it stops an old one. */
  readonly startsFirst: boolean;
  /** The path by which the balancer chooses replicas. Without one, it takes all that listen. */
  readonly readiness?: string;
}

export const ENGINE_DEPLOYMENTS: Readonly<Record<string, () => Replicas>> = {
  "compose.engine.yaml"() {
    const text = read("compose.engine.yaml").replace(
      /\$\{\w+:([-?])(.*?)\}/g,
      (_, kind, rest) => kind === "?" ? SECRET : rest,
    );
    const { flotilla: { deploy, environment, configs }, redis } = parse(text).services;
    return {
      count: deploy.replicas,
      args: image.args,
      env: { ...image.env, ...environment },
      config: configs[0].target,
      redisArgs: redis.command.split(" "),
      startsFirst: false,
    };
  },

  "kubernetes.engine.yaml"() {
    const text = read("kubernetes.engine.yaml"), env = { ...image.env };
    const { spec } = parseAllDocuments(text).map((each) => each.toJS()).find(({ kind }) =>
      kind === "Deployment"
    );
    const [container] = spec.template.spec.containers;
    for (const [, name, scheme] of text.matchAll(/--from-literal (\w+)=(redis)?/g)) {
      env[name] = scheme ? "redis://redis:6379" : SECRET;
    }
    for (const { name, value } of container.env) env[name] = value;
    return {
      count: spec.replicas,
      args: image.args,
      env,
      config: `${container.volumeMounts[0].mountPath}/flotilla.jsonc`,
      redisArgs: ["--appendonly", "yes"],
      startsFirst: spec.strategy.rollingUpdate.maxUnavailable === 0,
      readiness: container.readinessProbe.httpGet.path,
    };
  },
};

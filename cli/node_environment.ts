/** Finds the variables of a node among those that Docker, Kubernetes, systemd or an `.env` file has passed. */
import { FlotillaError, shown } from "../src/lib/errors.ts";
import { readTextFile } from "./files.ts";
import { VARIABLE_NAMES } from "./node_flags.ts";
import { cleanValue, type Warn } from "./node_values.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** The variables of the other commands, and of Flotilla's test runner. */
const OF_OTHERS = /^FLOTILLA_(URL|FULL|REPORT|SEED|(TEST|WITHOUT)_\w+)$/;
/** Kubernetes sets these for each service, such as `FLOTILLA_PORT=tcp://10.0.0.1:8080` for one named "flotilla". */
const SERVICE_LINK = /^\w+_(SERVICE_(HOST|PORT)\w*=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp):\/\/)/;

/**
 * Returns the values by name. `NAME_FILE` names a file with the value of `NAME`, as for the secrets of Docker.
 * Rejects with `invalid-option` if that file is empty or cannot be read.
 */
export async function readEnvironment(env: Environment, warn: Warn): Promise<Map<string, string>> {
  const values = new Map<string, string>();
  for (const [written, value = ""] of Object.entries(env)) {
    // Trimming also removes the byte order mark before the first name of a file.
    const name = written.trim().replace(/^export\s+/, ""), ofFile = name.replace(/_FILE$/, "");
    if (!/^(FLOTILLA_|PORT$)/i.test(name) || OF_OTHERS.test(name) || SERVICE_LINK.test(`${name}=${value}`)) {
      continue;
    }
    if (name === "PORT" || VARIABLE_NAMES.includes(name)) {
      if (value !== "" || !values.has(name)) values.set(name, env[name] || value);
    } else if (VARIABLE_NAMES.includes(ofFile) && ofFile !== "FLOTILLA_CONFIG") {
      const path = cleanValue(name, value, false, warn).trim();
      if (path === "") values.set(ofFile, values.get(ofFile) ?? "");
      else if (env[ofFile]) warn(`ignored ${name}, because ${ofFile} is set`);
      else values.set(ofFile, valueIn(path, name));
    } else {warn(
        `ignored the unknown variable ${shown(name)}; did you mean ${await nearestTo(name.toUpperCase())}?`,
      );}
  }
  return values;
}

/** An empty value would count as unset, and a node without its JWT secret lets everybody in. */
function valueIn(path: string, name: string): string {
  const value = readTextFile(path, name).replace(/[\r\n]+$/, "");
  if (value.trim() !== "") return value;
  throw new FlotillaError(
    "invalid-option",
    `the file ${shown(path)} of ${name} is empty: write the value into it`,
  );
}

async function nearestTo(name: string): Promise<string> {
  const { closest } = await import("fastest-levenshtein");
  // FLOTILLA_NODE_ID means FLOTILLA_ID, although FLOTILLA_NODES differs in fewer letters.
  const words = name.split("_");
  const contained = VARIABLE_NAMES.filter((known) => known.split("_").every((word) => words.includes(word)));
  const nearest = closest(name, VARIABLE_NAMES);
  const isTypo = nearest.split("_").length === words.length && nearest.endsWith(`_${words.at(-1)}`);
  return isTypo || contained.length === 0 ? nearest : closest(name, contained);
}

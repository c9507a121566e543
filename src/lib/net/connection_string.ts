/** Parses the URL of a broker as people type and save it. Errors never show the URL, which may contain a password. */
import { FlotillaError } from "../errors.ts";

/** The scheme with `//`, the login with `@`, the hosts, and the rest. */
const PARTS = /^([a-z][a-z\d+.-]*:\/\/)([^/?#]*@)?([^/?#]*)(.*)$/is;
/** An `@` after a login and a host is valid in the name of a virtual host, and in the value of a parameter. */
const HARMLESS_AT = /^(\/[^?#@]*(@[^/?#@:]*)?)?(\?[^#@]*=[^#]*)?$/;

/**
 * Returns one URL for each host in `text`, which may list several: `redis://:password@a:6379,b:6379/0`. Ignores
 * whitespace and quotes around the text, which files of environment variables often leave there.
 *
 * @param option The name of the option, for errors.
 * @param forms Describes the valid URLs, for errors.
 * @throws FlotillaError `invalid-option`
 */
export function parseConnectionString(text: string, option: string, forms: string): readonly [URL, ...URL[]] {
  const clean = text.trim().replace(/^(["'`])(.*)\1$/s, "$2").trim();
  if (/^["'`]/.test(clean)) throw invalidUrl(option, "begins with a quote that is never closed: remove it");
  const [, scheme, login = "", hosts = "", rest = ""] = PARTS.exec(clean) ?? [];
  if (scheme === undefined) throw invalidUrl(option, `must be ${forms}`);
  const mayHaveAt = login !== "" || /^[^@]*\?[^@]*=/.test(rest);
  if (rest.includes("@") && !(mayHaveAt && HARMLESS_AT.test(rest))) {
    throw invalidUrl(
      option,
      "has a /, ? or # before its last @: write %2F, %3F and %23 in a user or password, and %40 after the host",
    );
  }
  const urls = hosts.replace(/,\s*$/, "").split(",").map((host) => {
    const url = URL.parse(`${scheme}${login}${host.trim()}${rest}`);
    if (url === null || url.hostname === "") {
      throw invalidUrl(option, `has an invalid host or port: it must be ${forms}`);
    }
    for (const part of [url.username, url.password]) decodedPart(part, option);
    return url;
  });
  return urls as [URL, ...URL[]];
}

/** Decodes a part of the URL in `option`. Throws `invalid-option` if its percent encoding is invalid. */
export function decodedPart(part: string, option: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw invalidUrl(option, "has a % that encodes nothing: write %25 for a %");
  }
}

export function invalidUrl(option: string, why: string): FlotillaError {
  return new FlotillaError("invalid-option", `${option} ${why}`);
}

/** Decodes request bodies, which may be in another encoding than UTF-8. */
import { FlotillaError, shown } from "../../lib/errors.ts";

/** The encodings in which even ASCII text has other bytes than in UTF-8. */
const WIDE = /^(utf-?(16|32)|ucs-?[24]|unicode(fffe|feff)?$)/i;

function charsetOf(contentType: string | undefined): string | undefined {
  return /;\s*charset\s*=\s*"?([^";\s]+)/i.exec(contentType ?? "")?.[1];
}

/**
 * Returns the text of a body, without its byte order mark. The mark or the charset of `contentType` names the
 * encoding. Valid UTF-8 is read as UTF-8 even under a label such as ISO-8859-1, because some HTTP clients add that
 * label by default.
 *
 * @throws FlotillaError `malformed`
 */
export function decodeBody(body: Uint8Array, contentType: string | undefined, what = "the body"): string {
  const mark = (body[0] ?? 0) << 8 | (body[1] ?? 0);
  const charset = mark === 0xfffe
    ? "utf-16le"
    : mark === 0xfeff
    ? "utf-16be"
    : charsetOf(contentType) ?? "utf-8";
  let cause: unknown;
  for (const each of new Set(WIDE.test(charset) ? [charset] : ["utf-8", charset])) {
    try {
      return new TextDecoder(each as "utf-8", { fatal: true }).decode(body);
    } catch (thrown) {
      cause = thrown;
    }
  }
  const problem = cause instanceof RangeError
    ? `has the unknown charset ${shown(charset)}: send UTF-8`
    : `is not valid ${shown(charset)}: send UTF-8, or name the real charset in the header content-type`;
  throw new FlotillaError("malformed", `${what} ${problem}`, { cause });
}

/** Throws `malformed` if clients would misread a text stream, whose bytes they get unchanged. */
export function checkStreamCharset(contentType: string): void {
  const charset = charsetOf(contentType) ?? "";
  if (!WIDE.test(charset)) return;
  const remedy = "convert it to UTF-8, or send it as application/octet-stream";
  throw new FlotillaError("malformed", `a text stream cannot have the charset ${shown(charset)}: ${remedy}`);
}

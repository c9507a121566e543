/** Unusual and invalid names, which tests use as ids, endpoints and close reasons. */

/** Unusual but valid connectionIds: 1 to 256 bytes of well-formed UTF-8 without control characters. */
export const ODD_NAMES: readonly string[] = [
  " ",
  "../../etc/passwd",
  "/",
  "a/b//c",
  "%",
  "%2e%2e%2f",
  "%00",
  "?id=b&id=c#d",
  "a+b c",
  "\\\"'`${x}",
  "__proto__",
  "constructor",
  "toString",
  "null",
  "0",
  "-1e309",
  // The same letter, composed and decomposed. These are different names, since ids are not normalized.
  "\u00e9",
  "e\u0301",
  // Letters that look the same: Latin, Cyrillic, fullwidth.
  "a",
  "\u0430",
  "\uff41",
  // Letters whose case mapping is ambiguous or changes their length.
  "\u0130\u0131\u00df\u1e9e",
  "\u01c5",
  // Right-to-left text, and characters that change the text direction.
  "\u05d0\u0628",
  "\u202eabc\u202c",
  "\u2067abc\u2069",
  // Invisible characters.
  "\ufeff",
  "\u200b",
  "\u200d",
  "\u2060",
  "\u00ad",
  "\u3000",
  "\u2028\u2029",
  // Characters beyond 16 bits: a family emoji, a flag, and a flag made of tag characters.
  "\u{1f468}\u200d\u{1f469}\u200d\u{1f467}\u200d\u{1f466}",
  "\u{1f1e9}\u{1f1ea}",
  "\u{1f3f4}\u{e0067}\u{e0062}\u{e007f}",
  // One letter with very many combining marks.
  `z${"\u0300\u0489\u0321".repeat(40)}`,
  // The replacement character, noncharacters and private-use characters.
  "\ufffd",
  "\ufffe\uffff",
  "\u{10ffff}",
  "\ue000",
  "\ufdd0",
  // Names of exactly 256 bytes, with characters of one, two, three and four bytes.
  "x".repeat(256),
  "\u00df".repeat(128),
  `${"\u20ac".repeat(85)}x`,
  "\u{1f600}".repeat(64),
];

/** Invalid connectionIds: empty, `.` and `..`, too long, with lone surrogates or with control characters. */
export const BAD_NAMES: readonly string[] = [
  "",
  ".",
  "..",
  "a\0b",
  "a\nb",
  "a\r\nx-injected: 1",
  "\u001b[2J",
  "\u007f",
  "\u0085",
  "\u009f",
  "\ud800",
  "\udfff",
  "\udc00\ud800",
  "x".repeat(257),
  "\u00df".repeat(129),
  "\u{1f600}".repeat(65),
];

/** Two names of ten megabytes: one of letters, and one of control characters that JSON does not escape. */
export const HUGE_NAMES: readonly string[] = ["x".repeat(10_000_000), "\u0085\u009f".repeat(2_500_000)];

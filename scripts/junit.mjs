/** Parses the JUnit XML that `bun test` writes. This is not a general JUnit parser. */

const entities = { lt: "<", gt: ">", quot: '"', apos: "'", amp: "&" };
const unescape = (text) =>
  text.replace(/&(#x?[0-9a-f]+|\w+);/gi, (whole, name) => {
    if (name.startsWith("#x")) return String.fromCodePoint(parseInt(name.slice(2), 16));
    if (name.startsWith("#")) return String.fromCodePoint(Number(name.slice(1)));
    return entities[name] ?? whole;
  });

const UNNAMED = " > (unnamed)";

function attributesOf(text) {
  const found = {};
  for (const [, name, value] of text.matchAll(/([\w-]+)="([^"]*)"/g)) found[name] = unescape(value);
  return found;
}

/**
 * Returns the tests of a report: `[{ name, outcome: "passed" | "failed" | "skipped", ms, error? }]`. `name`
 * joins the names of the suites and the test: `outer > inner > test`.
 */
export function readJunit(xml) {
  const tests = [];
  const path = [];
  let open;
  const tags = /<(\/?)(\w+)((?:\s+[\w-]+="[^"]*")*)\s*(\/?)>([^<]*)/g;
  for (const [, closing, tag, inner, self, content] of xml.matchAll(tags)) {
    const attributes = attributesOf(inner);
    if (tag === "testsuite" && closing) path.pop();
    // Bun wraps each file's tests in an extra suite. `path.slice(1)` below omits that suite from test names.
    else if (tag === "testsuite" && !self) path.push(attributes.name);
    else if (tag === "testcase" && !closing) {
      const name = [...path.slice(1), attributes.name].join(" > ");
      open = { name, outcome: "passed", ms: Number(attributes.time) * 1000 };
      tests.push(open);
    } else if (tag === "failure" && !closing && open) {
      open.outcome = "failed";
      open.error = unescape(content).trim() || attributes.message;
    } else if (tag === "skipped" && open) open.outcome = "skipped";
  }
  // Drops the hooks of skipped suites, which Bun lists as skipped tests without a name.
  return tests.filter(({ name, outcome }) => outcome !== "skipped" || !name.endsWith(UNNAMED));
}

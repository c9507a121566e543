/**
 * The type of all that `cluster.warnings` and `/healthz` say. Only `asWarning()` makes one, so that
 * test/house/warnings.test.ts finds each in the source, and demands a row for it in docs/troubleshooting.md.
 */
export type Warning = string & { readonly isWarning: true };

/**
 * Marks a text as a warning. Pass a literal, or a constant that is one. Users search for its first clause, up to a
 * colon, a semicolon or a comma, so begin with fixed words.
 */
export function asWarning(text: string): Warning {
  return text as Warning;
}

/**
 * Takes a warning back from a public interface, which has plain text because applications may implement it. Flotilla's
 * own implementations return a `Warning` there.
 */
export function relayedWarning(text: string | undefined): Warning | undefined {
  return text as Warning | undefined;
}

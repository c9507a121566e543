/** Whether `hostname` always means this machine. IPv6 addresses may be in brackets. */
export function isLoopback(hostname: string): boolean {
  const name = withoutBrackets(hostname.toLowerCase()).replace(/\.$/, "");
  return name === "localhost" || name.endsWith(".localhost") || name === "::1" ||
    /^(::ffff:)?127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(name);
}

/** Removes the brackets around an IPv6 address in a URL: `[::1]` becomes `::1`. */
export function withoutBrackets(hostname: string): string {
  return hostname.replace(/^\[(.*)\]$/, "$1");
}

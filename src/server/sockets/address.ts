/**
 * Returns the address for connecting to a local server that listens on `hostname`. A wildcard address becomes
 * the loopback address.
 */
export function localAddress(hostname: string): string {
  return hostname === "0.0.0.0" ? "127.0.0.1" : hostname === "::" ? "::1" : hostname;
}

/**
 * Joins a host and a port as URLs do: with brackets around an IPv6 address. If the port is 0, returns `host`
 * unchanged.
 */
export function hostAndPort(host: string, port: number): string {
  if (port === 0) return host;
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

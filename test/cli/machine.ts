/**
 * Node preloads this file to act as one machine of a deployment, on loopback. MACHINE is its host name, and HOSTS has the
 * addresses of all names as JSON. No other name resolves.
 */
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { isIP, Server } from "node:net";
import os from "node:os";
import process from "node:process";

const name = process.env.MACHINE, hosts: Record<string, string[]> = JSON.parse(process.env.HOSTS);
const { listen } = Server.prototype, [own] = hosts[name];

Server.prototype.listen = function (first, ...rest) {
  const options = typeof first === "object" ? first : { port: first };
  return listen.call(this, { ...options, host: own }, ...rest.filter((each) => typeof each === "function"));
};
os.hostname = () => name;
dns.promises.lookup = async (host, options) => {
  const found = (isIP(host) ? [host] : hosts[host])?.map((address) => ({ address, family: 4 }));
  if (found === undefined) {
    throw Object.assign(new Error(`getaddrinfo ENOTFOUND ${host}`), { code: "ENOTFOUND" });
  }
  return options?.all ? found : found[0];
};
dns.lookup = (host, options, done = options) =>
  void dns.promises.lookup(host, options).then(
    (found) => done(null, found.address ?? found, found.family),
    done,
  );
dns.promises.Resolver.prototype.resolve4 = async (host) => hosts[host] ?? [];
syncBuiltinESMExports();

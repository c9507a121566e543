type Permission =
  | { readonly name: "read" | "write" | "net" | "env" | "sys" | "run" | "ffi" }
  | { readonly name: "net"; readonly host: string }
  | { readonly name: "env"; readonly variable: string }
  | { readonly name: "sys"; readonly kind: "systemMemoryInfo" };

interface RuntimeGlobals {
  readonly Deno?: {
    readonly version?: { readonly deno?: string };
    readonly permissions?: { querySync(permission: Permission): { readonly state: string } };
  };
  readonly Bun?: { readonly version?: string };
  readonly process?: { readonly versions?: { readonly node?: string } };
  readonly navigator?: { readonly userAgent?: string };
}

/**
 * Whether this runtime is Deno, Bun or Node. Other runtimes, such as browsers and Cloudflare Workers, cannot
 * run servers and have no access to TCP, DNS and files.
 */
export function isServerRuntime(): boolean {
  const { Deno: deno, Bun: bun, process: node, navigator } = globalThis as RuntimeGlobals;
  if (deno !== undefined || bun !== undefined) return true;
  // Cloudflare Workers in their Node compatibility mode also report a version of Node.
  return node?.versions?.node !== undefined && navigator?.userAgent !== "Cloudflare-Workers";
}

/**
 * Whether this process has one of Deno's permissions. Always true on other runtimes. Check this before optional work:
 * without the permission, Deno would pause the whole process to ask the user.
 */
export function isPermitted(permission: Permission): boolean {
  const status = (globalThis as RuntimeGlobals).Deno?.permissions?.querySync(permission);
  return status === undefined || status.state === "granted";
}

/**
 * If Bun or Deno is too old, returns its version and the minimum version. The npm package checks Node's version
 * when it is imported: see `scripts/prelude.js`.
 */
export function outdatedRuntime(
  { Deno: deno, Bun: bun }: RuntimeGlobals = globalThis as RuntimeGlobals,
): { readonly found: string; readonly needed: string } | undefined {
  const [name, version, oldest] = bun === undefined
    ? ["Deno", deno?.version?.deno, "2.9.5"]
    : ["Bun", bun.version, "1.4.5"];
  if (!version || version.localeCompare(oldest, "en", { numeric: true }) >= 0) return undefined;
  return { found: `${name} ${version}`, needed: `${name} ${oldest}` };
}

/** What the examples use of install.mjs. */
export const runtimes: Readonly<Record<"bun" | "deno" | "node", { readonly command: string }>>;

/** Signing in and out, for all tabs of the browser. */

/** Tells the other tabs, and this one, that somebody has signed in or out. */
export const accountChanges = new BroadcastChannel("account");
const announcer = new BroadcastChannel("account");

export class SignedOut extends Error {}

async function post(path: string): Promise<Response> {
  const response = await fetch(path, { method: "POST", signal: AbortSignal.timeout(10_000) }).catch(() =>
    null
  );
  if (response?.ok) return response;
  if (response?.status === 401) throw new SignedOut("Nobody is signed in.");
  throw new Error(response?.status === 400 ? await response.text() : "The server cannot be reached.");
}

export async function signIn(name: string): Promise<void> {
  await post(`/sign-in?${new URLSearchParams({ name })}`);
  announcer.postMessage(null);
}

export async function signOut(): Promise<void> {
  await post("/sign-out");
  announcer.postMessage(null);
}

/** Throws if there is no token, or if it is not for `onlyFor`. The hooks then try again by themselves. */
export async function freshToken(onlyFor?: string): Promise<string> {
  const { user, token } = await (await post("/token")).json();
  if (typeof token !== "string") throw new Error("The server has sent no token.");
  if (onlyFor !== undefined && user !== onlyFor) throw new Error("Somebody else has signed in.");
  return token;
}

/** Sign-ins for tests. */

/** An `authenticate` that takes the user from the first of these parameters of the URL. Without one, it is anonymous. */
export const userIn = (...names: string[]) => ({ url }: Request) => {
  const userId = names.map((name) => new URL(url).searchParams.get(name)).find(Boolean);
  return userId === undefined ? {} : { userId };
};

export const EVERYBODY = { authenticate: () => ({}) };

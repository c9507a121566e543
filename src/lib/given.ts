type Given<Options> = { [Name in keyof Options]?: Exclude<Options[Name], undefined> };

/**
 * Returns a copy of `options` without the undefined properties, which would overwrite the defaults in a
 * spread.
 */
export function given<Options extends object>(options: Options): Given<Options> {
  const entries = Object.entries(options).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries) as Given<Options>;
}

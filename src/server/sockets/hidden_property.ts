/** Returns the value that a runtime stores under an undocumented symbol, or undefined if there is no such symbol. */
export function hiddenProperty(object: object, description: string): unknown {
  const key = Object.getOwnPropertySymbols(object).find((symbol) => symbol.description === description);
  return key && Reflect.get(object, key);
}

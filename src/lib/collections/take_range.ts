/**
 * Removes the items numbered from `first` to `first + count - 1` and returns them. Iterates over the range or
 * over the items, whichever is smaller.
 */
export function takeRange<Item>(items: Map<number, Item>, first: number, count: number): Item[] {
  const taken: Item[] = [];
  const take = (number: number): void => {
    const item = items.get(number);
    if (item !== undefined) taken.push(item);
    items.delete(number);
  };
  if (count <= items.size) { for (let number = first; number < first + count; number++) take(number); }
  else for (const number of items.keys()) if (number >= first && number < first + count) take(number);
  return taken;
}

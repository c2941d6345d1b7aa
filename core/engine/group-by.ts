/** Groups the items by key, in the order in which the keys first occur. */
export function groupBy<Item>(items: readonly Item[], getKey: (item: Item) => unknown): [Item, ...Item[]][] {
  const groups = new Map<unknown, [Item, ...Item[]]>();
  for (const item of items) {
    const group = groups.get(getKey(item));
    if (group) group.push(item);
    else groups.set(getKey(item), [item]);
  }
  return [...groups.values()];
}

/** Keeps the first item of each key. */
export function uniqueBy<Item>(items: readonly Item[], getKey: (item: Item) => unknown): Item[] {
  return groupBy(items, getKey).map(([first]) => first);
}

/** Lists the groups of `Map.groupBy`, in the order in which their keys first occur. The type says that none is empty. */
export function groupBy<Item>(items: readonly Item[], getKey: (item: Item) => unknown): [Item, ...Item[]][] {
  return [...Map.groupBy(items, (item) => getKey(item)).values()] as [Item, ...Item[]][];
}

/** Keeps the first item of each key. */
export function uniqueBy<Item>(items: readonly Item[], getKey: (item: Item) => unknown): Item[] {
  return groupBy(items, getKey).map(([first]) => first);
}

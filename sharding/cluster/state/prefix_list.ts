/**
 * Immutable lists that are sorted by prefix and have each prefix once, and the differences between them.
 *
 * @module
 */
import { partitionPoint } from "../../../storage/env/mod.ts";

interface Prefixed {
  readonly prefix: string;
}

/** The items that were added or replaced, and the prefixes of those that were removed. */
export interface ListChanges<Item> {
  readonly set: readonly Item[];
  readonly removed: readonly string[];
}

/** Returns the position of the first item that is not before a prefix. */
export function positionOf(list: readonly Prefixed[], prefix: string): number {
  return partitionPoint(list, (item) => item.prefix < prefix);
}

/** Returns the item with exactly this prefix. */
export function itemOf<Item extends Prefixed>(
  list: readonly Item[],
  prefix: string,
): Item | undefined {
  const item: Item | undefined = list[positionOf(list, prefix)];
  return item?.prefix === prefix ? item : undefined;
}

/** Yields the items whose prefix begins with `prefix`, from `start` on. */
export function* itemsWithin<Item extends Prefixed>(
  list: readonly Item[],
  prefix: string,
  start: string = prefix,
): Generator<Item, undefined> {
  let at = positionOf(list, start > prefix ? start : prefix);
  for (; at < list.length && list[at].prefix.startsWith(prefix); at++) yield list[at];
}

/** Compares two lists. `isSame` is asked about different objects with the same prefix. */
export function changesBetween<Item extends Prefixed>(
  before: readonly Item[],
  after: readonly Item[],
  isSame: (left: Item, right: Item) => boolean = () => false,
): ListChanges<Item> {
  const set: Item[] = [];
  const removed: string[] = [];
  let at = 0;
  for (const item of after) {
    if (before[at] === item) {
      at++;
      continue;
    }
    while (at < before.length && before[at].prefix < item.prefix) removed.push(before[at++].prefix);
    const old = before[at]?.prefix === item.prefix ? before[at++] : undefined;
    if (old !== item && (old === undefined || !isSame(old, item))) set.push(item);
  }
  while (at < before.length) removed.push(before[at++].prefix);
  return { set, removed };
}

/** Returns a list with changes applied; the same list if there are none. */
export function withChanges<Item extends Prefixed>(
  list: readonly Item[],
  { set, removed }: ListChanges<Item>,
): readonly Item[] {
  const changes = new Map<string, Item | undefined>(removed.map((prefix) => [prefix, undefined]));
  for (const item of set) changes.set(item.prefix, item);
  if (changes.size === 0) return list;
  const result: Item[] = [];
  let at = 0;
  for (const prefix of [...changes.keys()].sort()) {
    for (const end = positionOf(list, prefix); at < end; at++) result.push(list[at]);
    if (list[at]?.prefix === prefix) at++;
    const item = changes.get(prefix);
    if (item !== undefined) result.push(item);
  }
  return result.concat(list.slice(at));
}

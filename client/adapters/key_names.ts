/**
 * What the adapters for Keyv and unstorage share: reads that need no values.
 *
 * @module
 */
import type { Client } from "../types.ts";

/** Returns the version of a key without downloading its value, or undefined if it is absent. */
export async function versionOf(db: Client, key: string): Promise<string | undefined> {
  // A key sorts before all others that start with it.
  const [first] = await db.list({ prefix: key }, { keysOnly: true, limit: 1 }).toArray();
  return first?.key === key ? first.version : undefined;
}

/** Calls `run` for each item, at most `countMax` at a time, and returns the results in order. */
export async function mapInBatches<Item, Result>(
  items: Iterable<Item> | AsyncIterable<Item>,
  countMax: number,
  run: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const batch: Item[] = [];
  const flush = async () => results.push(...await Promise.all(batch.splice(0).map(run)));
  for await (const item of items) if (batch.push(item) === countMax) await flush();
  await flush();
  return results;
}

/**
 * Runs asynchronous calls with bounded concurrency, such as requests to an object store.
 *
 * @module
 */

/**
 * Calls `run` for each item, at most `countMax` at once. After a failure it starts no more calls, waits for those in
 * progress, and rejects with the first error.
 */
export async function inParallel<Item>(
  items: Iterable<Item>,
  countMax: number,
  run: (item: Item) => Promise<void>,
): Promise<void> {
  const waiting = Iterator.from(items);
  const failures: unknown[] = [];
  const work = async () => {
    for (let next = waiting.next(); !next.done; next = waiting.next()) {
      if (failures.length > 0) return;
      await run(next.value).catch((error) => void failures.push(error));
    }
  };
  await Promise.all(Array.from({ length: countMax }, work));
  if (failures.length > 0) throw failures[0];
}

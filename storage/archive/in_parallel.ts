/**
 * Several slow calls at once, but not all.
 *
 * @module
 */

/**
 * Runs a call for each item, at most `countMax` at once. After a failure it begins no more, waits for those
 * that run, and rejects with the first failure.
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

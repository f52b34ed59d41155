/**
 * Chains steps that seldom wait. Each promise costs a frequent call several percent of its throughput.
 *
 * @module
 */

/** A result, or a promise of it if it has to wait. */
export type MaybePromise<Value> = Value | Promise<Value>;

/** Calls `next` with a value: at once, unless it is a promise. */
export function andThen<Value, Result>(
  value: MaybePromise<Value>,
  next: (value: Value) => MaybePromise<Result>,
): MaybePromise<Result> {
  return value instanceof Promise ? value.then(next) : next(value);
}

/** Maps items one after another, and waits only for the results that are promises. */
export function mapInOrder<Item, Result>(
  items: readonly Item[],
  map: (item: Item) => MaybePromise<Result>,
): MaybePromise<Result[]> {
  const results: Result[] = [];
  for (const item of items) {
    const result = map(item);
    if (result instanceof Promise) return mapRest(items, map, results, result);
    results.push(result);
  }
  return results;
}

async function mapRest<Item, Result>(
  items: readonly Item[],
  map: (item: Item) => MaybePromise<Result>,
  results: Result[],
  pending: Promise<Result>,
): Promise<Result[]> {
  results.push(await pending);
  while (results.length < items.length) results.push(await map(items[results.length]));
  return results;
}

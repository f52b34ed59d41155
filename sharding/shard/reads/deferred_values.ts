/**
 * The rule by which a page over many shards holds only the values that it returns.
 *
 * Each shard gets a share of the page's size, but must report at least its first position. If the values there exceed
 * its share, it _defers_ them: it returns the position alone. The positions are merged, and only then are the deferred
 * values of the page read. Release 0.6.0 ignores the request to defer, and returns the values.
 *
 * @module
 */

/** Smaller values are not worth another call. */
const deferredBytesMin = 16_384;

/** A request to one of several shards. On the wire. */
export interface DeferringRequest {
  readonly sizeBytesMax: number;
  readonly mayDefer?: boolean;
}

/** Tells whether a shard defers the values of one position. */
export function defers({ mayDefer, sizeBytesMax }: DeferringRequest, sizeBytes: number): boolean {
  return mayDefer === true && sizeBytes > Math.max(sizeBytesMax, deferredBytesMin);
}

/** Returns the first items that fit a size, at least one, and reads their deferred values one after the other. */
export async function completedWithin<Item extends { readonly isDeferred?: true }>(
  items: readonly Item[],
  { sizeBytesMax, sizeOf, read }: {
    readonly sizeBytesMax: number;
    sizeOf(item: Item): number;
    read(item: Item): Promise<Item>;
  },
): Promise<Item[]> {
  const completed: Item[] = [];
  let sizeBytes = 0;
  for (const item of items) {
    if (sizeBytes > sizeBytesMax) break;
    const whole = item.isDeferred ? await read(item) : item;
    sizeBytes += sizeOf(whole);
    completed.push(whole);
  }
  return completed;
}

/**
 * Figures of several shards as those of one.
 *
 * @module
 */

/** Numbers that are not added up: the largest one counts for all shards. */
const largestNames: ReadonlySet<string> = new Set([
  "term",
  "level",
  "version",
  "watermark",
  "lastVersion",
  "longestMs",
  "memberCount",
  "followerLagCountMax",
  // All trees share the block cache.
  "blockCacheBytes",
  "blockCacheHitCount",
  "blockCacheMissCount",
]);

/**
 * Adds up figures of the same form, field by field and place by place. A statement is true if it is true of any
 * shard. Of texts the first one is kept.
 *
 * @param all At least one. A single one is returned as it is.
 */
export function sumOf<Figures>(all: readonly Figures[]): Figures {
  return all.length === 1 ? all[0] : summed("", all) as Figures;
}

function summed(name: string, values: readonly unknown[]): unknown {
  const known = values.filter((value) => value !== undefined);
  const [first] = known;
  if (typeof first === "boolean") return known.includes(true);
  if (typeof first === "number") {
    const numbers = known as number[];
    return largestNames.has(name)
      ? Math.max(...numbers)
      : numbers.reduce((sum, value) => sum + value, 0);
  }
  if (Array.isArray(first)) {
    const lists = known as unknown[][];
    return first.map((_, place) => summed(name, lists.map((list) => list[place])));
  }
  if (typeof first !== "object" || first === null) return first;
  const objects = known as Record<string, unknown>[];
  return Object.fromEntries(
    Object.keys(first).map((key) => [key, summed(key, objects.map((object) => object[key]))]),
  );
}

/** The progress of work on several trees, one after the other, in bytes of all of them. */
export class SharedProgress {
  readonly #doneBytes: number[];
  readonly #totalBytes: number[];

  /** @param sizesBytes The expected work on each tree. */
  constructor(sizesBytes: readonly number[]) {
    this.#doneBytes = sizesBytes.map(() => 0);
    this.#totalBytes = [...sizesBytes];
  }

  /** Takes the progress of one tree. @returns That of all. */
  at(
    place: number,
    [doneBytes, totalBytes]: readonly [number, number],
  ): { readonly doneBytes: number; readonly totalBytes: number } {
    this.#doneBytes[place] = doneBytes;
    this.#totalBytes[place] = totalBytes;
    return { doneBytes: sumOf(this.#doneBytes), totalBytes: sumOf(this.#totalBytes) };
  }
}

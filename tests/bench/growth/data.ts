/**
 * Seeded data, and the loops that the benchmark's programs share.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import type { Json } from "../../conformance/caller.ts";

export interface Document {
  /** Unique, and unrelated to the order of the keys. */
  readonly n: number;
  /** One of three values, so it has many ties. */
  readonly state: string;
  /** Skewed: a few owners have many documents, and most have few. */
  readonly owner: string;
  readonly amount: number;
  readonly note: string;
}

/** The end of a key, and its value. */
export type Item<Value = Document> = readonly [id: string, value: Value];

/** Returns documents with distinct IDs, in random order. */
export function documentsOf(random: Random, count: number): Item[] {
  return shuffled(random, times(count, (n) => n)).map((n, index) => [
    `${textOf(random, 3 + random.below(8))}-${index}`,
    {
      n,
      state: ["done", "done", "open", "failed"][random.below(4)],
      owner: `u${Math.floor(random.fraction() ** 3 * count / 5)}`,
      amount: random.below(1_000),
      note: textOf(random, random.below(60)),
    },
  ]);
}

/** Returns random lowercase letters. */
export function textOf(random: Random, length: number): string {
  return decoder.decode(random.bytes(length).map((byte) => 97 + byte % 26));
}

export function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const result = [...items];
  for (let end = result.length; end > 1; end--) {
    const other = random.below(end);
    [result[end - 1], result[other]] = [result[other], result[end - 1]];
  }
  return result;
}

export function times<T>(count: number, itemOf: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => itemOf(index));
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

export function chunks<T>(items: readonly T[], size: number): T[][] {
  return times(Math.ceil(items.length / size), (at) => items.slice(at * size, (at + 1) * size));
}

/** Maps the items, 16 at a time. */
export async function each<T, Result>(
  items: readonly T[],
  work: (item: T, index: number) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = new Array(items.length);
  let next = 0;
  await Promise.all(times(16, async () => {
    for (let at = next++; at < items.length; at = next++) results[at] = await work(items[at], at);
  }));
  return results;
}

/** Maps the items, one at a time. */
export async function inTurn<T, Result>(
  items: readonly T[],
  work: (item: T) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const item of items) results.push(await work(item));
  return results;
}

/** Maps the first items of a stream, and ends it. */
export async function first<T, Result>(
  stream: AsyncIterable<T>,
  count: number,
  resultOf: (item: T) => Result,
): Promise<Result[]> {
  const results: Result[] = [];
  for await (const item of stream) if (results.push(resultOf(item)) === count) break;
  return results;
}

/** Returns the full keys, in the order of a list. */
export function sortedKeys(prefix: string, items: readonly Item<unknown>[]): string[] {
  return items.map(([id]) => prefix + id).sort();
}

export function keyOf({ key }: { readonly key?: string }): string | undefined {
  return key;
}

export function linesOf(text: string): string[] {
  return text.split("\n").filter((line) => line !== "");
}

/** Returns one column of a table that the CLI has printed. */
export function columnOf(table: string, title: string): string[] {
  const [head = [], ...rows] = linesOf(table).filter((line) => line.startsWith("│"))
    .map((line) => line.split("│").map((cell) => cell.trim()));
  return rows.map((row) => row[head.indexOf(title)]);
}

export function jsonLinesOf(text: string): Json[] {
  return linesOf(text).map((line) => JSON.parse(line));
}

const decoder = new TextDecoder();

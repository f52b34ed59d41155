/**
 * The kinds of stored data that make a request expensive. All three protocols see the same keys.
 *
 * @module
 */

import { textKey } from "../server/api/kv_connect/kv_client.ts";

/** Keys of one shape under one prefix. Every value has the field `n`. */
export interface Dataset {
  /** Also the name of its Deno KV database. */
  readonly name: string;
  readonly prefix: string;
  readonly keyCount: number;
  /** Its keys are in all shards instead of one. */
  readonly isSpread: boolean;
  /** The fields of each index. The one on `u` is unique. */
  readonly indexes: readonly string[];
  /** Positions beyond the last key start again at the first. */
  keyAt(position: number): string;
  /** Returns JSON text. */
  valueAt(position: number): string;
}

export const shardCount = 64;

/** Returns the datasets, with a part of their keys. */
export function datasetsOf(fraction: number): Dataset[] {
  const text = `"pad":"${"x".repeat(1_000_000)}"`;
  const objects = `"items":${JSON.stringify(Array(125_000).fill({ a: 1 }))}`;
  const fields = (count: number): string[] => Array.from({ length: count }, (_, at) => `f${at}`);
  const members = (names: readonly string[], at: number): string =>
    names.map((name, offset) => `"${name}":${(at + offset) % 97}`).join();
  const dataset = (
    name: string,
    { count, tag = "", indexes, content }: {
      count: number;
      /** A hash tag puts all keys into one shard. */
      tag?: string;
      indexes: readonly string[];
      content(at: number): string;
    },
  ): Dataset => {
    const keyCount = Math.ceil(count * fraction);
    const prefix = `db/${name}/`;
    return {
      name,
      prefix,
      keyCount,
      isSpread: tag === "",
      indexes,
      keyAt: (position) => prefix + textKey(tag + String(position % keyCount).padStart(5, "0")),
      valueAt(position): string {
        const at = position % keyCount;
        return `{${content(at)},"u":${at},"s":${at * 7 % 101},"n":${at % 3}}`;
      },
    };
  };
  return [
    dataset("indexed", {
      count: 10_000,
      indexes: ["n", ...fields(23)],
      content: (at) => members(fields(23), at),
    }),
    dataset("crowded", {
      count: 1_000,
      tag: "{c}",
      indexes: ["n", "u", "tags", ...fields(29)],
      content: (at) => `${members(fields(29), at)},"tags":[${[...Array(16).keys()]}]`,
    }),
    dataset("large", { count: 2 * shardCount, indexes: ["n"], content: () => text }),
    // Parsing multiplies the size of these values.
    dataset("nested", { count: 16, tag: "{t}", indexes: ["n", "u"], content: () => objects }),
  ];
}

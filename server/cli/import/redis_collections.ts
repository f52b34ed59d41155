/**
 * Reads Redis hashes, lists, sets and sorted sets as JSON.
 *
 * Fields and members are sorted, so that `--verify` sees the same bytes whatever order Redis uses.
 *
 * @module
 */
import { Buffer, isUtf8 } from "node:buffer";
import type { RedisConnection } from "./redis_connection.ts";

/** An element, or a field and its value, or a member and its score. */
type Item = readonly Buffer[];

const pageCount = 500;

/** Reads in pages, so that Redis never blocks. Returns undefined as soon as the size is exceeded. */
export async function readCollection(
  redis: RedisConnection,
  { key, type, sizeBytesMax }: { key: Buffer; type: string; sizeBytesMax: number },
): Promise<{ json: string; isEmpty: boolean; hasBinary: boolean } | undefined> {
  // A scan may return a member more than once.
  const found = new Map<string | number, Item>();
  const width = type === "hash" || type === "zset" ? 2 : 1;
  let sizeBytes = 0;
  for await (const page of pagesOf(redis, key, type)) {
    for (let index = 0; index < page.length; index += width) {
      const id = type === "list" ? found.size : page[index].toString("latin1");
      if (found.has(id)) continue;
      const item = page.slice(index, index + width);
      found.set(id, item);
      for (const bytes of item) sizeBytes += bytes.length + '"",'.length;
    }
    if (sizeBytes > sizeBytesMax) return undefined;
  }
  const items = [...found.values()];
  if (type !== "list") items.sort(([left], [right]) => Buffer.compare(left, right));
  // The sort is stable, which gives the order of ZRANGE.
  if (type === "zset") items.sort(([, left], [, right]) => scoreOf(left) - scoreOf(right) || 0);
  const json = jsonOf(items, type);
  if (Buffer.byteLength(json) > sizeBytesMax) return undefined;
  return {
    json,
    isEmpty: items.length === 0,
    hasBinary: !items.flat().every((bytes) => isUtf8(bytes)),
  };
}

async function* pagesOf(
  redis: RedisConnection,
  key: Buffer,
  type: string,
): AsyncGenerator<Buffer[]> {
  if (type === "list") {
    for (let start = 0;; start += pageCount) {
      const page = await redis.command<Buffer[]>(
        "LRANGE",
        key,
        `${start}`,
        `${start + pageCount - 1}`,
      );
      yield page;
      if (page.length < pageCount) return;
    }
  }
  const name = type === "hash" ? "HSCAN" : type === "zset" ? "ZSCAN" : "SSCAN";
  let cursor = "0";
  do {
    const [next, page] = await redis.command<[Buffer, Buffer[]]>(
      name,
      key,
      cursor,
      "COUNT",
      `${pageCount}`,
    );
    yield page;
    cursor = String(next);
  } while (cursor !== "0");
}

function scoreOf(bytes: Buffer): number {
  return Number(bytes.toString().replace("inf", "Infinity"));
}

function jsonOf(items: readonly Item[], type: string): string {
  const rows = items.map((item) =>
    item.map((bytes) => isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString("base64") })
  );
  if (type === "zset") {
    return JSON.stringify(rows.map(([member], index) => {
      const score = scoreOf(items[index][1]);
      return { member, score: Number.isFinite(score) ? score : String(score) };
    }));
  }
  if (type !== "hash") return JSON.stringify(rows.flat());
  // A binary field name cannot be the name of a property.
  return JSON.stringify(
    rows.every(([name]) => typeof name === "string") ? Object.fromEntries(rows) : rows,
  );
}

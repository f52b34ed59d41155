/**
 * Sort positions: the sort values and the key of an entry as a JSON array, after which a sorted list continues.
 *
 * ```
 * [48.2, "Wien", null, "city/AT/Wien"]    null is a missing value
 * {"base64": "…"}                         a key or segment that is not UTF-8
 * {"startBase64": "…", "crc32": 7}        a string that is too long for a URL
 * ```
 *
 * Unlike a cursor, a position names no version, so it never expires. It grants nothing.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import {
  bytesOfText,
  type FieldValue,
  folded,
  numberOfText,
  type Query,
  type QueryOptions,
  type Rank,
} from "../../../node/mod.ts";
import { unreadable } from "../../../formats/fields.ts";
import { keyText } from "../../../formats/keys.ts";
import { keySizeBytesMax } from "../../../formats/limits.ts";
import { readsOf } from "../../../requests/access/cut.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";

/** The start of a long string, and the checksum of all of it. */
interface CutText {
  readonly start: string;
  readonly checksum: number;
}

/** A position as a client has sent it. */
export interface SortPosition {
  readonly key: string;
  readonly values: readonly (FieldValue | CutText)[];
}

const textSizeBytesMax = 256;

/** Returns the position of an entry. */
export function positionText(order: Query["order"], { key, values }: Rank): string {
  const parts = values.map((value, place) => {
    if (typeof value !== "string") return String(value);
    // A segment is no longer than a key.
    return value.length <= textSizeBytesMax || typeof order[place].field === "number"
      ? bytesJson(value)
      : JSON.stringify({
        startBase64: btoa(value.slice(0, textSizeBytesMax)),
        crc32: checksumOf(value),
      });
  });
  return `[${[...parts, bytesJson(key)]}]`;
}

/** Reads the parameter `after`. @param bytes One character a byte. @throws {RequestError} `invalid_request`. */
export function parsePosition(bytes: string, order: Query["order"]): SortPosition {
  if (order.length === 0) {
    throw unreadable({ parameter: "after" }, "it requires order; in key order, use start or end");
  }
  const values = itemsOf(keyText(bytes) ?? "").map(partOf);
  const key = values.pop();
  const isKey = typeof key === "string" && key.length <= keySizeBytesMax;
  if (isKey && values.length === order.length && values.every((one) => one !== undefined)) {
    return { key, values };
  }
  throw unreadable(
    { parameter: "after" },
    "it must be the after of a page with the same order, or a JSON array with a value for each " +
      'sort field and then the key, such as [48.2,"city/AT/Wien"]',
  );
}

/**
 * Returns the rank of a position. A string that was cut is read from the position's key. If that has changed, the
 * rank precedes all strings with the same start, so that a list may repeat entries but skips none.
 */
export async function rankAt(
  exchange: Exchange,
  { key, values }: SortPosition,
  { query: { order }, ...options }: Pick<QueryOptions, "query" | "at" | "freshness" | "snapshot">,
): Promise<Rank> {
  const stored = values.some(isCut)
    ? await readsOf(exchange).query(
      { start: key, end: `${key}\0` },
      {
        query: { where: [], order },
        at: options.at,
        snapshot: options.snapshot,
        freshness: options.freshness,
        deadlineMs: exchange.deadlineMs,
        index: "",
        limit: 1,
        keysOnly: true,
        sizeBytesMax: exchange.resources.pageSizeBytesMax,
        examinedCountMax: Infinity,
      },
    )
    : undefined;
  const whole = values.map((value, place) => {
    if (!isCut(value)) return order[place].isFolded ? folded(value) : value;
    const text = stored?.lastRank?.values[place];
    const isSame = typeof text === "string" && text.startsWith(value.start) &&
      checksumOf(text) === value.checksum;
    if (isSame) return text;
    // UTF-8 has no such byte.
    return order[place].isFalling ? `${value.start}\xff` : value.start;
  });
  return { key, values: whole };
}

function isCut(value: FieldValue | CutText): value is CutText {
  return typeof value === "object" && value !== null;
}

function checksumOf(bytes: string): number {
  return crc32(Buffer.from(bytes, "latin1"));
}

function bytesJson(bytes: string): string {
  return JSON.stringify(keyText(bytes) ?? { base64: btoa(bytes) });
}

/** Returns the items of a JSON array, with numbers as conditions read them; none for any other text. */
function itemsOf(json: string): unknown[] {
  try {
    const items = JSON.parse(
      json,
      (_, item, context?: { source?: string }) =>
        typeof item === "number" ? numberOfText(context?.source ?? `${item}`) : item,
    );
    return Array.isArray(items) ? items : [];
  } catch {
    return [];
  }
}

function partOf(item: unknown): FieldValue | CutText | undefined {
  if (typeof item === "string") return bytesOfText(item);
  if (typeof item !== "object" || item === null) return item as FieldValue;
  const { base64, startBase64, crc32: checksum } = item as Record<string, unknown>;
  try {
    if (typeof base64 === "string") return atob(base64);
    return typeof startBase64 === "string" && typeof checksum === "number"
      ? { start: atob(startBase64), checksum }
      : undefined;
  } catch {
    return undefined;
  }
}

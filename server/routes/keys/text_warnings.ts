/**
 * Warns when a JSON object is written as text or bytes under an index, which then neither finds nor constrains it.
 *
 * Other writes pay for a look at their first byte. A suspect write reads the catalog, at a bounded rate, and never
 * fails because of it.
 *
 * @module
 */
import {
  type Catalog,
  type DeclaredIndex,
  documentForm,
  isInvalidJson,
  type NewValue,
  parseIndexFields,
  prefixRange,
  traitsOf,
  userKeyOf,
} from "../../node/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt } from "../../wire/warnings.ts";
import { CatalogCache } from "./catalog_cache.ts";

/** A mutation, or an operation of a batch. */
interface Write {
  readonly op: string;
  readonly key?: string;
  readonly value?: unknown;
}

type SetWrite = Write & { readonly key: string; readonly value: NewValue };

/** Larger values are judged by their first byte. */
const parsedSizeBytesMax = 65_536;
const parsedCountMax = 16;
const [brace, quote, space, byteOrderMark] = [0x7b, 0x22, 0x20, 0xef];

const indexCache = new CatalogCache(valueIndexesOf, { readCountMax: 20, periodMs: 1_000 });

/** Returns true if a value starts like a JSON object, but queries will not read it as one. */
export function mayBeJsonAsText({ bytes, contentType }: NewValue): boolean {
  let at = bytes[0] === byteOrderMark ? 3 : 0;
  while (at < 64 && bytes[at] <= space) at++;
  const isInString = bytes[at] === quote && bytes[at + 1] === brace;
  if (bytes[at] !== brace && !isInString) return false;
  const form = documentForm(contentType);
  return isInString ? form === "json" : form === "text" || form === "bytes";
}

/** Warns of the first such `set`. Returns undefined at once if none is suspect. */
export function warnOfJsonAsText(
  exchange: Exchange,
  writes: readonly Write[],
): Promise<void> | undefined {
  return writes.some(isSuspect) ? warn(exchange, writes.filter(isSuspect)) : undefined;
}

function isSuspect(write: Write): write is SetWrite {
  return traitsOf(write)?.writes === "value" &&
    mayBeJsonAsText(write.value as NewValue);
}

async function warn(exchange: Exchange, writes: readonly SetWrite[]): Promise<void> {
  const { rights } = exchange.caller;
  // As in query plans, a token learns only of indexes whose keys it can read.
  const indexes = (await indexCache.read(exchange) ?? [])
    .filter(({ prefix }) => rights.covers("read", prefixRange(prefix)));
  let parsedCount = 0;
  for (const { key, value } of writes) {
    const covering = indexes.filter(({ prefix }) => key.startsWith(prefix));
    if (covering.length === 0) continue;
    if (++parsedCount > parsedCountMax) return;
    if (!holdsJson(value)) continue;
    const { fields, isUnique } = covering.find((one) => one.isUnique) ?? covering[0];
    const [stored, advice] = documentForm(value.contentType) === "json"
      ? ["a JSON string", "send the object itself"]
      : [excerpt(value.contentType), "send it as application/json (ankylo put -t json)"];
    return exchange.warn(
      "json_as_text",
      `the value of ${
        excerpt(keyText(key) ?? key)
      } looks like a JSON object but is ${stored}, so queries and the ` +
        `${isUnique ? "unique " : ""}index on ${
          excerpt(keyText(fields) ?? fields)
        } ignore it; ${advice}`,
    );
  }
}

function holdsJson({ bytes, contentType }: NewValue): boolean {
  if (bytes.length > parsedSizeBytesMax) return true;
  if (isInvalidJson(bytes, "json")) return false;
  if (documentForm(contentType) !== "json") return true;
  const inner: string = JSON.parse(new TextDecoder().decode(bytes));
  return !isInvalidJson(new TextEncoder().encode(inner), "json");
}

/** Returns the indexes on fields of values, with their prefixes as user keys. */
function valueIndexesOf({ indexes }: Catalog): readonly DeclaredIndex[] {
  return indexes
    .filter(({ fields }) => parseIndexFields(fields).some((field) => typeof field !== "number"))
    .map((index) => ({ ...index, prefix: userKeyOf(index.prefix) }));
}

/**
 * Warns of an `add` to a field of a linked key.
 *
 * Unlike an `add` to a key, it replicates as the resulting document. Concurrent increments are not summed: one
 * counts, and the others are listed as conflicts.
 *
 * @module
 */
import type { Exchange } from "../../middleware/exchange.ts";
import { isLinked, linksOf, policyOf, traitsOf } from "../../node/mod.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt, type Write } from "../../wire/warnings.ts";
import { CatalogCache } from "./catalog_cache.ts";

const linkCache = new CatalogCache(
  (catalog) => linksOf(catalog),
  { readCountMax: 1, periodMs: 10_000 },
);

/** Warns of the first such `add`. Returns undefined at once if no field is added to. */
export function warnOfLinkedIncrements(
  exchange: Exchange,
  writes: readonly Write[],
): Promise<void> | undefined {
  return writes.some(isIncrement) ? warn(exchange, writes) : undefined;
}

function isIncrement(write: Write): write is Required<Write> {
  return traitsOf(write)?.link.isUnsummedIncrement === true;
}

async function warn(exchange: Exchange, writes: readonly Write[]): Promise<void> {
  const links = await linkCache.read(exchange);
  const found = links && writes.filter(isIncrement)
    .find(({ key }) => isLinked(links, key) && policyOf(links, key)?.kind !== "home");
  if (found === undefined) return;
  exchange.warn(
    "linked_field_add",
    `${excerpt(keyText(found.key) ?? found.key)} is linked, and concurrent additions to a field ` +
      "in other clusters conflict instead of being summed; give the prefix a home, or keep the " +
      "counter in its own key",
  );
}

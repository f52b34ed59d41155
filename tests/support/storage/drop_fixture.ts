/**
 * Drops and entries of an index, for an engine of a test.
 *
 * @module
 */
import { type Drop, emptyCatalog } from "../../../storage/model/catalog.ts";
import type { Engine } from "../../../storage/engine.ts";
import { type Horizons, indexPrefix } from "../../../storage/model/key_space.ts";
import { applyEntry } from "./engine_fixture.ts";

/** Returns a whole index over a prefix of tree keys. */
export function indexOver(prefix: string, version = 1) {
  const state = { isUnique: false, arrayFields: 0, wholeVersion: version, position: "" };
  return { version, prefix, fields: "a", ...state };
}

/** Returns the entry of a tree key in an index. */
export function entryOf(treeKey: string, value = "v", indexVersion = 1): string {
  return `${indexPrefix(indexVersion)}${value}\0${treeKey.slice(1)}`;
}

/** Returns drops in the order of a catalog. */
export function inOrder(drops: readonly Drop[]): Drop[] {
  return drops.toSorted((left, right) =>
    left.prefix === right.prefix
      ? left.version - right.version
      : left.prefix < right.prefix
      ? -1
      : 1
  );
}

/** Returns the catalog that an engine has after its next entry, if that drops a prefix. */
export function withDrop({ applied }: Engine, prefix: string): Pick<Horizons, "catalog"> {
  const { catalog = emptyCatalog } = applied.horizons;
  const drops = inOrder([...catalog.drops, { prefix, version: applied.lastVersion + 1 }]);
  return { catalog: { ...catalog, drops } };
}

/** Applies an entry that drops a prefix. @returns Its version. */
export function drop(engine: Engine, prefix: string): number {
  return applyEntry(engine, [], 0, withDrop(engine, prefix));
}

/** Returns tree keys under a prefix, in order. */
export function keysUnder(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => prefix + String(at).padStart(5, "0"));
}

/** Gives keys a value, in one entry. @returns Its version. */
export function fill(engine: Engine, keys: readonly string[], value = "old".repeat(10)): number {
  return applyEntry(engine, keys.map((key) => ({ key, value })));
}

/** Returns the keys of all entries that a tree has, hidden or not. */
export function storedKeys(engine: Engine): string[] {
  const entries = [...engine.entries({ after: 0, through: Infinity })];
  return entries.flatMap((entry) => entry?.key ?? []);
}

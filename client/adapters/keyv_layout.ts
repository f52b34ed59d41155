/**
 * Where the entries of a Keyv namespace are stored. These names are a stored format.
 *
 * | Key                          | Holds                                                           |
 * | ---------------------------- | --------------------------------------------------------------- |
 * | `PREFIX KEY`                 | An entry without a namespace                                    |
 * | `PREFIX NAMESPACE::KEY`      | An entry of Keyv 6                                              |
 * | `PREFIX NAMESPACE:KEY`       | An entry of Keyv 5                                              |
 * | `PREFIX NAMESPACE:(own):KEY` | An entry of Keyv 5 with `useKeyPrefix: false`                   |
 * | `PREFIX NAMESPACE:(bare):KEY`| A marker, which 0.6.0 wrote when it put such an entry at `KEY`  |
 *
 * A marker and its entry were written in one commit. The entry therefore belongs to the namespace whose marker has its
 * version, and no other namespace may read or delete it.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import type { Client, Duration } from "../types.ts";
import { mapInBatches, versionOf } from "./key_names.ts";

/** The entries of one namespace, by the keys that Keyv passes to its store. */
export interface KeyvEntries {
  get(key: string): Promise<unknown>;
  has(key: string): Promise<boolean>;
  set(key: string, value: unknown, ttl: Duration | undefined): Promise<unknown>;
  delete(key: string): Promise<boolean>;
  clear(): Promise<unknown>;
  list(): AsyncGenerator<[string, unknown], void>;
}

const ownMark = "(own):";
const bareMark = "(bare):";
const clearBatchSize = 100;

/** Returns the entries that are stored at `prefix + key`. */
export function plainEntries(db: Client, prefix: string): KeyvEntries {
  return {
    get: (key) => db.get(prefix + key),
    has: async (key) => await versionOf(db, prefix + key) !== undefined,
    set: (key, value, ttl) => db.set(prefix + key, value, { ttl }),
    delete: (key) => db.delete(prefix + key),
    clear: () => db.deleteAll({ prefix }),
    async *list() {
      for await (const { key, value } of db.list({ prefix })) {
        const isMarker = value === "{}" && key.includes(`:${bareMark}`);
        if (!isMarker) yield [key.slice(prefix.length), value];
      }
    },
  };
}

/** Returns the entries of a namespace of Keyv 5, for keys that do not start with it. `clear` and `list` cover all. */
export function keyv5Entries(
  db: Client,
  { prefix, namespace }: { readonly prefix: string; readonly namespace: string },
): KeyvEntries {
  const range = { prefix: `${prefix}${namespace}:` };
  const [own, bare] = [range.prefix + ownMark, range.prefix + bareMark];
  const get = async (key: string) => {
    const [entry, marker] = await Promise.all([db.getEntry(own + key), db.getEntry(bare + key)]);
    if (!marker || (entry && entry.version > marker.version)) return entry?.value;
    const old = await db.getEntry(prefix + key);
    // Otherwise it is foreign, or a concurrent write has just replaced it.
    return old?.version === marker.version ? old.value : await db.get(own + key);
  };
  /** Deletes a marker and its entry, and returns whether the entry existed. */
  const deleteOld = async (key: string, marker?: { readonly version: string }) => {
    if (!marker) return false;
    const isDeleted = await deleteVersion(db, prefix + key, marker.version);
    await deleteVersion(db, bare + key, marker.version);
    return isDeleted;
  };
  return {
    get,
    async has(key) {
      const marker = await db.getEntry(bare + key);
      if (marker && await versionOf(db, prefix + key) === marker.version) return true;
      return await versionOf(db, own + key) !== undefined;
    },
    async set(key, value, ttl) {
      const [marker] = await Promise.all([
        db.getEntry(bare + key),
        db.set(own + key, value, { ttl }),
      ]);
      await deleteOld(key, marker);
    },
    async delete(key) {
      const [marker, isDeleted] = await Promise.all([
        db.getEntry(bare + key),
        db.delete(own + key),
      ]);
      return await deleteOld(key, marker) || isDeleted;
    },
    async clear() {
      const markers = db.list({ prefix: bare }, { keysOnly: true });
      await mapInBatches(
        markers,
        clearBatchSize,
        (one) => deleteOld(one.key.slice(bare.length), one),
      );
      await db.deleteAll(range);
    },
    async *list() {
      /** The keys that were listed by their markers, which sort first. */
      const listed = new Set<string>();
      for await (const { key, value } of db.list(range)) {
        if (key.startsWith(bare)) {
          const name = key.slice(bare.length);
          const stored = await get(name);
          listed.add(name);
          if (stored !== undefined) yield [name, stored];
        } else if (!key.startsWith(own)) yield [key.slice(prefix.length), value];
        else if (!listed.has(key.slice(own.length))) yield [key.slice(own.length), value];
      }
    },
  };
}

async function deleteVersion(db: Client, key: string, ifVersion: string): Promise<boolean> {
  try {
    return await db.delete(key, { ifVersion });
  } catch (error) {
    if (error instanceof AnkyloError && error.code === "conflict") return false;
    throw error;
  }
}

/**
 * A driver for unstorage, and so for the storage of Nuxt and Nitro.
 *
 * @module
 */
import type { Client } from "./mod.ts";

/** Options of a write: the time to live in seconds, as other drivers have it. */
type Writing = { readonly ttl?: number } | undefined;

/** A driver as unstorage wants it. */
export interface UnstorageDriver {
  readonly name: string;
  getInstance(): Client;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItemRaw(key: string): Promise<unknown>;
  setItem(key: string, value: string, options?: Writing): Promise<void>;
  setItemRaw(key: string, value: unknown, options?: Writing): Promise<void>;
  removeItem(key: string): Promise<void>;
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
  watch(tell: (event: "update" | "remove", key: string) => void): () => void;
}

/** Returns a driver whose keys stand behind a prefix: `createStorage({ driver: unstorageDriver(db) })`. */
export function unstorageDriver(db: Client, prefix = "unstorage/"): UnstorageDriver {
  const get = async (key: string) => await db.get(prefix + key) ?? null;
  const set = async (key: string, value: unknown, { ttl }: Writing = {}) => {
    await db.set(prefix + key, value, { ttl: ttl ? `${Math.ceil(ttl * 1_000)}ms` : undefined });
  };
  return {
    name: "ankylo",
    getInstance: () => db,
    hasItem: async (key) => await get(key) !== null,
    getItem: get as UnstorageDriver["getItem"],
    getItemRaw: get,
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => void await db.delete(prefix + key),
    getKeys: async (base = "") =>
      (await db.list({ prefix: prefix + base }).toArray()).map(({ key }) =>
        key.slice(prefix.length)
      ),
    clear: async (base = "") => void await db.deleteAll({ prefix: prefix + base }),
    watch(tell) {
      const ending = new AbortController();
      const hear = async () => {
        for await (const change of db.watch({ prefix }, { signal: ending.signal })) {
          if (change.type !== "drop") {
            tell(change.type === "set" ? "update" : "remove", change.key.slice(prefix.length));
            continue;
          }
          // Unstorage knows single keys only: those of the version before the drop.
          const before = {
            prefix: change.prefix.startsWith(prefix) ? change.prefix : prefix,
            at: (BigInt(`0x${change.version}`) - 0x10000n).toString(16).padStart(20, "0"),
          };
          for await (const { key } of db.list(before, { signal: ending.signal })) {
            tell("remove", key.slice(prefix.length));
          }
        }
      };
      // It ends with its signal, or with the client.
      hear().catch(() => {});
      return () => ending.abort();
    },
  };
}

/**
 * A store for Keyv, and so for what stands on it: cache-manager, NestJS, got.
 *
 * @module
 */
import type { Client } from "./mod.ts";

/** A store as Keyv 5 and 6 want it. */
export interface KeyvStore {
  /** Keyv iterates over the stores that it knows only, and tells them by these words. */
  readonly opts: { url: string; dialect: string; [option: string]: unknown };
  /** Beginning of the keys of one Keyv. Keyv sets it. */
  namespace?: string;
  get(key: string): Promise<unknown>;
  getMany(keys: readonly string[]): Promise<unknown[]>;
  set(key: string, value: unknown, ttl?: number): Promise<boolean>;
  delete(key: string): Promise<boolean>;
  deleteMany(keys: readonly string[]): Promise<boolean>;
  has(key: string): Promise<boolean>;
  clear(): Promise<void>;
  iterator(namespace?: string): AsyncGenerator<[string, unknown], void>;
}

/** Follows the namespace in a stored key that Keyv passed without one, so that iteration can return it that way. */
const bareMark = "(bare):";

/**
 * Returns a store whose keys stand behind a prefix: `new Keyv({ store: keyvStore(db) })`. Give each Keyv its own
 * store, because Keyv does not tell `clear()` which instance is calling.
 */
export function keyvStore(db: Client, prefix = "keyv/"): KeyvStore {
  let current: string | undefined;
  /** Every namespace that a Keyv has set, with its colon. */
  const namespaces: string[] = [];
  const rangeOf = (namespace?: string) => ({
    prefix: namespace ? `${prefix}${namespace}:` : prefix,
  });
  /** Returns where a key is stored, followed by where earlier releases stored it if that differs. */
  const locationsOf = (key: string): string[] => {
    if (!current || namespaces.some((start) => key.startsWith(start))) return [prefix + key];
    return [rangeOf(current).prefix + bareMark + key, prefix + key];
  };
  const store: KeyvStore = {
    opts: { url: "", dialect: "etcd" },
    get namespace(): string | undefined {
      return current;
    },
    set namespace(namespace: string | undefined) {
      current = namespace;
      if (namespace && !namespaces.includes(`${namespace}:`)) namespaces.push(`${namespace}:`);
    },
    async get(key) {
      const values = await Promise.all(locationsOf(key).map((location) => db.get(location)));
      return values.find((value) => value !== undefined);
    },
    getMany: (keys) => Promise.all(keys.map(store.get)),
    async set(key, value, ttl) {
      const [location, former] = locationsOf(key);
      await db.set(location, value, { ttl: ttl ? `${Math.ceil(ttl)}ms` : undefined });
      // Otherwise the older value would reappear when this one expires.
      if (former !== undefined && await db.get(former) !== undefined) await db.delete(former);
      return true;
    },
    delete: async (key) =>
      (await Promise.all(locationsOf(key).map((location) => db.delete(location)))).some(Boolean),
    deleteMany: async (keys) => (await Promise.all(keys.map(store.delete))).every(Boolean),
    has: async (key) => await store.get(key) !== undefined,
    async clear() {
      await db.deleteAll(rangeOf(current));
    },
    async *iterator(namespace = current) {
      const range = rangeOf(namespace);
      const bare = range.prefix + bareMark;
      for await (const { key, value } of db.list(range)) {
        yield [key.slice(namespace && key.startsWith(bare) ? bare.length : prefix.length), value];
      }
    },
  };
  return store;
}

/**
 * A store for Keyv, and so for libraries that use it, such as cache-manager.
 *
 * @module
 */
import { mapInBatches } from "./adapters/key_names.ts";
import { keyv5Entries, type KeyvEntries, plainEntries } from "./adapters/keyv_layout.ts";
import { PendingWrites } from "./adapters/pending_writes.ts";
import { checkCall } from "./arguments/checked_calls.ts";
import { defined, optional, text } from "./arguments/rules.ts";
import { immediate } from "./arguments/signatures.ts";
import { AnkyloError } from "./core/errors.ts";
import type { Client } from "./mod.ts";

/** A store as Keyv 5 and 6 want it. */
export interface KeyvStore {
  /** Keyv iterates over the stores that it knows only, and tells them by these words. */
  readonly opts: { url: string; dialect: string; [option: string]: unknown };
  /** Beginning of the keys of one Keyv. Keyv sets it. @throws if it could lie inside another namespace. */
  namespace?: string;
  /** Each Keyv subscribes to errors before it sets its namespace. The store emits no events. */
  on?(event: string, listener: (error: unknown) => void): KeyvStore;
  get(key: string): Promise<unknown>;
  getMany(keys: readonly string[]): Promise<unknown[]>;
  set(key: string, value: unknown, ttl?: number): Promise<boolean>;
  setMany(entries: readonly { key: string; value: unknown; ttl?: number }[]): Promise<boolean[]>;
  delete(key: string): Promise<boolean>;
  /** Keyv 5 gets whether all keys existed. Keyv 6 gets an array instead, with one result for each key. */
  deleteMany(keys: readonly string[]): Promise<boolean>;
  has(key: string): Promise<boolean>;
  hasMany(keys: readonly string[]): Promise<boolean[]>;
  clear(): Promise<void>;
  iterator(namespace?: string): AsyncGenerator<[string, unknown], void>;
}

/** Each lookup is a request of its own. */
const lookupCountMax = 16;
const signature = immediate({ db: defined, "prefix?": optional(text) });

/**
 * Returns a store whose keys stand behind a prefix: `new Keyv({ store: keyvStore(db) })`. Give each Keyv its own
 * store: Keyv does not tell a store which instance is calling, so calls fail on a store that namespaces share.
 */
export function keyvStore(db: Client, prefix = "keyv/"): KeyvStore {
  checkCall("keyvStore", [...arguments], signature);
  let current: string | undefined;
  /** The namespaces of the instances before the latest one. */
  const earlier = new Set<string | undefined>();
  let hasSubscriber = false;
  let isAttached = false;
  let isKeyv6 = false;
  const all = plainEntries(db, prefix);
  const writes = new PendingWrites();
  const checkUnshared = () => {
    if ([...earlier].some((other) => other !== current)) {
      throw new AnkyloError(
        "invalid",
        "Cannot use a store that several namespaces share; call keyvStore() for each Keyv",
      );
    }
  };
  const entriesOf = (namespace: string | undefined): KeyvEntries => {
    if (!namespace) return all;
    if (isKeyv6) return plainEntries(db, `${prefix}${namespace}::`);
    return keyv5Entries(db, { prefix, namespace });
  };
  const entriesFor = (key: string): KeyvEntries => {
    // By default, Keyv 5 starts each key with its namespace.
    const start = key.slice(0, Math.max(key.indexOf(":"), 0));
    if (!isKeyv6 && (start === current || earlier.has(start))) return all;
    checkUnshared();
    return entriesOf(current);
  };
  const store: KeyvStore = {
    opts: { url: "", dialect: "etcd" },
    get namespace(): string | undefined {
      return current;
    },
    set namespace(namespace: string | undefined) {
      checkNamespace(namespace ?? "", { prefix, isKeyv6 });
      current = namespace;
      isAttached = hasSubscriber;
    },
    on() {
      if (isAttached) earlier.add(current);
      hasSubscriber = true;
      return store;
    },
    get: async (key) => await entriesFor(key).get(key),
    getMany: (keys) => Promise.all(keys.map(store.get)),
    async set(key, value, ttl) {
      // Keyv counts milliseconds, and 0 means no expiry.
      const duration = (ttl ?? 0) === 0 ? undefined : `${Math.ceil(Number(ttl))}ms` as const;
      await writes.track(key, entriesFor(key).set(key, value, duration));
      return true;
    },
    setMany: (entries) =>
      Promise.all(entries.map(({ key, value, ttl }) => store.set(key, value, ttl))),
    delete: async (key) => await writes.track(key, entriesFor(key).delete(key)),
    async deleteMany(keys) {
      const results = await Promise.all(keys.map(store.delete));
      return isKeyv6 ? results as never : results.every(Boolean);
    },
    has: async (key) => (await store.hasMany([key]))[0],
    async hasMany(keys) {
      // The namespace may change before the last batch.
      const lookups = keys.map((key) => ({ key, entries: entriesFor(key) }));
      return await mapInBatches(lookups, lookupCountMax, async ({ key, entries }) => {
        await writes.settled(key);
        return await entries.has(key);
      });
    },
    async clear() {
      if (current === "" || (!current && !prefix)) {
        throw new AnkyloError(
          "invalid",
          "Cannot clear a store with an empty namespace, or with neither a namespace nor a prefix: " +
            "that would delete other keys. Give it one, or call deleteAll()",
        );
      }
      checkUnshared();
      await entriesOf(current).clear();
    },
    get iterator() {
      // Keyv 5 binds the method when it is given the store, which identifies the caller.
      const bound = current;
      return async function* (namespace = current) {
        if (isKeyv6 || bound !== current) checkUnshared();
        yield* entriesOf(namespace).list();
      };
    },
  };
  // Only Keyv 6 reads this property, once for each instance. It sets no namespace unless it has one.
  return Object.defineProperty(store, "capabilities", {
    get() {
      if (isKeyv6 || isAttached) {
        earlier.add(current);
        current = undefined;
      }
      isKeyv6 = true;
      isAttached = false;
    },
  });
}

/** @throws if the namespace contains its separator: the key `b:c` of `a` would be the key `c` of `a:b`. */
function checkNamespace(
  namespace: string,
  { prefix, isKeyv6 }: { readonly prefix: string; readonly isKeyv6: boolean },
): void {
  if (!(isKeyv6 ? /::|:$/ : /:/).test(namespace)) return;
  const nameStart = namespace.lastIndexOf(":") + 1;
  const [folder, name] = [namespace.slice(0, nameStart), namespace.slice(nameStart)];
  const keeping = name &&
    `, or keep its entries with keyvStore(db, "${prefix}${folder}") and the namespace "${name}"`;
  throw new AnkyloError(
    "invalid",
    `Cannot use the namespace "${namespace}": its keys would lie inside another namespace. ` +
      `Choose one without a colon${keeping}`,
  );
}

/**
 * A driver for unstorage, and so for the storage of Nuxt and Nitro.
 *
 * @module
 */
import type { Client } from "./mod.ts";
import { mapInBatches, versionOf } from "./adapters/key_names.ts";
import { PendingWrites } from "./adapters/pending_writes.ts";
import { checkCall } from "./arguments/checked_calls.ts";
import { callback, defined, optional, text } from "./arguments/rules.ts";
import { immediate, optionsOf } from "./arguments/signatures.ts";
import { AnkyloError } from "./core/errors.ts";
import { isFinal } from "./core/failures.ts";
import { pauseBefore } from "./core/time.ts";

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

const clearBatchSize = 500;
const signature = immediate({
  db: defined,
  "prefix?": optional(text),
  "options?": optionsOf({ onError: optional(callback) }),
});

/**
 * Returns a driver whose keys stand behind a prefix: `createStorage({ driver: unstorageDriver(db) })`.
 *
 * @param options.onError Called when a watch may have missed changes or has ended. Emits a warning by default.
 */
export function unstorageDriver(
  db: Client,
  prefix = "unstorage/",
  { onError = warn }: { readonly onError?: (error: unknown) => void } = {},
): UnstorageDriver {
  checkCall("unstorageDriver", [...arguments], signature);
  const writes = new PendingWrites();
  const get = async (key: string) => await db.get(prefix + key) ?? null;
  const set = async (key: string, value: unknown, { ttl }: Writing = {}) => {
    const ttlMs = Math.ceil((ttl ?? 0) * 1_000);
    const options = { ttl: ttlMs === 0 ? undefined : `${ttlMs}ms` as const };
    await writes.track(key, db.set(prefix + key, value, options));
  };
  return {
    name: "ankylo",
    getInstance: () => db,
    async hasItem(key) {
      await writes.settled(key);
      return await versionOf(db, prefix + key) !== undefined;
    },
    getItem: get as UnstorageDriver["getItem"],
    getItemRaw: get,
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => void await writes.track(key, db.delete(prefix + key)),
    getKeys: (base = "") => Array.fromAsync(ownKeys(db, { prefix, base })),
    async clear(base = "") {
      if (prefix + base === "") {
        throw new AnkyloError(
          "invalid",
          "Cannot clear a driver without a prefix: that would delete other keys. Give it one, or call deleteAll()",
        );
      }
      const keys = ownKeys(db, { prefix, base });
      await mapInBatches(keys, clearBatchSize, (key) => db.delete(prefix + key));
    },
    watch(tell) {
      const ending = new AbortController();
      const { signal } = ending;
      const report = (error: unknown) => {
        if (!signal.aborted) onError(error);
      };
      followKeys(db, { prefix, signal, tell, report }).catch(report);
      return () => ending.abort();
    },
  };
}

/** Unstorage replaces each slash in a key with a colon, so a key with one belongs to a longer prefix. */
function isOwn(key: string): boolean {
  return !key.includes("/");
}

async function* ownKeys(
  db: Client,
  { prefix, base }: { readonly prefix: string; readonly base: string },
): AsyncGenerator<string> {
  for await (const { name, isFolder } of db.children(prefix + base)) {
    if (!isFolder && isOwn(base)) yield name.slice(prefix.length);
  }
}

interface KeyListener {
  readonly prefix: string;
  readonly signal: AbortSignal;
  tell(event: "update" | "remove", key: string): void;
  report(error: unknown): void;
}

/** Delivers changes until the signal aborts or the client closes. @throws an error that no retry can fix. */
async function followKeys(db: Client, listener: KeyListener): Promise<void> {
  const { prefix, signal, tell, report } = listener;
  const deliver = (event: "update" | "remove", key: string) => {
    try {
      if (isOwn(key.slice(prefix.length))) tell(event, key.slice(prefix.length));
    } catch (error) {
      report(error);
    }
  };
  // Unstorage knows single keys only: those of the version before the drop.
  const deliverDrop = async (drop: { readonly prefix: string; readonly version: string }) => {
    const range = { prefix: drop.prefix.startsWith(prefix) ? drop.prefix : prefix };
    const at = (BigInt(`0x${drop.version}`) - 0x10000n).toString(16).padStart(20, "0");
    for await (const { key } of db.list(range, { at, keysOnly: true, signal })) {
      deliver("remove", key);
    }
  };
  for (let tryCount = 0; !signal.aborted; tryCount++) {
    try {
      for await (const change of db.watch({ prefix }, { keysOnly: true, signal })) {
        if (change.type === "drop") await deliverDrop(change).catch(report);
        else deliver(change.type === "set" ? "update" : "remove", change.key);
      }
      return;
    } catch (error) {
      // An open watch resumes by itself. This one never opened, or its position is no longer retained.
      if (isFinal(error) && (error as AnkyloError).code !== "gone") throw error;
      report(error);
      await pauseBefore(tryCount);
    }
  }
}

/** Uses the warning channel of Node, Deno and Bun, or the error log of a browser. Neither ends the program. */
function warn(error: unknown): void {
  const message = `Ankylo: the unstorage watch may have missed changes: ${error}`;
  const host = globalThis as {
    process?: { emitWarning?(message: string): void };
    reportError?(error: Error): void;
  };
  if (host.process?.emitWarning) host.process.emitWarning(message);
  else host.reportError?.(new Error(message, { cause: error }));
}

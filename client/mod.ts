/**
 * The client of Ankylo. It needs no package, and runs in Deno, Node 20, Bun and browsers.
 *
 * ```
 * get set delete add ─▶ CallQueue ─▶ /v1/batch ─┐
 * atomic transaction ──────────────▶ /v1/txn ───┼▶ Connection: tries node after node, until `timeout`
 * list count watch ─────────────────────────────┘
 * ```
 *
 * 1. What resolves has happened. Everything else rejects.
 * 2. A write keeps its `Idempotency-Key` and its bytes over all tries, so it happens once.
 * 3. Calls for one key take effect in the order in which they were made.
 * 4. A read never falls behind what this client has seen: each request carries the session.
 *
 * @module
 */
import { batchPath, CallQueue } from "./call_queue.ts";
import { conflictsOf, decide } from "./conflicts.ts";
import { Connection } from "./connection.ts";
import { AnkyloError } from "./errors.ts";
import { holdLease, leaseIdOf } from "./lease.ts";
import { holdLock } from "./lock.ts";
import { ask, countOf, listQueryOf, pagesOf, type Selecting } from "./range.ts";
import { pauseBefore } from "./time.ts";
import { totalsOf } from "./totals.ts";
import { changesOver, transact } from "./transaction.ts";
import type {
  AddOptions,
  Client,
  ConnectOptions,
  Entry,
  Key,
  Keys,
  Range,
  StandardSchemaV1,
} from "./types.ts";
import { checkOnly, checkOptions } from "./warnings.ts";
import { follow, mirrorOf } from "./watch.ts";
import { entryOf, pathOf, refuseWhere } from "./wire.ts";

export { Connection, type RouteRequest, type Timed } from "./connection.ts";
export { AnkyloError, type ErrorCode, type Problem } from "./errors.ts";
export { Liveness, SilenceError, type SilenceLimits, type SilenceWatch } from "./liveness.ts";
export { awaitedLockOf } from "./lock_queue.ts";
export type {
  AddOptions,
  Atomic,
  Call,
  Change,
  Client,
  Condition,
  Conflict,
  ConflictSide,
  ConnectOptions,
  Duration,
  Entries,
  Entry,
  Explanation,
  Filtering,
  HeldLock,
  Holding,
  Input,
  Key,
  KeyOf,
  Keys,
  Lease,
  LeaseOptions,
  Lifetime,
  Listing,
  LockOptions,
  Mirror,
  Plan,
  Range,
  Reading,
  Scalar,
  SchemaResult,
  StandardSchemaV1,
  Totaling,
  Totals,
  Transaction,
  Value,
  Warning,
} from "./types.ts";
export { type Commit, commitsOf } from "./watch.ts";

const connectOptions = ["token", "timeout", "session", "bigint", "routing", "onWarning", "fetch"];

/** Connects to the nodes at some URLs: to one of them, and to the next if it does not answer. */
export function connect(urls: string | readonly string[], options: ConnectOptions = {}): Client {
  checkOnly("connect", options, connectOptions);
  const connection = new Connection([urls].flat(), options);
  const queue = new CallQueue(connection);
  const db: Client = {
    get session() {
      return connection.session;
    },
    get: async (key, options) => (await db.getEntry(key, options))?.value,
    async getEntry(key, options = {}) {
      const { maxStaleness } = options;
      const found = await queue.add(
        { op: "get", key },
        options,
        maxStaleness && pathOf(batchPath, { maxStaleness }),
      );
      return found.status === 200 ? entryOf(key, found) : undefined;
    },
    async set(key, given, options = {}) {
      const { ttl, ifVersion } = options;
      const ifMatch = ifVersion ?? undefined;
      const ifNoneMatch = ifVersion === null ? "*" : undefined;
      const lease = leaseIdOf(options.lease);
      return (await queue.add({ op: "set", key, given, ttl, lease, ifMatch, ifNoneMatch }, options))
        .versionstamp;
    },
    async delete(key, options = {}) {
      const { deleted } = await queue.add(
        { op: "delete", key, ifMatch: options.ifVersion },
        options,
      );
      return deleted === true;
    },
    async add(key: Key, value: number | bigint = 1, options: AddOptions = {}) {
      checkOptions("add", options, ["ttl", "window"]);
      const { ttl, window } = options;
      const { value: sum } = await queue.add({ op: "add", key, value, ttl, window }, options);
      // Two callers of a sequence could otherwise get the same number.
      if (
        typeof value === "bigint"
          ? typeof sum !== "bigint" && !Number.isSafeInteger(sum)
          : typeof sum === "bigint"
      ) {
        const message = `The addition was applied, but a ${typeof value} cannot hold the sum; ` +
          "for integers beyond 2^53, connect with { bigint: true } and add a bigint";
        throw new AnkyloError("unknown", message, { code: "inexact_number" });
      }
      return (typeof value === "bigint" ? BigInt(sum as number) : sum) as number & bigint;
    },
    touch: async (key, ttl, options = {}) =>
      !!(await queue.add({ op: "touch", key, ttl }, options)).touched,
    list(range: Range, options: Selecting = {}) {
      const named = options.select ? {} : range;
      const pages = pagesOf(connection, range, options);
      const entries = async function* () {
        for await (const page of pages) {
          for (const found of page.entries) {
            if (found.key) yield await entryOf(named, found) as Entry<never>;
          }
        }
      }();
      const toArray = async () => {
        const all = [];
        for await (const entry of entries) all.push(entry);
        return all;
      };
      return Object.assign(entries, { toArray });
    },
    count: (range, options = {}) => connection.during(() => countOf(connection, range, options)),
    group: (range: Range, group: string | readonly string[], options?: object) =>
      totalsOf<never>(connection, range, { ...options, group }),
    totals: (range, options) => totalsOf(connection, range, options),
    explain: (range, options = {}) =>
      connection.during(async () => {
        const query = { ...listQueryOf(range, options), limit: options.limit, explain: true };
        return await ask(connection, query, options);
      }),
    deleteAll: (range, options = {}) =>
      connection.during(async () => {
        refuseWhere(range, options);
        for (let count = 0;;) {
          const query = { ...range, limit: 10_000 };
          const { deleted, more } = await ask(connection, query, options, "DELETE");
          count += deleted;
          if (!more) return count;
        }
      }),
    async *watch(range, options = {}) {
      for await (const { changes } of follow(connection, range, options, options.from)) {
        for (const change of changes) {
          const { type, key, prefix, versionstamp: version, cluster } = change;
          const origin = cluster ? { cluster } : {};
          if (type === "set") yield { type, ...await entryOf(range, change), ...origin };
          else if (type === "drop") yield { type, prefix, version };
          else yield { type, key, version, ...origin };
        }
      }
    },
    conflicts: (of = {}, options = {}) => conflictsOf(connection, of, options),
    decide: (id, take, options) =>
      connection.during(() => decide(connection, { id, take }, options)),
    mirror: (range, options) => mirrorOf(connection, range, options),
    atomic: () => changesOver(connection),
    transaction: (run, options) => connection.during(() => transact(connection, run, options)),
    lease: (ttl, options) => connection.during(() => holdLease(connection, ttl, options)),
    lock: (name, run, options) => holdLock(db, connection, { name, run, options }),
    async [Symbol.asyncDispose]() {
      while (!queue.isIdle || connection.callCount > 0) await pauseBefore(0);
      connection.closing.abort(new AnkyloError("invalid", "Cannot call a closed client"));
      await connection.search;
    },
  };
  return db;
}

/** Names the keys behind a prefix, and the schema of their values. */
export function keys<Schema extends StandardSchemaV1>(
  prefix: string,
  schema: Schema,
): Keys<Schema> {
  return Object.assign((rest: string) => ({ key: prefix + rest, schema }), { prefix, schema });
}

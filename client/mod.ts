/**
 * The client of Ankylo. It runs in Deno, Node 26, Bun, workerd and browsers.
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
import { atomicOver } from "./transactions/atomic.ts";
import { CallQueue } from "./keys/call_queue.ts";
import { checkCall, checked, withChecks } from "./arguments/checked_calls.ts";
import { clientSignatures, functionSignatures } from "./arguments/signatures.ts";
import { abortWorkers } from "./queues/queue_worker.ts";
import { conflictsOf, decide } from "./changes/conflicts.ts";
import { Connection } from "./connection/connection.ts";
import { AnkyloError } from "./core/errors.ts";
import { historyOf, revert } from "./changes/history.ts";
import { isWorkerd } from "./core/host.ts";
import { createIndex, dropIndex, indexesOf } from "./queries/indexes.ts";
import { keyCallsOver } from "./keys/key_calls.ts";
import { perRequestClient } from "./runtimes/per_request.ts";
import { queueOf } from "./queues/queue.ts";
import { holdLease } from "./locks/lease.ts";
import { holdLock } from "./locks/lock.ts";
import {
  ask,
  childrenOf,
  collectable,
  countOf,
  entriesOf,
  listQueryOf,
  pageOf,
  pagesOf,
  type Selecting,
} from "./queries/range.ts";
import { anyValue } from "./schemas/schemas.ts";
import { pauseBefore } from "./core/time.ts";
import { totalsOf } from "./queries/totals.ts";
import { transact } from "./transactions/transaction.ts";
import type {
  Call,
  Client,
  ConnectOptions,
  Key,
  Keys,
  Moment,
  Range,
  StandardSchemaV1,
  Watching,
} from "./types.ts";
import type { Reverting } from "./types/write_types.ts";
import { changesOf, mirrorOf } from "./changes/watch.ts";

export { Connection, type Timed } from "./connection/connection.ts";
export type { RouteRequest } from "./connection/request.ts";
export { AnkyloError, type ErrorCode, type Problem } from "./core/errors.ts";
export {
  Liveness,
  SilenceError,
  type SilenceLimits,
  type SilenceWatch,
} from "./connection/liveness.ts";
export { awaitedLockOf } from "./locks/lock_queue.ts";
export type {
  Acknowledges,
  AddedJob,
  AddOptions,
  ArithmeticOptions,
  Atomic,
  Call,
  Cancelling,
  Cancels,
  Change,
  Child,
  Client,
  Committing,
  Condition,
  Conditional,
  Conflict,
  ConflictSide,
  ConnectOptions,
  DeletedRange,
  Duration,
  Enqueues,
  Enqueuing,
  Entries,
  Entry,
  Explanation,
  Fence,
  Filtering,
  Getting,
  HeldLock,
  Holding,
  Index,
  Input,
  Job,
  JobState,
  JobStatus,
  Key,
  KeyOf,
  Keys,
  Lease,
  LeasedItem,
  LeaseOptions,
  Lifetime,
  Listing,
  LockOptions,
  MergePatch,
  Mirror,
  Moment,
  Page,
  PatchOperation,
  Plan,
  Purging,
  Queue,
  QueueItem,
  QueueStats,
  QueueWorker,
  Range,
  Reading,
  Releasing,
  Retrying,
  Revision,
  Scalar,
  SchemaResult,
  StandardSchemaV1,
  Taking,
  Totaling,
  Totals,
  Transaction,
  TransactionEntry,
  Value,
  Warning,
  Watching,
  WorkOptions,
} from "./types.ts";
export { readAhead } from "./queries/read_ahead.ts";
export { type Commit, commitsOf } from "./changes/watch.ts";
export {
  progressCursorOf,
  type WatchPosition,
  watchPositionOf,
  watchStartOf,
  withCursors,
} from "./changes/watch_cursor.ts";

/**
 * Connects to the nodes at some URLs: to one of them, and to the next if it does not answer.
 *
 * @param urls An array, or a comma-separated list as in `ANKYLO_URL`.
 * @throws {AnkyloError} `invalid` if no request could be built from the settings.
 */
export function connect(urls: string | readonly string[], options: ConnectOptions = {}): Client {
  checkCall("connect", [...arguments], functionSignatures.connect);
  const connection = new Connection([urls].flat(), options, true);
  return isWorkerd
    ? perRequestClient(connection, clientOver)
    : clientOver(connection, new CallQueue(connection));
}

function clientOver(connection: Connection, queue: CallQueue): Client {
  const db: Client = {
    get session() {
      return connection.session;
    },
    ...keyCallsOver(connection, queue),
    history: (key: Key, options = {}) => collectable(historyOf(connection, key, options)) as never,
    revert: (key: Key, to: Moment, options: Reverting = {}) =>
      connection.during(async () => await revert(connection, { key, to }, options)),
    list: (range: Range, options: Selecting = {}) =>
      entriesOf(pagesOf(connection, range, options), { range, options, json: connection.json }),
    page: (range: Range, options: Selecting = {}) =>
      connection.during(async () => await pageOf(connection, range, options)),
    children: (prefix, options = {}) => collectable(childrenOf(connection, prefix, options)),
    count: (range, options = {}) =>
      connection.during(async () => (await countOf(connection, range, options)).count),
    group: async (range: Range, group: string | readonly string[], options?: object) =>
      await totalsOf<never>(connection, range, { ...options, group }),
    totals: async (range, options) => await totalsOf(connection, range, options),
    explain: (range, options = {}) =>
      connection.during(async () => {
        const query = { ...listQueryOf(range, options), limit: options.limit, explain: true };
        return await ask(connection, query, options);
      }),
    deleteAll: (range, options = {}) =>
      connection.during(async () => {
        for (let count = 0;;) {
          const query = { ...range, limit: 10_000 };
          const { deleted, more } = await ask(connection, query, options, "DELETE");
          count += deleted;
          if (!more) return count;
        }
      }),
    indexes: (options = {}) => connection.during(() => indexesOf(connection, options)),
    createIndex: (name, options = {}) =>
      connection.during(() => createIndex(connection, name, options)),
    dropIndex: (name, options = {}) =>
      connection.during(() => dropIndex(connection, name, options)),
    watch: (range: object, options?: Watching) => changesOf(connection, range, options),
    conflicts: (of = {}, options = {}) => conflictsOf(connection, of, options),
    decide: (id, take, options) =>
      connection.during(() => decide(connection, { id, take }, options)),
    mirror: (range: Range, options?: Call) =>
      mirrorOf(connection, range, options) as Promise<never>,
    atomic: () => atomicOver(connection),
    transaction: (run, options) => connection.during(() => transact(connection, run, options)),
    queue: (name: Key, defaults?: object) =>
      queueOf({ connection, calls: queue }, name, defaults) as never,
    lease: (ttl, options) =>
      connection.during(async () => await holdLease(connection, ttl, options)),
    lock: async (name, run, options) => await holdLock(db, connection, { name, run, options }),
    close: async () => await db[Symbol.asyncDispose](),
    async [Symbol.asyncDispose]() {
      const closed = new AnkyloError("invalid", "Cannot call a closed client");
      abortWorkers(connection, closed);
      while (!queue.isIdle || connection.callCount > 0) await pauseBefore(0);
      connection.closing.abort(closed);
      await connection.search;
    },
  };
  return withChecks(db, "", clientSignatures);
}

/** Names the keys behind a prefix, and the schema of their values. */
export function keys<Schema extends StandardSchemaV1>(prefix: string, schema: Schema): Keys<Schema>;
/** Names the keys behind a prefix, and the type of their values, which nothing checks at run time. */
export function keys<T = unknown>(prefix: string): Keys<StandardSchemaV1<T>>;
export function keys(prefix: string, schema: StandardSchemaV1 = anyValue): Keys<StandardSchemaV1> {
  checkCall("keys", [...arguments], functionSignatures.keys);
  const keyOf = (rest: string) => ({ key: prefix + rest, schema });
  const name = `keys(${JSON.stringify(prefix)})`;
  return Object.assign(checked(keyOf, name, functionSignatures.key), { prefix, schema });
}

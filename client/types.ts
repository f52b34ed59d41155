/**
 * The type of the client and its options. It also exports all other types that programs see.
 *
 * @module
 */
import type {
  Change,
  Conflict,
  HistoryOptions,
  Mirror,
  Revision,
  Watching,
} from "./types/change_types.ts";
import type {
  Call,
  DeletedRange,
  Duration,
  Input,
  Key,
  KeyOf,
  Moment,
  Named,
  PlainRange,
  Range,
  StandardSchemaV1,
  Value,
} from "./types/key_types.ts";
import type { HeldLock, Lease, LeaseOptions, LockOptions } from "./types/lock_types.ts";
import type { Queue, Retrying } from "./types/queue_types.ts";
import type {
  Child,
  Entries,
  Entry,
  Explanation,
  Filtering,
  Getting,
  Index,
  IndexName,
  Items,
  KeysOnly,
  Listing,
  Page,
  Paging,
  Reading,
  Scalar,
  Selection,
  Totaling,
  Totals,
} from "./types/read_types.ts";
import type { Atomic, Transaction } from "./types/transaction_types.ts";
import type {
  AddOptions,
  Committing,
  Conditional,
  Expiring,
  MergePatch,
  Merging,
  Patching,
  PatchOperation,
  Returning,
  Reverting,
  Setting,
  Strict,
  Versioned,
} from "./types/write_types.ts";

export type {
  Change,
  Conflict,
  ConflictSide,
  Mirror,
  Revision,
  Watching,
} from "./types/change_types.ts";
export type {
  Call,
  DeletedRange,
  Duration,
  Input,
  Key,
  KeyOf,
  Keys,
  Moment,
  Range,
  SchemaResult,
  StandardSchemaV1,
  Value,
} from "./types/key_types.ts";
export type {
  Fence,
  HeldLock,
  Holding,
  Lease,
  LeaseOptions,
  Lifetime,
  LockOptions,
} from "./types/lock_types.ts";
export type {
  Acknowledges,
  AddedJob,
  Cancelling,
  Cancels,
  Enqueues,
  Enqueuing,
  Job,
  JobState,
  JobStatus,
  LeasedItem,
  Purging,
  Queue,
  QueueItem,
  QueueStats,
  QueueWorker,
  Releasing,
  Retrying,
  Taking,
  WorkOptions,
} from "./types/queue_types.ts";
export type {
  Child,
  Condition,
  Entries,
  Entry,
  Explanation,
  Filtering,
  Getting,
  Index,
  IndexName,
  Listing,
  Page,
  Plan,
  Reading,
  Scalar,
  Totaling,
  Totals,
} from "./types/read_types.ts";
export type {
  Atomic,
  Checked,
  Requirement,
  Transaction,
  TransactionEntry,
} from "./types/transaction_types.ts";
export type {
  AddOptions,
  ArithmeticOptions,
  Committing,
  Conditional,
  MergePatch,
  PatchOperation,
} from "./types/write_types.ts";

/**
 * A connection to a node or a cluster. Disposing of it waits for the calls under way, but not for lists,
 * watches and locks.
 */
export interface Client extends AsyncDisposable {
  get<T = unknown>(key: string, options?: Getting): Promise<Named<T> | undefined>;
  get<K extends Key>(key: K, options?: Getting): Promise<Value<K> | undefined>;
  getEntry<T = unknown>(key: string, options?: Getting): Promise<Entry<Named<T>> | undefined>;
  getEntry<K extends Key>(key: K, options?: Getting): Promise<Entry<Value<K>> | undefined>;
  /** Returns the new version. `ifVersion: null` writes only where there is no value. */
  set<K extends Key, const O extends Strict<O, Setting> = Setting>(
    key: K,
    value: Input<K>,
    options?: O,
  ): Promise<string>;
  /** Tells whether there was a value. */
  delete<const O extends Strict<O, Patching> = Patching>(
    key: Key,
    options?: O,
  ): Promise<boolean>;
  /** Returns the new number. `window` is a ttl that applies only if the key has none. */
  add(key: Key, n: bigint, options?: AddOptions): Promise<bigint>;
  /** As above, for sums up to 2^53. */
  add(key: Key, n: number, options?: AddOptions): Promise<number>;
  /** Adds 1. */
  add(key: Key): Promise<number>;
  /** Lowers a number to at most `n`, and returns it. */
  min(key: Key, n: bigint, options?: AddOptions): Promise<bigint>;
  min(key: Key, n: number, options?: AddOptions): Promise<number>;
  /** Raises a number to at least `n`, and returns it. */
  max(key: Key, n: bigint, options?: AddOptions): Promise<bigint>;
  max(key: Key, n: number, options?: AddOptions): Promise<number>;
  /** Appends text or bytes. Returns the new version. */
  append(
    key: Key,
    value: string | Uint8Array,
    options?: Call & Conditional & Expiring,
  ): Promise<string>;
  /** Gives a value another time to live. Tells whether there was one. */
  touch(key: Key, ttl: Duration, options?: Call & Conditional): Promise<boolean>;
  /** Changes fields of a document. A schema checks the result first. Returns the new entry. */
  merge<K extends Key, const O extends Strict<O, Patching & Merging & Returning> = Returning>(
    key: K,
    patch: MergePatch<Input<K>>,
    options: O,
  ): Promise<Entry<Value<K>>>;
  /** As above, but returns the new version. */
  merge<K extends Key, const O extends Strict<O, Patching & Merging> = Patching & Merging>(
    key: K,
    patch: MergePatch<Input<K>>,
    options?: O,
  ): Promise<string>;
  /** As `merge`, with a JSON Patch. A failed `test` or a missing path throws `conflict`. */
  patch<K extends Key, const O extends Strict<O, Patching & Expiring & Returning> = Returning>(
    key: K,
    operations: readonly PatchOperation[],
    options: O,
  ): Promise<Entry<Value<K>>>;
  patch<const O extends Strict<O, Patching & Expiring> = Patching & Expiring>(
    key: Key,
    operations: readonly PatchOperation[],
    options?: O,
  ): Promise<string>;
  /** Lists the retained versions of a key, newest first. */
  history(
    key: Key,
    options: HistoryOptions & { readonly values: false },
  ): Items<Revision<undefined>>;
  history<T = unknown>(key: string, options?: HistoryOptions): Items<Revision<Named<T>>>;
  history<K extends Key>(key: K, options?: HistoryOptions): Items<Revision<Value<K>>>;
  /** Writes the value that a key had earlier. Returns the new version. */
  revert<const O extends Strict<O, Reverting> = Reverting>(
    key: Key,
    to: Moment,
    options?: O,
  ): Promise<string>;
  /** Lists a range without its values. */
  list(range: Range, options: Listing & KeysOnly): Entries<undefined>;
  /** Lists some fields of each value. No schema checks them. */
  list<T = Record<string, unknown>>(range: Range, options: Listing & Selection): Entries<Named<T>>;
  /** Lists a range as it is at one moment. */
  list<T = unknown>(range: PlainRange, options?: Listing): Entries<Named<T>>;
  list<R extends Range>(range: R, options?: Listing): Entries<Value<R>>;
  /** Reads `limit` or 100 entries of a list. Pass the same range and options with each cursor. */
  page(range: Range, options: Paging & KeysOnly): Promise<Page<undefined>>;
  page<T = Record<string, unknown>>(
    range: Range,
    options: Paging & Selection,
  ): Promise<Page<Named<T>>>;
  page<T = unknown>(range: PlainRange, options?: Paging): Promise<Page<Named<T>>>;
  page<R extends Range>(range: R, options?: Paging): Promise<Page<Value<R>>>;
  /** Lists the keys directly below a prefix, and the folders that `delimiter` or "/" forms there. */
  children(prefix: string, options?: Getting & { readonly delimiter?: string }): Items<Child>;
  /**
   * Counts the keys at one version. A long count without `where` continues in pages: the client's
   * `timeout` limits each page, and a `timeout` given here the whole count.
   */
  count(range: Range, options?: Filtering): Promise<number>;
  /** Counts the entries for each value of a field, with any totals; null stands for those without one. */
  group<const T extends Totaling & Filtering = Filtering>(
    range: Range,
    field: string,
    options?: T,
  ): Promise<({ readonly value: Scalar | null } & Totals<T>)[]>;
  /** As above, for each combination of values of up to four fields. */
  group<const T extends Totaling & Filtering = Filtering>(
    range: Range,
    fields: readonly string[],
    options?: T,
  ): Promise<({ readonly value: (Scalar | null)[] } & Totals<T>)[]>;
  /** Counts the entries, and computes totals of their fields at the same version. */
  totals<const T extends Totaling & Filtering>(range: Range, options: T): Promise<Totals<T>>;
  /** Runs the first page of a list, of `limit` or 100 entries, and tells how it was served. */
  explain(range: Range, options?: Omit<Listing, "onInvalid">): Promise<Explanation>;
  /** Returns the number of keys that were deleted. An empty bound is refused; `{ all: true }` deletes every key. */
  deleteAll(range: DeletedRange, options?: Call): Promise<number>;
  /** Lists the indexes. Like the next two, it needs the `admin` permission. */
  indexes(options?: Call): Promise<Index[]>;
  /**
   * Creates an index unless it exists, and waits for its build unless `wait` is false. The client's `timeout` limits
   * each request, and a `timeout` given here the whole wait.
   */
  createIndex(
    index: IndexName & { readonly unique?: boolean },
    options?: Call & { readonly wait?: boolean },
  ): Promise<Index>;
  /** Tells whether the index existed. */
  dropIndex(index: IndexName, options?: Call): Promise<boolean>;
  /** Tells of every change of a range or of `{ key }`, from now on unless an option says otherwise. */
  watch(
    range: Range | { readonly key: string },
    options: Watching & KeysOnly,
  ): AsyncIterable<Change<undefined>>;
  watch<T = unknown>(
    range: PlainRange | { readonly key: string; readonly schema?: undefined },
    options?: Watching,
  ): AsyncIterable<Change<Named<T>>>;
  watch<R extends Range | KeyOf<StandardSchemaV1>>(
    range: R,
    options?: Watching,
  ): AsyncIterable<Change<Value<R>>>;
  /** Lists the open conflicts of a prefix or a key; left out, all. */
  conflicts(
    of?: { readonly prefix?: string; readonly key?: string },
    options?: Reading,
  ): AsyncIterable<Conflict>;
  /** Ends a conflict on all clusters. Returns the version of its key. */
  decide<const O extends Strict<O, Call & Versioned> = Call & Versioned>(
    id: string,
    take: "lost" | "shown",
    options?: O,
  ): Promise<string>;
  mirror<T = unknown>(range: PlainRange, options?: Call): Promise<Mirror<Named<T>>>;
  mirror<R extends Range>(range: R, options?: Call): Promise<Mirror<Value<R>>>;
  atomic(): Atomic;
  /** Runs until nobody else has changed what it read. */
  transaction<T>(run: (tx: Transaction) => T | Promise<T>, options?: Committing): Promise<T>;
  /** Names a queue, and the attempts and backoff of the items that it adds. It sends no request. */
  queue<T = unknown>(name: string, defaults?: Retrying): Queue<T>;
  /** As above, with a schema for its items. */
  queue<K extends Key>(name: K, defaults?: Retrying): Queue<Value<K>, Input<K>>;
  /** Grants a lease, or adopts the one with an ID, and renews it until it is disposed of or the client closes. */
  lease(ttl: Duration | { readonly id: string }, options?: LeaseOptions): Promise<Lease>;
  /** Runs while it holds a lock. Without `wait` it waits as long as it takes. Its key is `prefix` or "lock/", and its name. */
  lock<T>(
    name: string,
    run: (lock: HeldLock) => T | Promise<T>,
    options?: LockOptions,
  ): Promise<T>;
  /** Highest version that this client has seen, for `connect` in another place. */
  readonly session: string;
  /** Waits for the calls under way and closes the client, as disposing of it does. */
  close(): Promise<void>;
}

/** A likely mistake that the server or the client has noticed. It does not change the result. */
export interface Warning {
  readonly code: string;
  readonly message: string;
}

/** Options of {@linkcode connect}. */
export interface ConnectOptions {
  /** Access token, or a function that returns the one for the next request. The function may be async. */
  readonly token?: string | (() => string | PromiseLike<string>);
  /** Sends the token to `http://` URLs beyond loopback, for a proxy or service mesh that encrypts the connection. */
  readonly plaintextTokens?: boolean;
  /** Time for each call with all its tries; "10s" if left out. */
  readonly timeout?: Duration;
  /** Session of another client: reads see at least what that one saw. */
  readonly session?: string;
  /** Reads integers beyond 2^53 as bigints, and accepts bigints in values. */
  readonly bigint?: boolean;
  /** Reads integers beyond 2^53 as the nearest number. Without this or `bigint`, a read that would round one fails. */
  readonly roundIntegers?: boolean;
  /** Set to false to use only the given URLs, in order, instead of the leader of each key or the nearest node. */
  readonly routing?: boolean;
  /** Receives every warning. By default, `console.warn` prints each different one once. */
  readonly onWarning?: (warning: Warning) => void;
  /** A certificate authority to trust besides the runtime's, as a path or as PEM text; `ANKYLO_TLS_CA` if left out. */
  readonly tlsCa?: string;
  /** Sends the requests in place of the client's own connections: for a proxy, or `memory()` in tests. */
  readonly fetch?: typeof fetch;
}

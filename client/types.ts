/**
 * The types that programs see: keys, values, options, and the client itself.
 *
 * @module
 */
import type { AnkyloError } from "./errors.ts";

/** A duration such as `30s`, `1.5h` or `1h30m`. */
export type Duration = `${"" | `${number}${"w" | "d" | "h" | "m"}`}${number}${
  | "ms"
  | "s"
  | "m"
  | "h"
  | "d"
  | "w"}`;

/** A schema of any library that follows https://standardschema.dev. */
export interface StandardSchemaV1<Input = unknown, Output = Input> {
  /** Its properties. */
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** Result of a schema: a value, or the reasons why there is none. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | {
    readonly issues: readonly {
      readonly message: string;
      readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
    }[];
  };

/** A key whose value has a schema. */
export interface KeyOf<Schema extends StandardSchemaV1> {
  readonly key: string;
  readonly schema: Schema;
}

/** The keys behind a prefix. Call it with the rest of a key. */
export interface Keys<Schema extends StandardSchemaV1> {
  (rest: string): KeyOf<Schema>;
  readonly prefix: string;
  readonly schema: Schema;
}

/** A key: text, or `user("1")`. */
export type Key = string | KeyOf<StandardSchemaV1>;

/** A range of keys, in the order of their UTF-8 bytes. `start` is in, `end` is out. */
export type Range = Keys<StandardSchemaV1> | {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
};

/** A range without a schema, whose type of values the caller may name. */
type PlainRange = Exclude<Range, Keys<StandardSchemaV1>> & { readonly schema?: undefined };

/** `T`, but only if the caller names it: it is never inferred from the use of a result. */
type Named<T> = [T][T extends unknown ? 0 : never];

/** A version, a time, or text such as `2026-11-23T08:00:00Z` or `5m` (ago). */
export type Moment = string | Date;

/** Type of the values that are read from a key or a range. */
export type Value<Named> = Named extends
  { readonly schema: StandardSchemaV1<unknown, infer Output> } ? Output
  : unknown;

/** Type of the values that can be written to a key. */
export type Input<Named> = Named extends { readonly schema: StandardSchemaV1<infer Given, unknown> }
  ? Given
  : unknown;

/** Options of every call. */
export interface Call {
  /** Ends the call: it rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Time for the call with all its tries. */
  readonly timeout?: Duration;
  /** Called before each answer about a range of which the token may read only a part. */
  readonly onCut?: () => void;
}

/** Options of a write that the server applies only if the key exists and its value meets all conditions. */
export interface Conditional {
  /** A plain number is tested as the field `value`. They fail for any other value that is not a document. */
  readonly where?: readonly Condition[];
  /** Also applies the write if the key does not exist. It needs `where`. */
  readonly orAbsent?: boolean;
}

type ValueRequirement = Conditional & Required<Pick<Conditional, "where">>;

interface Merging {
  /** Creates the document if the key does not exist. */
  readonly upsert?: boolean;
}

/** Options of `add`, `min` and `max` in a commit. */
export type ArithmeticOptions = Pick<AddOptions, "field" | "ttl" | "window">;

/** Options of `add`, `min` and `max`. */
export interface AddOptions extends Call, Conditional {
  /** A field of the document, such as `price.net`, instead of the whole value. */
  readonly field?: string;
  readonly ttl?: Duration;
  /** A TTL that applies only if the key is created. */
  readonly window?: Duration;
}

interface Storing extends Lifetime {
  /** Keeps the current expiration, which a set otherwise removes. */
  readonly keepTtl?: boolean;
  readonly contentType?: string;
}

type Patching = Call & Conditional & { readonly ifVersion?: string };

/** Options of a commit. */
export interface Committing extends Call {
  /** Appears in the history of the written keys. */
  readonly label?: string;
}

/** A JSON Merge Patch (RFC 7396): the fields to change, and null for those to remove. */
export type MergePatch<T = unknown> = T extends readonly unknown[] ? T
  : T extends object ? { readonly [Field in keyof T]?: MergePatch<T[Field]> | null }
  : T;

/** An operation of a JSON Patch (RFC 6902). Paths are JSON Pointers, such as `/tags/0`. */
export type PatchOperation =
  | { readonly op: "add" | "replace" | "test"; readonly path: string; readonly value: unknown }
  | { readonly op: "move" | "copy"; readonly path: string; readonly from: string }
  | { readonly op: "remove"; readonly path: string };

/** Options of a read. */
export interface Reading extends Call {
  /** Lets any node answer that is no further behind. Left out, the read sees the newest. `any` needs no leader. */
  readonly maxStaleness?: Duration | "any";
}

/** Options of a read that may see the past. */
export interface Getting extends Reading {
  readonly at?: Moment;
}

/** A value that a field can be compared with. */
export type Scalar = string | number | boolean;

/** A condition on a field, such as `["address.city", "=", "Wien"]`. `["email"]` is there, `["!email"]` is not. A string is sent unescaped. */
export type Condition =
  | string
  | readonly [field: string]
  | readonly [
    field: string,
    operator: "=" | "!=" | "<" | "<=" | ">" | ">=" | "^=",
    value: Scalar | bigint,
  ]
  | readonly [field: string, operator: ":", values: readonly (Scalar | bigint)[]];

/** Options of a read of a range. */
export interface Filtering extends Getting {
  /** All must hold. */
  readonly where?: readonly Condition[];
  /** The fields of the index to read through; empty for none. Left out, the planner chooses. */
  readonly index?: readonly string[];
}

/** Options of a list. */
export interface Listing extends Filtering {
  readonly limit?: number;
  readonly reverse?: boolean;
  /** The last key of the page before. Not with `order`, for which there is `page`. */
  readonly after?: string;
  /** Up to four fields, such as `["-lat", "name"]`; `-` is falling. */
  readonly order?: readonly string[];
  /** Receives the error for each value that fails the schema, which is then skipped. It counts towards `limit`. */
  readonly onInvalid?: (error: AnkyloError) => void;
}

/** A way to run a query, with the entries that it should examine and their cost. */
export interface Plan {
  readonly plan: string;
  readonly estimated: number;
  readonly cost: number;
}

/** The way in which a query has run. */
export interface Explanation extends Plan {
  readonly rivals: readonly Plan[];
  readonly examined: number;
  readonly matched: number;
  /** Values that are not valid JSON, among the first `validated` of the range. Older servers omit both. */
  readonly invalidJson?: number;
  readonly validated?: number;
  readonly partitions: { readonly read: number; readonly of: number } | null;
  readonly statistics: { readonly age: string; readonly changed: number } | null;
  readonly advice: string | null;
}

/** A stored value. */
export interface Entry<Stored = unknown> {
  readonly key: string;
  readonly value: Stored;
  /** Version of the write. Later ones are greater, as text too. */
  readonly version: string;
  readonly expiresAt: Date | null;
  /** ID of the lease that the key is attached to. */
  readonly lease?: string;
}

/**
 * Change of a key, or the drop of a partition: all keys that begin with `prefix` are gone. If a write came over a
 * link, `cluster` names where it was made.
 *
 * To resume after a change, pass its `cursor` as `from`. Unlike `version`, it also works within a commit.
 */
export type Change<Stored = unknown> =
  | (
    & { readonly type: "set"; readonly cluster?: string; readonly prev?: Entry<Stored> | null }
    & { readonly cursor: string }
    & Entry<Stored>
  )
  | {
    readonly type: "delete" | "expire" | "conflict";
    readonly key: string;
    readonly version: string;
    readonly cursor: string;
    readonly cluster?: string;
    readonly prev?: Entry<Stored> | null;
  }
  | {
    readonly type: "drop";
    readonly prefix: string;
    readonly key?: undefined;
    readonly version: string;
    readonly cursor: string;
  };

/** Options of `watch`. */
export interface Watching extends Call {
  /** Starts after a change's `cursor`, a version or a time, instead of now. */
  readonly from?: Moment;
  /** Starts with a `set` for each existing key. */
  readonly initial?: boolean;
  /** Called after the last of those, with the version from which a later watch can resume. */
  readonly onReady?: (version: string) => void;
  /** Adds the previous entry, or null, to each change. */
  readonly prev?: boolean;
  readonly conflicts?: boolean;
  /** Receives the error for each value that fails the schema. The change, or only its `prev`, is then omitted. */
  readonly onInvalid?: (error: AnkyloError) => void;
}

/** A version in the history of a key. */
export type Revision<Stored = unknown> =
  & (
    | ({ readonly type: "set" } & Entry<Stored>)
    | {
      readonly type: "delete" | "expire" | "drop";
      readonly key: string;
      readonly version: string;
    }
  )
  & {
    readonly time: Date;
    /** The node that received the write, and the name of its access token. */
    readonly node: string;
    readonly token: string;
    readonly label?: string;
    readonly cluster?: string;
  };

/** Identifies an index. */
export interface IndexName {
  readonly prefix: string;
  readonly fields: readonly string[];
}

/** A secondary index. Its sizes are estimates. */
export interface Index extends IndexName {
  readonly unique: boolean;
  readonly state: "building" | "ready" | "failed";
  /** The keys on which the build of a unique index has failed: two with equal values, or one with too many. */
  readonly duplicates: readonly string[];
  readonly entries: number;
  readonly sizeBytes: number;
}

/** A key, or the common prefix of several. */
export interface Child {
  readonly name: string;
  readonly isFolder: boolean;
}

/** A write that has lost to one of a linked cluster. No schema checks the values. */
export interface Conflict {
  /** The same on all clusters. */
  readonly id: string;
  readonly key: string;
  readonly shown: ConflictSide;
  readonly lost: ConflictSide;
}

/** One of the two writes of a conflict. */
export interface ConflictSide {
  readonly op: "set" | "delete" | "add";
  readonly value: unknown;
  readonly cluster: string;
  /** Of `shown` that of the key, for `ifVersion`; of `lost` that in its cluster. */
  readonly version: string | null;
  readonly time: Date;
  /** Name of the access token. */
  readonly token: string;
}

/** Entries of a range, page by page. */
export interface Entries<Stored> extends AsyncIterable<Entry<Stored>> {
  toArray(): Promise<Entry<Stored>[]>;
}

interface Items<Item> extends AsyncIterable<Item> {
  toArray(): Promise<Item[]>;
}

/** One page of a list. */
export interface Page<Stored> {
  readonly entries: Entry<Stored>[];
  /** Continues the list from any client, while `version` is retained. Null on the last page. */
  readonly cursor: string | null;
  /** The version that all pages show. */
  readonly version: string;
}

type Paging = Listing & { readonly cursor?: string | null };
type Selection = { readonly select: readonly string[] };
type KeysOnly = { readonly keysOnly: true };
type CurrentListing = Omit<Listing, keyof Getting>;
type HistoryOptions = Reading & { readonly limit?: number };

/** Values of a range, kept up to date. The keys do not have the prefix of the range. */
export interface Mirror<Stored> extends ReadonlyMap<string, Stored>, AsyncDisposable {
  /** Time at which a node was heard last: some seconds ago at most, unless none can be reached. */
  readonly heardAt: Date;
  /** Set once it follows no more, because its token has ended. The values stay as they were. */
  readonly error?: Error;
  /** Stops following changes, as disposing of the mirror does. */
  close(): Promise<void>;
}

/** What a check is about, and what it requires. */
export type Checked = Key | Range;
export type Requirement = string | null | ValueRequirement | {
  readonly unchangedSince: string;
};

/** Writes that happen together or not at all. They apply in order, after checks and reads. */
export interface Atomic extends Enqueues, Acknowledges {
  set<K extends Key>(key: K, value: Input<K>, options?: Storing): this;
  delete(key: Key): this;
  add(key: Key, n?: number | bigint, options?: ArithmeticOptions): this;
  min(key: Key, n: number | bigint, options?: ArithmeticOptions): this;
  max(key: Key, n: number | bigint, options?: ArithmeticOptions): this;
  append(key: Key, value: string | Uint8Array, options?: { readonly ttl?: Duration }): this;
  touch(key: Key, ttl: Duration): this;
  merge<K extends Key>(key: K, patch: MergePatch<Input<K>>, options?: Merging): this;
  patch(key: Key, operations: readonly PatchOperation[]): this;
  /** Requires a version of a key (null: no value), or a value that meets conditions. */
  check(key: Key, required: string | null | ValueRequirement): this;
  /** Requires that no key in a range was created, changed, deleted or has expired after a version. */
  check(range: Range, required: { readonly unchangedSince: string }): this;
  /** Requires that a lock or a lease is still held. Otherwise the commit rejects with `gone`. */
  fence(held: Fence): this;
  /** Adds a key to the `reads` of `execute`. */
  read(key: Key): this;
  /** Returns the new version. */
  commit(options?: Committing): Promise<string>;
  /** Commits too. `results` has the number of each `add`, `min` and `max`, and whether each `touch` found its key. */
  execute(options?: Committing): Promise<{
    readonly version: string;
    readonly results: (number | bigint | boolean)[];
    /** No schema checks them. */
    readonly reads: (Entry | undefined)[];
    /** The result of each `enqueue`, if there is any. */
    readonly jobs?: AddedJob[];
  }>;
}

/** An entry as a transaction sees it. Its own writes have no version yet. */
export type TransactionEntry<Stored = unknown> = Omit<Entry<Stored>, "version"> & {
  readonly version: string | null;
};

/** One run of a transaction. It reads one version, and what it has written itself. */
export interface Transaction extends Enqueues, Acknowledges {
  set<K extends Key>(key: K, value: Input<K>, options?: Storing): this;
  delete(key: Key): this;
  add(key: Key, n?: number | bigint, options?: ArithmeticOptions): this;
  min(key: Key, n: number | bigint, options?: ArithmeticOptions): this;
  max(key: Key, n: number | bigint, options?: ArithmeticOptions): this;
  append(key: Key, value: string | Uint8Array, options?: { readonly ttl?: Duration }): this;
  touch(key: Key, ttl: Duration): this;
  merge<K extends Key>(key: K, patch: MergePatch<Input<K>>, options?: Merging): this;
  patch(key: Key, operations: readonly PatchOperation[]): this;
  get<T = unknown>(key: string): Promise<Named<T> | undefined>;
  get<K extends Key>(key: K): Promise<Value<K> | undefined>;
  getEntry<T = unknown>(key: string): Promise<TransactionEntry<Named<T>> | undefined>;
  getEntry<K extends Key>(key: K): Promise<TransactionEntry<Value<K>> | undefined>;
  /** Lists a range, and reruns the transaction if the part that was read changes. */
  list(range: Range, options: CurrentListing & KeysOnly): Items<TransactionEntry<undefined>>;
  list<T = Record<string, unknown>>(
    range: Range,
    options: CurrentListing & Selection,
  ): Items<TransactionEntry<Named<T>>>;
  list<T = unknown>(range: PlainRange, options?: CurrentListing): Items<TransactionEntry<Named<T>>>;
  list<R extends Range>(range: R, options?: CurrentListing): Items<TransactionEntry<Value<R>>>;
  /** Counts a range, and reruns the transaction if it changes. */
  count(range: Range, options?: Omit<Filtering, keyof Getting>): Promise<number>;
  /** Tests the stored value at commit, without reading it. A failure throws `conflict` instead of a rerun. */
  check(key: Key, required: string | null | ValueRequirement): this;
  /** Requires that a lock or a lease is still held at commit. A failure throws `gone` instead of a rerun. */
  fence(held: Fence): this;
}

/** The fields for each aggregate function. */
export interface Totaling {
  readonly sum?: readonly string[];
  readonly avg?: readonly string[];
  readonly min?: readonly string[];
  readonly max?: readonly string[];
}

/** A count, and the requested totals by field. With the option `bigint`, one beyond 2^53 is a bigint, as in values. */
export type Totals<T> =
  & { readonly count: number }
  & {
    readonly [Kind in keyof T & keyof Totaling]: Record<
      Extract<T[Kind], readonly string[]>[number],
      number | null | (Kind extends "min" | "max" ? string : never)
    >;
  };

/** A lock or a lease that this client renews. */
export interface Holding {
  /** Aborts before it can expire, once it is found to have ended, or when the caller gives up. */
  readonly signal: AbortSignal;
  /** Time for which it cannot expire, even if no further renewal succeeds. */
  readonly remainingMs: number;
}

/** A lease that renews itself. Disposing of it revokes it; if that fails, it expires. */
export interface Lease extends Holding, AsyncDisposable {
  readonly id: string;
  readonly ttlMs: number;
  /**
   * Resolves with the reason once renewals have stopped for good. They continue after `signal` has aborted for lack of
   * a response, because leases outlast an outage of the cluster.
   */
  readonly ended: Promise<unknown>;
  /** Ends the lease, which deletes its keys. */
  revoke(options?: Call): Promise<void>;
}

/** Options of `lease` and `lock`. */
export interface LeaseOptions extends Call {
  /** Time that the holder needs to stop: `signal` aborts this much earlier. At most a third of the TTL. */
  readonly grace?: Duration;
}

/** How long a value lasts: for a time, or as long as a lease or the lease with an ID. */
export interface Lifetime {
  readonly ttl?: Duration;
  readonly lease?: Lease | string;
}

/** A lock that is held. */
export interface HeldLock extends Holding {
  /** The key of the lock, such as `lock/nightly`. */
  readonly key: string;
  /** Grows with every holder. */
  readonly token: string;
  /** Aborts when the lock is lost or about to be, or the caller gives up. */
  readonly signal: AbortSignal;
}

/** A lock or a lease that a commit depends on. Another process may hold it. */
export type Fence = Pick<HeldLock, "key" | "token"> | Pick<Lease, "id">;

/** Options of `lock`. */
export interface LockOptions extends LeaseOptions {
  /** TTL of the lock; "30s" if left out. */
  readonly lease?: Duration;
  readonly wait?: Duration;
  readonly prefix?: string;
  /** Name that `ankylo locks` and other contenders see. */
  readonly holder?: string;
}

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
  set<K extends Key>(
    key: K,
    value: Input<K>,
    options?: Call & Conditional & Storing & { readonly ifVersion?: string | null },
  ): Promise<string>;
  /** Tells whether there was a value. */
  delete(key: Key, options?: Patching): Promise<boolean>;
  /** Returns the new number. `window` is a ttl that counts from the first `add`. */
  add(key: Key, n: bigint, options?: AddOptions): Promise<bigint>;
  /** As above, for sums up to 2^53. */
  add(key: Key, n?: number, options?: AddOptions): Promise<number>;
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
    options?: Call & Conditional & { readonly ttl?: Duration },
  ): Promise<string>;
  /** Gives a value another time to live. Tells whether there was one. */
  touch(key: Key, ttl: Duration, options?: Call & Conditional): Promise<boolean>;
  /** Changes fields of a document and keeps its TTL. A schema checks the result first. Returns the new entry. */
  merge<K extends Key>(
    key: K,
    patch: MergePatch<Input<K>>,
    options: Patching & Merging & { readonly returning: true },
  ): Promise<Entry<Value<K>>>;
  /** As above, but returns the new version. */
  merge<K extends Key>(
    key: K,
    patch: MergePatch<Input<K>>,
    options?: Patching & Merging,
  ): Promise<string>;
  /** As `merge`, with a JSON Patch. A failed `test` or a missing path throws `conflict`. */
  patch<K extends Key>(
    key: K,
    operations: readonly PatchOperation[],
    options: Patching & { readonly returning: true },
  ): Promise<Entry<Value<K>>>;
  patch(key: Key, operations: readonly PatchOperation[], options?: Patching): Promise<string>;
  /** Lists the retained versions of a key, newest first. */
  history(
    key: Key,
    options: HistoryOptions & { readonly values: false },
  ): Items<Revision<undefined>>;
  history<T = unknown>(key: string, options?: HistoryOptions): Items<Revision<Named<T>>>;
  history<K extends Key>(key: K, options?: HistoryOptions): Items<Revision<Value<K>>>;
  /** Writes the value that a key had earlier. Returns the new version. */
  revert(
    key: Key,
    to: Moment,
    options?: Call & {
      readonly ttl?: Duration;
      readonly ifVersion?: string | null;
      /** Attaches the key to the lease that it had then, and fails if that has ended. By default it is detached. */
      readonly keepLease?: boolean;
    },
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
  explain(range: Range, options?: Listing): Promise<Explanation>;
  /** Returns the number of keys that were deleted. */
  deleteAll(range: Range, options?: Call): Promise<number>;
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
  decide(
    id: string,
    take: "lost" | "shown",
    options?: Call & { readonly ifVersion?: string | null },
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
  /** Access token, or a function that returns the one for the next request. */
  readonly token?: string | (() => string);
  /** Time for each call with all its tries; "10s" if left out. */
  readonly timeout?: Duration;
  /** Session of another client: reads see at least what that one saw. */
  readonly session?: string;
  /** Reads integers beyond 2^53 as bigints, and accepts bigints in values. */
  readonly bigint?: boolean;
  /** Set to false to use only the given URLs, in order, instead of the leader of each key. */
  readonly routing?: boolean;
  /** Receives every warning. By default, `console.warn` prints each different one once. */
  readonly onWarning?: (warning: Warning) => void;
  /** Sends the requests: `memory()` in tests. */
  readonly fetch?: typeof fetch;
}

/** How often an item is delivered before it moves to the dead-letter queue. */
export interface Retrying {
  /** 6 by default, at most 99. */
  readonly attempts?: number;
  /** Up to ten delays after failed attempts. The last one repeats. */
  readonly backoff?: Duration | readonly Duration[];
}

/** Options of a new item. */
export interface Enqueuing extends Retrying {
  /** Up to 128 bytes; generated by default. Nothing is added while a job with this ID is waiting or running. */
  readonly jobId?: string;
  /** Time before the item becomes available. */
  readonly delay?: Duration;
}

/** Adds items in a commit. */
export interface Enqueues {
  /** Adds an item if the commit succeeds. */
  enqueue<Given>(queue: Queue<unknown, Given>, value: NoInfer<Given>, options?: Enqueuing): this;
  /** As above, by name. */
  enqueue<K extends Key>(queue: K, value: Input<K>, options?: Enqueuing): this;
}

/** Acknowledges jobs in a commit. */
export interface Acknowledges {
  /**
   * Acknowledges a handler's job or an item from `take` if the commit succeeds. If the delivery was lost, nothing is
   * written, and the commit rejects with `gone`.
   */
  ack(job: Job | LeasedItem): this;
  /** As above, by the item's current ID. */
  ack(queue: Queue<unknown, never>, item: { readonly id: string } | string): this;
}

/** The result of an enqueue. */
export interface AddedJob {
  readonly id: string;
  /** Undefined while the cluster has a node of release 0.2.0 or older. */
  readonly jobId: string;
  /** False if a job with this ID was already waiting or running. */
  readonly added: boolean;
}

/** Options of `purge`. */
export interface Purging {
  /** "dead" by default. "waiting" selects ready and delayed jobs. */
  readonly state?: "dead" | "waiting";
  readonly limit?: number;
}

/** Options of `take`. */
export interface Taking extends Call {
  /** Time until the item is redelivered; "30s" by default. */
  readonly lease?: Duration;
  /** Waits this long for an item, at most "5m". */
  readonly wait?: Duration;
}

/** Options of `release`. */
export interface Releasing {
  /** Shown on the next take and on the dead item. */
  readonly reason?: string;
  /** Replaces the backoff. */
  readonly delay?: Duration;
  /** Moves the item to the dead-letter queue, whatever attempts it has left. */
  readonly dead?: boolean;
  /** Does not count the attempt, and skips the backoff. Overrides `dead`. */
  readonly interrupted?: boolean;
}

/** An item of a queue. */
export interface QueueItem<T = unknown> {
  /** Changes with each lease and extension. */
  readonly id: string;
  /** The same in every attempt. Undefined while the cluster has a node of release 0.2.0 or older. */
  readonly jobId: string;
  readonly value: T;
  /** Attempts so far, including the current one. */
  readonly tries: number;
  /** Why a worker last released it. */
  readonly reason?: string;
}

/** A leased item. `extend` updates its `id` and `until`. */
export interface LeasedItem<T = unknown> extends QueueItem<T> {
  readonly until: Date;
}

/** The state of a job that is neither acknowledged nor cancelled. */
export type JobState = "ready" | "delayed" | "running" | "dead";

/** A job that was looked up by its ID. */
export interface JobStatus extends QueueItem {
  readonly state: JobState;
  /** When it became or becomes available. */
  readonly due: Date;
}

/** The depth of a queue. The server caches parts of counts above 10,000. */
export interface QueueStats {
  readonly ready: number;
  /** Items that wait for their delay, or for a retry after a release. */
  readonly delayed: number;
  readonly leased: number;
  readonly dead: number;
  /** Jobs in any state that a linked cluster runs; absent if there are none. */
  readonly remote?: number;
  /** Time for which the first item has been ready; null if none is. */
  readonly oldestAgeMs: number | null;
}

/** An item that a worker's handler processes. */
export interface Job<T = unknown> extends Omit<QueueItem<T>, "id"> {
  /** Aborts before another worker can get the item, once the job is found cancelled, and when the worker is aborted. */
  readonly signal: AbortSignal;
  /** Fails the attempt with these options once the handler ends, whether it returns or throws. */
  release(options?: Releasing): void;
}

/** Options of `work`. */
export interface WorkOptions {
  /** Handlers that run at once; 1 by default. */
  readonly concurrency?: number;
  /** Time after which the items of a crashed worker are redelivered; "30s" by default. */
  readonly lease?: Duration;
  /** Stops the worker at once, as the end of the grace of `stop` does. */
  readonly signal?: AbortSignal;
  /** Hears of failed handlers, lost items and outages. By default they are printed. */
  readonly onError?: (error: unknown, job?: Job) => void;
}

/** A running worker. Disposing of it stops it. */
export interface QueueWorker extends AsyncDisposable {
  /** Resolves once it has stopped and every handler has ended. Rejects if it cannot go on, such as without permission. */
  readonly done: Promise<void>;
  /**
   * Stops taking items, and waits for the running jobs. After `grace`, it aborts their signals, releases them without
   * counting the attempt, and returns within a second.
   */
  stop(options?: { readonly grace?: Duration }): Promise<void>;
}

/** A work queue with at-least-once delivery. */
export interface Queue<T = unknown, Given = T> {
  readonly name: string;
  /** The dead-letter queue, a queue of its own. */
  readonly dead: Queue<T, Given>;
  /** Enqueues a value, and returns its ID. Calls keep their order. */
  add(value: Given, options?: Enqueuing & Call): Promise<string>;
  /** As `add`, but also returns the job ID, and whether the job was a duplicate. */
  addJob(value: Given, options?: Enqueuing & Call): Promise<AddedJob>;
  /** Leases up to `limit` items. One that fails the schema is released instead. */
  take(options: Taking & { readonly limit: number }): Promise<LeasedItem<T>[]>;
  /** Leases the next item, if there is one. */
  take(options?: Taking): Promise<LeasedItem<T> | undefined>;
  /** Deletes an item. Returns false if it was redelivered or acknowledged before. */
  ack(item: { readonly id: string } | string, options?: Call): Promise<boolean>;
  /** Fails an attempt. Returns false if the item was redelivered or acknowledged before. */
  release(item: { readonly id: string } | string, options?: Releasing & Call): Promise<boolean>;
  /** Renews a lease, and returns the new ID. Rejects with `gone` if the item is lost. */
  extend(item: { readonly id: string } | string, lease?: Duration, options?: Call): Promise<string>;
  /** Returns a waiting, running or dead job. No schema checks it. */
  job(jobId: string, options?: Call): Promise<JobStatus | undefined>;
  /** Deletes a job, even a running one. Returns the state that it had; undefined if there is no such job. */
  cancel(jobId: string, options?: Call): Promise<JobState | undefined>;
  /** Returns the first items, 100 by default, without leasing them. No schema checks them. */
  peek(options?: Call & { readonly limit?: number }): Promise<QueueItem[]>;
  /** Returns the depth. `fresh` bypasses the server's cache. */
  stats(options?: Call & { readonly fresh?: boolean }): Promise<QueueStats>;
  /** Requeues all dead items, the oldest `limit`, or the one with an `id`. Returns their number. */
  redrive(options?: Call & { readonly limit?: number; readonly id?: string }): Promise<number>;
  /** Deletes dead or waiting jobs, but never running ones. Returns their number. */
  purge(options?: Purging & Call): Promise<number>;
  /** Takes over the jobs of a lost or unlinked cluster; with `force`, of any. Returns their number. */
  adopt(cluster: string, options?: Call & { readonly force?: boolean }): Promise<number>;
  /** Runs a handler for each item. An item is acknowledged if it returns, and released if it throws. */
  work(handler: (job: Job<T>) => unknown, options?: WorkOptions): QueueWorker;
}

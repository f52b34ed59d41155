/**
 * The types that programs see: keys, values, options, and the client itself.
 *
 * @module
 */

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
  | { readonly issues: readonly { readonly message: string }[] };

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

/** Options of `add`. */
export interface AddOptions extends Call {
  readonly ttl?: Duration;
  readonly window?: Duration;
}

/** Options of a read. */
export interface Reading extends Call {
  /** Lets any node answer that is no further behind. Left out, the read sees the newest. */
  readonly maxStaleness?: Duration;
}

/** A value that a field can be compared with. */
export type Scalar = string | number | boolean;

/** A condition on a field, such as `["address.city", "=", "Wien"]`. `["email"]` is there, `["!email"]` is not. */
export type Condition =
  | readonly [field: string]
  | readonly [
    field: string,
    operator: "=" | "!=" | "<" | "<=" | ">" | ">=" | "^=",
    value: Scalar | bigint,
  ]
  | readonly [field: string, operator: ":", values: readonly (Scalar | bigint)[]];

/** Options of a read of a range. */
export interface Filtering extends Reading {
  /** All must hold. */
  readonly where?: readonly Condition[];
  /** The fields of the index to read through; empty for none. Left out, the planner chooses. */
  readonly index?: readonly string[];
}

/** Options of a list. */
export interface Listing extends Filtering {
  readonly limit?: number;
  readonly reverse?: boolean;
  /** The last key of the page before. Not with `order`. */
  readonly after?: string;
  /** Up to four fields, such as `["-lat", "name"]`; `-` is falling. */
  readonly order?: readonly string[];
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
}

/**
 * Change of a key, or the drop of a partition: all keys that begin with `prefix` are gone. If a write came over a
 * link, `cluster` names where it was made.
 */
export type Change<Stored = unknown> =
  | ({ readonly type: "set"; readonly cluster?: string } & Entry<Stored>)
  | {
    readonly type: "delete" | "expire" | "conflict";
    readonly key: string;
    readonly version: string;
    readonly cluster?: string;
  }
  | {
    readonly type: "drop";
    readonly prefix: string;
    readonly key?: undefined;
    readonly version: string;
  };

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

/** Values of a range, kept up to date. The keys do not have the prefix of the range. */
export interface Mirror<Stored> extends ReadonlyMap<string, Stored>, AsyncDisposable {
  /** Time at which a node was heard last: some seconds ago at most, unless none can be reached. */
  readonly heardAt: Date;
  /** Set once it follows no more, because its token has ended. The values stay as they were. */
  readonly error?: Error;
}

/** Writes that happen together or not at all. */
export interface Atomic {
  /** Requires a version of a key; null: no value. */
  check(key: Key, version: string | null): this;
  set<K extends Key>(key: K, value: Input<K>, options?: Lifetime): this;
  delete(key: Key): this;
  add(key: Key, n?: number | bigint): this;
  min(key: Key, n: number | bigint): this;
  max(key: Key, n: number | bigint): this;
  /** Returns the new version. */
  commit(options?: Call): Promise<string>;
}

/** One run of a transaction. It reads one version, and what it has written itself. */
export interface Transaction {
  get<K extends Key>(key: K): Promise<Value<K> | undefined>;
  set<K extends Key>(key: K, value: Input<K>, options?: Lifetime): this;
  delete(key: Key): this;
  add(key: Key, n?: number | bigint): this;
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
  /** Grows with every holder. */
  readonly token: string;
  /** Aborts when the lock is lost or about to be, or the caller gives up. */
  readonly signal: AbortSignal;
}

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
  get<K extends Key>(key: K, options?: Reading): Promise<Value<K> | undefined>;
  getEntry<K extends Key>(key: K, options?: Reading): Promise<Entry<Value<K>> | undefined>;
  /** Returns the new version. `ifVersion: null` writes only where there is no value. */
  set<K extends Key>(
    key: K,
    value: Input<K>,
    options?: Call & Lifetime & { readonly ifVersion?: string | null },
  ): Promise<string>;
  /** Tells whether there was a value. */
  delete(key: Key, options?: Call & { readonly ifVersion?: string }): Promise<boolean>;
  /** Returns the new number. `window` is a ttl that counts from the first `add`. */
  add(key: Key, n: bigint, options?: AddOptions): Promise<bigint>;
  /** As above, for sums up to 2^53. */
  add(key: Key, n?: number, options?: AddOptions): Promise<number>;
  /** Gives a value another time to live. Tells whether there was one. */
  touch(key: Key, ttl: Duration, options?: Call): Promise<boolean>;
  /** Lists some fields of each value. No schema checks them. */
  list(
    range: Range,
    options: Listing & { readonly select: readonly string[] },
  ): Entries<Record<string, unknown>>;
  /** Lists a range as it is at one moment. */
  list<R extends Range>(range: R, options?: Listing): Entries<Value<R>>;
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
  /** Tells of every change after the version `from`; left out, from now on. With `conflicts`, of those too. */
  watch<R extends Range>(
    range: R,
    options?: Call & { readonly from?: string; readonly conflicts?: boolean },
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
  mirror<R extends Range>(range: R, options?: Call): Promise<Mirror<Value<R>>>;
  atomic(): Atomic;
  /** Runs until nobody else has changed what it read. */
  transaction<T>(run: (tx: Transaction) => T | Promise<T>, options?: Call): Promise<T>;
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
}

/** A likely mistake that the server has noticed. It does not change the result. */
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
  /** Receives the warnings of the first response with each code; `console.warn` by default. */
  readonly onWarning?: (warning: Warning) => void;
  /** Sends the requests: `memory()` in tests. */
  readonly fetch?: typeof fetch;
}

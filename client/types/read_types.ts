/**
 * The options and results of reads, queries and indexes.
 *
 * @module
 */
import type { AnkyloError } from "../core/errors.ts";
import type { Call, Duration, Moment } from "./key_types.ts";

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

/** A condition on a field, such as `["address.city", "=", "Wien"]`. `["email"]` is there, `["!email"]` is not. `nocase(name)` ignores case. A string is sent unescaped. */
export type Condition =
  | string
  | readonly [field: string]
  | readonly [
    field: string,
    operator: "=" | "!=" | "<" | "<=" | ">" | ">=" | "^=" | "*=",
    value: Scalar | bigint,
  ]
  | readonly [field: string, operator: ":", values: readonly (Scalar | bigint)[]]
  | { readonly or: readonly Condition[] }
  | { readonly and: readonly Condition[] };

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
  /** The last key of the page before. With `order`: the `after` of a page, or the last sort values and then the key. */
  readonly after?: string | readonly (Scalar | bigint | null)[];
  /** Up to four fields, such as `["-lat", "name"]`; `-` is falling. `["-."]` ranks counters. */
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
  /** Values that are not valid JSON, among the first `validated` of the range. */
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

/** Identifies an index. */
export interface IndexName {
  /** If one segment is `*`, each tenant is indexed separately, and unique values are unique within it. */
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

/** Entries of a range, page by page. */
export interface Entries<Stored> extends AsyncIterable<Entry<Stored>> {
  toArray(): Promise<Entry<Stored>[]>;
}

export interface Items<Item> extends AsyncIterable<Item> {
  toArray(): Promise<Item[]>;
}

/** One page of a list. */
export interface Page<Stored> {
  readonly entries: Entry<Stored>[];
  /** Continues the list from any client, while `version` is retained. Null on the last page. */
  readonly cursor: string | null;
  /** With `order`, unless the page is empty: the position of its last entry. As the option `after`, it never expires. */
  readonly after?: string;
  /** The version that all pages show. */
  readonly version: string;
}

export type Paging = Listing & { readonly cursor?: string | null };
export type Selection = { readonly select: readonly string[] };
export type KeysOnly = { readonly keysOnly: true };
export type CurrentListing = Omit<Listing, keyof Getting>;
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

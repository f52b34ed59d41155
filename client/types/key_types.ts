/**
 * The types of keys, ranges and schemas, and the options of every call.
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
  | "w"
}`;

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

/** The keys that `deleteAll` deletes: a range with at least one bound, or all. */
export type DeletedRange =
  | Keys<StandardSchemaV1>
  | { readonly prefix: string; readonly start?: string; readonly end?: string }
  | { readonly start: string; readonly end?: string }
  | { readonly end: string }
  | { readonly all: true };

/** A range without a schema, whose type of values the caller may name. */
export type PlainRange = Exclude<Range, Keys<StandardSchemaV1>> & { readonly schema?: undefined };

/** `T`, but only if the caller names it: it is never inferred from the use of a result. */
export type Named<T> = [T][T extends unknown ? 0 : never];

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

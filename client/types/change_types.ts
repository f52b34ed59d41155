/**
 * The types of watches, histories, mirrors and conflicts.
 *
 * @module
 */
import type { AnkyloError } from "../core/errors.ts";
import type { Call, Moment } from "./key_types.ts";
import type { Entry, Reading } from "./read_types.ts";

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
  /**
   * Called once a watch without `from` has started, after its initial entries if any. It yields every change after
   * this version.
   */
  readonly onReady?: (version: string) => void;
  /**
   * Called when the watch has started, and every few seconds while nothing changes. Save this cursor like that of a
   * change, or the saved one expires while the range is quiet. The watch waits for a returned promise.
   */
  readonly onProgress?: (cursor: string) => unknown;
  /** Adds the previous entry, or null, to each change. */
  readonly prev?: boolean;
  /** Omits the values, also in `prev`. */
  readonly keysOnly?: boolean;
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
    /** When a replicated write was made in `cluster`. `time` is its arrival. */
    readonly originTime?: Date;
  };

/** A write that has lost to one of a linked cluster. No schema checks the values. */
export interface Conflict {
  /** The same on all clusters. */
  readonly id: string;
  readonly key: string;
  readonly shown: ConflictSide;
  readonly lost: ConflictSide;
  /** What taking the lost write stores, if that differs from it, such as a merged document. */
  readonly taken?: { readonly op: "set" | "delete"; readonly value: unknown };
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

export type HistoryOptions = Reading & { readonly limit?: number };

/** Values of a range, kept up to date. The keys do not have the prefix of the range. */
export interface Mirror<Stored> extends ReadonlyMap<string, Stored>, AsyncDisposable {
  /** Time at which a node was heard last: some seconds ago at most, unless none can be reached. */
  readonly heardAt: Date;
  /** Set once it follows no more, because its token has ended or a value would be rounded. The values stay as they were. */
  readonly error?: Error;
  /** Stops following changes, as disposing of the mirror does. */
  close(): Promise<void>;
}

/**
 * The requests and results of the reads that list retained writes and commits.
 *
 * @module
 */
import type { RoleFlags } from "../model/item_role.ts";
import type { Attribution } from "../model/origin.ts";
import type { StoredValue } from "../model/value.ts";

/** A position among writes, which are sorted by key and then newest first. */
export interface WritePosition {
  readonly key: string;
  readonly version: number;
}

/** Asks for a page of the writes above the version `after`. */
export interface WritesQuestion {
  readonly after: number;
  readonly from?: WritePosition;
  readonly limit: number;
  readonly sizeBytesMax: number;
}

/** A put, or without a value a delete. */
export interface PastWrite extends WritePosition, Attribution {
  readonly value?: StoredValue & RoleFlags;
  /** The value that the key had at `after`. Only its first write on a page has it. */
  readonly base?: StoredValue & RoleFlags & { readonly originTime?: number };
  /** Set between shards if the values have been left out. */
  readonly isDeferred?: true;
}

/** A page of writes. It may be empty although more follow. */
export interface WritesPage {
  readonly writes: readonly PastWrite[];
  /** All dropped partitions that overlap the range, on every page. */
  readonly drops: readonly { readonly prefix: string; readonly version: number }[];
  readonly next?: WritePosition;
  readonly version: number;
}

/** Asks for the commits above the version `after`. About `limit` changes are examined. */
export interface CommitsQuestion {
  readonly after: number;
  readonly limit: number;
}

/** The commits up to the version `through`, oldest first, each with the number of its keys in the range. */
export interface CommitsPage {
  readonly commits: readonly (readonly [version: number, keyCount: number])[];
  readonly through: number;
}

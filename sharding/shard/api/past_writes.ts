/**
 * The requests and results of the reads that list retained writes and commits.
 *
 * @module
 */
import type { RoleFlags } from "../model/item_role.ts";
import type { Attribution } from "../model/origin.ts";
import type { StoredValue, WriterNames } from "../model/value.ts";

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

/** A received write that left the value of its key as it was, and lost no conflict. */
export interface AbsorbedWrite extends WritePosition, WriterNames {
  /** When it was made at its site. Its `version` is that of its arrival. */
  readonly time: number;
  readonly op: "put" | "delete";
}

/** A put, or without a value a delete. */
export interface PastWrite extends WritePosition, Attribution {
  readonly value?: StoredValue & RoleFlags;
  /** The value that the key had at `after`. Only its first write on a page has it. */
  readonly base?: StoredValue & RoleFlags & { readonly originTime?: number };
  /** Set if it may have absorbed a write whose record is vacuumed: a retention rule keeps only values. */
  readonly isUnverified?: true;
  /** Set between shards if the values have been left out. */
  readonly isDeferred?: true;
}

/** A page of writes. It may be empty although more follow. */
export interface WritesPage {
  readonly writes: readonly PastWrite[];
  /** Those between the same positions as `writes`. Release 0.6.0 omits them. */
  readonly absorbed?: readonly AbsorbedWrite[];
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

/**
 * The ObjectStore seam: named objects, as folders and S3 have them. An archive is made of nothing else.
 *
 *  1. A name never gets two contents. So a put whose answer was lost is simply made again.
 *  2. `get` returns the newest content. A listing may be old: it may lack new objects and show deleted ones.
 *  3. A name has parts between "/", of letters, digits and `. _ -`.
 *  4. What was put is durable. What was deleted may come back if the store loses its power.
 *
 * @module
 */

/**
 * The stable codes:
 *
 *  - `store_unavailable`: the store cannot be reached or has no room. The call may be made again.
 *  - `store_refused`: the store does not let us: credentials, rights, or no such bucket or folder.
 *  - `object_damaged`: the bytes are not those that were written, or an object that must be there is missing.
 *  - `key_missing`: the object is encrypted with a key that was not given.
 *  - `not_covered`: the archive has no way to the moment that was asked for.
 *  - `invalid_archive`: what was asked for does not fit the archive or the folder.
 */
export type ArchiveErrorCode =
  | "store_unavailable"
  | "store_refused"
  | "object_damaged"
  | "key_missing"
  | "not_covered"
  | "invalid_archive";

/** A failure of the archive or its store, not a bug. */
export class ArchiveError extends Error {
  override readonly name = "ArchiveError";
  readonly code: ArchiveErrorCode;
  /** True if the store responded that the bucket does not exist. */
  readonly isBucketMissing: boolean;

  constructor(
    code: ArchiveErrorCode,
    message: string,
    options?: ErrorOptions & { readonly isBucketMissing?: boolean },
  ) {
    super(message, options);
    this.isBucketMissing = options?.isBucketMissing ?? false;
    this.code = code;
  }
}

/** An object in a listing. */
export interface StoredObject {
  readonly name: string;
  readonly sizeBytes: number;
}

/** Options of {@linkcode ObjectStore.list}. */
export interface ListOptions {
  /** Only names behind this one. */
  readonly after?: string;
}

/** Named objects. Failed calls reject with {@linkcode ArchiveError}. */
export interface ObjectStore {
  /** Habits of the store that its owner must know of, in words, as far as its answers have told. */
  readonly remarks?: ReadonlySet<string>;
  /** The time of the store's own clock at its last answer, in milliseconds since the Unix epoch. */
  readonly respondedAtMs?: number;
  /** The folders of the pending logs that this view reads (`pending_log.ts`). */
  readonly pendingFolders?: readonly string[];
  /** Stores an object, durably. `bytes` must not change until it resolves. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Returns the content of an object, which is the caller's; undefined if there is none. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** Lists the objects whose names begin with `prefix`, in order of their names. */
  list(prefix: string, options?: ListOptions): Promise<readonly StoredObject[]>;
  /** Deletes an object. Harmless if there is none. */
  delete(name: string): Promise<void>;
  /** Copies an object inside the store, if that can. Does nothing if there is none. */
  copy?(name: string, target: string): Promise<void>;
}

/** Waits for a read; undefined if its object is damaged. @throws {ArchiveError} Any other failure. */
export function ifIntact<Result>(read: Promise<Result>): Promise<Result | undefined> {
  return read.catch((error) => {
    if (error instanceof ArchiveError && error.code === "object_damaged") return undefined;
    throw error;
  });
}

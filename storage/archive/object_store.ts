/**
 * The interface to the storage that holds an archive: a directory, or a bucket of S3.
 *
 * Callers and implementations rely on these rules:
 *
 *  1. A name is never reused for different data, so a put whose response was lost can be repeated.
 *  2. `get` is strongly consistent. `list` may be stale: it can omit new objects and include deleted ones.
 *  3. A name is a path whose parts consist of letters, digits and `. _ -`.
 *  4. A completed put is durable. A deleted object may reappear after the store loses power.
 *
 * @module
 */
import { CodedError } from "../env/mod.ts";

/**
 * The stable codes:
 *
 *  - `store_unavailable`: the store cannot be reached or is full. The call may be retried.
 *  - `store_refused`: the credentials or permissions are wrong, or the bucket does not exist.
 *  - `object_damaged`: the bytes are not those that were written, or an object that must be there is missing.
 *  - `key_missing`: the object is encrypted with a key that was not given.
 *  - `not_covered`: the archive has no route to the recovery target.
 *  - `invalid_archive`: the request does not apply to this archive or data directory.
 */
export type ArchiveErrorCode =
  | "store_unavailable"
  | "store_refused"
  | "object_damaged"
  | "key_missing"
  | "not_covered"
  | "invalid_archive";

/** A failure of the archive or its store, not a bug. */
export class ArchiveError extends CodedError<ArchiveErrorCode> {
  override readonly name = "ArchiveError";
  /** True if the object exists, but nobody can read it now: it is in cold storage, or its KMS key is disabled. */
  readonly isObjectOffline: boolean;

  constructor(
    code: ArchiveErrorCode,
    message: string,
    options?: ErrorOptions & { readonly isObjectOffline?: boolean },
  ) {
    super(code, message, options);
    this.isObjectOffline = options?.isObjectOffline ?? false;
  }
}

/** An object in a listing. */
export interface StoredObject {
  readonly name: string;
  readonly sizeBytes: number;
  /** Set if its storage class requires a retrieval before it can be read. */
  readonly coldClass?: string;
}

/** A rule of the store that deletes objects. */
export interface LifecycleRule {
  /** URL-encoded. */
  readonly id: string;
  /** The time from an upload to its deletion. */
  readonly lifetimeMs: number;
}

/** Options of {@linkcode ObjectStore.list}. */
export interface ListOptions {
  /** Lists only the names that sort after this one. */
  readonly after?: string;
}

/** A corrupt or missing object. */
export interface ObjectDamage {
  readonly name: string;
  readonly reason: string;
}

/** Receives what the readers of a store find, even if they go on by another route. */
export interface ArchiveObserver {
  onDamage(damage: ObjectDamage): void;
  /**
   * The archive may restore other times than its archiver believes: a listing has a gap, or backups were deleted.
   *
   * @param timeline Given if the recovery window of that timeline certainly has a gap.
   */
  onChange(timeline?: string): void;
}

/** Named objects. Failed calls reject with {@linkcode ArchiveError}. */
export interface ObjectStore {
  /** Warnings about the store's configuration, such as a lifecycle rule, that its responses have revealed. */
  readonly remarks?: ReadonlySet<string>;
  /** The rule that deletes uploaded segments soonest, if the store has announced any. */
  readonly lifecycleRule?: LifecycleRule;
  /** The time of the store's own clock at its last response, in milliseconds since the Unix epoch. */
  readonly respondedAtMs?: number;
  /** The folders of the pending logs that this view reads (`pending_log.ts`). */
  readonly pendingFolders?: readonly string[];
  readonly observer?: ArchiveObserver;
  /** Stores an object, durably. `bytes` must not change until it resolves. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Returns the content of an object, in a buffer that the caller owns; undefined if there is none. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** Lists the objects whose names begin with `prefix`, in order of their names. */
  list(prefix: string, options?: ListOptions): Promise<readonly StoredObject[]>;
  /** Deletes an object. Harmless if there is none. */
  delete(name: string): Promise<void>;
  /** Copies an object without downloading it. Does nothing if the source is missing. Not every store has it. */
  copy?(name: string, target: string): Promise<void>;
}

/** Waits for a read; undefined if its object is corrupt. @throws {ArchiveError} Any other failure. */
export function ifIntact<Result>(read: Promise<Result>): Promise<Result | undefined> {
  return read.catch((error) => void asCorruption(error));
}

/** A `catch` handler that returns an error about a corrupt or missing object, and rethrows any other. */
export function asCorruption(error: unknown): ArchiveError {
  if (error instanceof ArchiveError && error.code === "object_damaged") return error;
  throw error;
}

/** A `catch` handler for work that can do without the archive. It rethrows all other errors. */
export function ignoreArchiveError(error: unknown): undefined {
  if (!(error instanceof ArchiveError)) throw error;
}

/** Returns the error for an object whose content is corrupt. */
export function corrupt(name: string, why: string, options?: ErrorOptions): ArchiveError {
  return new ArchiveError("object_damaged", `Cannot read ${name}: ${why}`, options);
}

/** Returns a store that passes each call to `intercept`, which makes the call and returns its result. */
export function wrapStore(
  store: ObjectStore,
  intercept: <Result>(call: () => Promise<Result>) => Promise<Result>,
): ObjectStore {
  return {
    put: (name, bytes) => intercept(() => store.put(name, bytes)),
    get: (name) => intercept(() => store.get(name)),
    list: (prefix, options) => intercept(() => store.list(prefix, options)),
    delete: (name) => intercept(() => store.delete(name)),
    get observer() {
      return store.observer;
    },
    get remarks() {
      return store.remarks;
    },
    get lifecycleRule() {
      return store.lifecycleRule;
    },
    get respondedAtMs() {
      return store.respondedAtMs;
    },
  };
}

/** Returns a view of a store whose readers report to an observer. */
export function withObserver(store: ObjectStore, observer: ArchiveObserver): ObjectStore {
  return Object.defineProperties(wrapStore(store, (call) => call()), {
    observer: { value: observer },
    pendingFolders: { value: store.pendingFolders },
    copy: { value: store.copy?.bind(store) },
  });
}

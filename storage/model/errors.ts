/**
 * Errors of the storage room, and the translation of a disk's failures into them.
 *
 * @module
 */
import { CodedError, type Disk, DiskError, type DiskFile, MissingKeyError } from "../env/mod.ts";

/**
 * The stable codes:
 *
 *  - `corruption`: bytes on disk are not what was written. The message names file and offset.
 *  - `unsupported_format`: the folder was written by a version whose format this one cannot read.
 *  - `key_missing`: a file is encrypted with a key that is not given. The message names its id.
 *  - `disk_full`: nothing was lost; the call may be made again once there is room.
 *  - `io`: the disk failed in another way.
 *  - `sync_failed`: the content of the disk is unknown from now on. The process must end.
 *  - `version_vacuumed`: the version asked for lies below the horizon of its keys.
 *  - `closed`: the engine was closed, or refuses work after a failure.
 */
export type StorageErrorCode =
  | "corruption"
  | "unsupported_format"
  | "key_missing"
  | "disk_full"
  | "io"
  | "sync_failed"
  | "version_vacuumed"
  | "closed";

/** A failure of the disk or of the caller's version, not a bug. */
export class StorageError extends CodedError<StorageErrorCode> {
  override readonly name = "StorageError";
  /** Of `version_vacuumed`: the oldest version at which the same can be read. */
  readonly oldestVersion: number | undefined;

  constructor(
    code: StorageErrorCode,
    message: string,
    options: ErrorOptions & { readonly oldestVersion?: number } = {},
  ) {
    super(code, message, options);
    this.oldestVersion = options.oldestVersion;
  }
}

/** Tells whether an error is a failed sync. Such a call is never made again: the process must end. */
export function isSyncFailure(error: unknown): boolean {
  return error instanceof StorageError && error.code === "sync_failed";
}

/** Tells whether an error says that bytes on the disk are not what was written. */
export function isCorruption(error: unknown): error is StorageError {
  return error instanceof StorageError && error.code === "corruption";
}

/** Tells whether an error may mean that bytes on the disk are damaged, or cannot be read at all. */
export function isUnreadable(error: unknown): error is StorageError {
  return error instanceof StorageError && (error.code === "corruption" || error.code === "io");
}

/** Returns a disk's failure or a missing key as a `StorageError`; any other error as it is. */
export function asStorageError(error: unknown): unknown {
  if (error instanceof MissingKeyError) {
    return new StorageError("key_missing", error.message, { cause: error });
  }
  if (!(error instanceof DiskError)) return error;
  const code = error.code === "disk_full" ? "disk_full" : "io";
  return new StorageError(code, error.message, { cause: error });
}

/** Adds to the error of a full disk how much room a job wants. Returns any other error as it is. */
export function withWanted(error: unknown, job: string, wantedBytes: number): unknown {
  if (!(error instanceof StorageError) || error.code !== "disk_full") return error;
  const message = `Cannot ${job}: up to ${wantedBytes} bytes are needed; ${error.message}`;
  return new StorageError("disk_full", message, { cause: error });
}

/** Runs a disk call. @throws {StorageError} `disk_full`, `io` if it fails. */
export function attempt<Result>(run: () => Result): Result {
  try {
    return run();
  } catch (error) {
    throw asStorageError(error);
  }
}

/** Runs a read. Returns undefined if it fails for another reason than `key_missing`, which it throws. */
export function checkKeyOf<Result>(read: () => Result): Result | undefined {
  try {
    return attempt(read);
  } catch (error) {
    if (error instanceof StorageError && error.code !== "key_missing") return undefined;
    throw error;
  }
}

/** Makes the written bytes of a file durable. @throws {StorageError} `sync_failed`. */
export async function syncFile(file: DiskFile): Promise<void> {
  await file.sync().catch((error) => {
    throw asSyncFailure(error);
  });
}

/**
 * Makes a new file durable, on which nothing rests yet. If there is no room for it, remove it.
 *
 * @throws {StorageError} `disk_full`, `sync_failed`.
 */
export async function syncNewFile(file: DiskFile): Promise<void> {
  await file.sync().catch((error) => {
    const isFull = error instanceof DiskError && error.code === "disk_full";
    throw isFull ? asStorageError(error) : asSyncFailure(error);
  });
}

/** Makes the names in a folder durable. @throws {StorageError} `sync_failed`. */
export async function syncNames(disk: Disk, directory: string): Promise<void> {
  await disk.syncDirectory(directory).catch((error) => {
    throw asSyncFailure(error);
  });
}

function asSyncFailure(error: unknown): unknown {
  if (!(error instanceof DiskError)) return error;
  return new StorageError("sync_failed", error.message, { cause: error });
}

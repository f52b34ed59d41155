/**
 * A read-only view of an archive in a versioned bucket, as it was at an earlier time.
 *
 * The view is built from one listing of all object versions, and reads each object by its version ID, so later changes
 * to the bucket do not affect it. All times are those of the store's clock.
 *
 * @module
 */
import { isArchiveName } from "./archive_layout.ts";
import { ArchiveError, type ObjectStore, type StoredObject } from "./object_store.ts";
import { versionName } from "./segment.ts";

/** A version of an object, or a delete marker. */
export interface ObjectVersion extends StoredObject {
  /** `null` if it was written without versioning. */
  readonly versionId: string;
  readonly modifiedAtMs: number;
  readonly isDeleteMarker: boolean;
}

/** A store that keeps the earlier versions of its objects. Failed calls reject with {@linkcode ArchiveError}. */
export interface VersionedStore extends Pick<ObjectStore, "respondedAtMs"> {
  /** Yields the pages of a listing of all versions. Those of one name are adjacent, newest first, and may span pages. */
  listVersions(): AsyncIterable<readonly ObjectVersion[]>;
  /** Returns the content of a version; undefined if it has been removed. */
  getVersion(name: string, versionId: string): Promise<Uint8Array | undefined>;
}

/** What has happened to an archive after some time. */
export interface LaterChanges {
  /** The objects of that time that have been deleted or overwritten. */
  replacedCount: number;
  /** The objects that were created later. */
  addedCount: number;
  /** The objects that were deleted later and have no version left. They may have existed at that time. */
  lostCount: number;
  /** True if an object was written or deleted without versioning, which may have destroyed a version. */
  hasUnversionedChanges: boolean;
}

/** An archive at an earlier time. */
export interface ArchiveAsOf {
  readonly store: ObjectStore;
  /**
   * Also has the first version of every other metadata object. An intruder may have written these, so they may only
   * restrict a restore, as the revocation of a token does.
   */
  readonly withLaterMetadata: ObjectStore;
  readonly changes: Readonly<LaterChanges>;
}

/** Options of {@linkcode readArchiveAsOf}. */
export interface AsOfOptions {
  readonly atMicros: number;
  /** The local time, for a store that does not send its own. */
  readonly nowMs: number;
  /** Receives the number of versions in each page of the listing. */
  onListed?(count: number): void;
}

/** The resolution of the timestamps of AWS. */
const secondMs = 1_000;
/** The `Date` header has whole seconds, and servers cache it. */
const dateLagMsMax = 5_000;

/**
 * Lists the versions in a bucket, and returns the archive as it was at a time.
 *
 * @throws {ArchiveError} `invalid_archive` if the bucket has no versions or the time is in the future, `not_covered` if
 * the archive was empty then.
 */
export async function readArchiveAsOf(
  bucket: VersionedStore,
  options: AsOfOptions,
): Promise<ArchiveAsOf> {
  const atMs = Math.floor(options.atMicros / 1_000);
  const objects: ObjectVersion[] = [];
  const others: ObjectVersion[] = [];
  const changes = { replacedCount: 0, addedCount: 0, lostCount: 0, hasUnversionedChanges: false };
  let [isVersioned, firstMs, lastDeletionMs] = [false, Infinity, 0];
  for await (const versions of historiesIn(bucket, options)) {
    const chosen = versionAt(versions, atMs);
    const first = versions.findLast(({ isDeleteMarker }) => !isDeleteMarker);
    const later = versions.filter(({ modifiedAtMs }) => modifiedAtMs > atMs);
    isVersioned ||= versions.some(({ versionId }) => versionId !== "null");
    changes.hasUnversionedChanges ||= later.some(({ versionId }) => versionId === "null");
    firstMs = Math.min(firstMs, first?.modifiedAtMs ?? Infinity);
    if (chosen !== undefined) {
      objects.push(detached(chosen));
      if (chosen !== versions[0]) changes.replacedCount++;
    } else if (first === undefined) {
      if (later.length === versions.length) changes.lostCount++;
    } else {
      if (first.modifiedAtMs > atMs) changes.addedCount++;
      else if (later.length === 0) {
        lastDeletionMs = Math.max(lastDeletionMs, versions[0].modifiedAtMs);
      }
      if (!first.name.endsWith(".sst")) others.push(detached(first));
    }
  }
  if (!isVersioned) {
    const reason = "the bucket has no object versions under this prefix: versioning was not " +
      "enabled, or the URL is wrong";
    throw refusal("invalid_archive", options, reason);
  }
  if (objects.length === 0) {
    throw refusal("not_covered", options, whyEmpty({ atMs, firstMs, lastDeletionMs, ...changes }));
  }
  return {
    store: viewOf(bucket, objects),
    withLaterMetadata: viewOf(bucket, objects.concat(others)),
    changes,
  };
}

/** Yields the versions of each object of the archive, newest first. */
async function* historiesIn(
  bucket: VersionedStore,
  options: AsOfOptions,
): AsyncGenerator<readonly ObjectVersion[]> {
  const open = new Map<string, ObjectVersion[]>();
  function* close(continued: ReadonlySet<string>): Generator<readonly ObjectVersion[]> {
    for (const [name, versions] of open) {
      if (continued.has(name)) continue;
      open.delete(name);
      // Some stores list delete markers apart. The sort is stable, so the listing's order decides ties.
      if (isArchiveName(name) && !name.endsWith("/")) {
        yield versions.sort((left, right) => right.modifiedAtMs - left.modifiedAtMs);
      }
    }
  }
  for await (const page of bucket.listVersions()) {
    const nowMs = bucket.respondedAtMs ?? options.nowMs;
    if (options.atMicros / 1_000 > nowMs + dateLagMsMax) {
      const reason = `that is in the future; the store's time is ${versionName(nowMs * 1_000)}`;
      throw refusal("invalid_archive", options, reason);
    }
    options.onListed?.(page.length);
    for (const version of page) {
      const versions = open.get(version.name) ?? [];
      versions.push(version);
      open.set(version.name, versions);
    }
    if (page.length > 0) yield* close(new Set(page.map(({ name }) => name)));
  }
  yield* close(new Set());
}

/**
 * Returns the version that was current at a time; undefined if the object did not exist.
 *
 * A timestamp is rounded down, on AWS to a second, so a change may lie on either side of the time. Such a tie is decided
 * for the data: a creation counts, but a deletion or an overwrite does not. Readers tolerate surplus objects.
 */
function versionAt(versions: readonly ObjectVersion[], atMs: number): ObjectVersion | undefined {
  const isEarlier = ({ modifiedAtMs }: ObjectVersion): boolean =>
    modifiedAtMs + (modifiedAtMs % secondMs === 0 ? secondMs : 1) <= atMs;
  const last = versions.find(isEarlier);
  if (last?.isDeleteMarker === false) return last;
  return versions.findLast((one) =>
    !one.isDeleteMarker && !isEarlier(one) && one.modifiedAtMs <= atMs
  );
}

/** Copies the strings of a version. As slices, they would keep the text of their whole page in memory. */
function detached(version: ObjectVersion): ObjectVersion {
  return structuredClone(version);
}

function whyEmpty(
  { atMs, firstMs, lastDeletionMs, lostCount }: Readonly<
    Record<"atMs" | "firstMs" | "lastDeletionMs" | "lostCount", number>
  >,
): string {
  if (firstMs === Infinity) return "only delete markers are left; the versions have been removed";
  if (firstMs > atMs) {
    const lost = lostCount > 0 ? ", and the versions of others have been removed" : "";
    return `its oldest object is from ${versionName(firstMs * 1_000)}${lost}`;
  }
  const end = lastDeletionMs > 0 ? `, the last at ${versionName(lastDeletionMs * 1_000)}` : "";
  return `all its objects had been deleted${end}; choose a time before the deletion began`;
}

function refusal(
  code: "invalid_archive" | "not_covered",
  { atMicros }: AsOfOptions,
  reason: string,
): ArchiveError {
  return new ArchiveError(
    code,
    `Cannot read the archive as of ${versionName(atMicros)}: ${reason}`,
  );
}

function viewOf(bucket: VersionedStore, versions: readonly ObjectVersion[]): ObjectStore {
  const sorted = versions.toSorted((left, right) => left.name < right.name ? -1 : 1);
  const versionIds = new Map(versions.map(({ name, versionId }) => [name, versionId]));
  const refuse = (name: string): Promise<never> => {
    const message = `Cannot change ${name}: an earlier state of an archive is read-only`;
    return Promise.reject(new ArchiveError("store_refused", message));
  };
  return {
    put: refuse,
    delete: refuse,
    async get(name) {
      const versionId = versionIds.get(name);
      return versionId === undefined ? undefined : await bucket.getVersion(name, versionId);
    },
    list: (prefix, { after = "" } = {}) =>
      Promise.resolve(
        sorted.filter(({ name }) => name.startsWith(prefix) && name > after)
          .map(({ name, sizeBytes, coldClass }) => ({
            name,
            sizeBytes,
            ...coldClass && { coldClass },
          })),
      ),
  };
}

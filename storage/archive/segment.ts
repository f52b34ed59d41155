/**
 * Segments: their names, and the search for a route through them.
 *
 * A segment covers the versions in (from, to] of all shards. A log segment has every write of that range, and a backup
 * the last write of each key. A base backup begins at 0.
 *
 * ```
 * <timeline>/log/<to>-<from>.sst                     a log segment
 * <timeline>/backup/<to>-<from>-<job>/<table>.sst    the tables of a backup
 * <timeline>/backup/<to>-<from>-<job>/manifest.json  written after the tables, and deleted before them
 * <timeline>/backup/<to>-<from>-<job>/verified       marks a backup that was read back
 * ```
 *
 * A version appears as a UTC time, such as `20261217T140507.123456`, so names sort by `to`. They are on disk, and must
 * never change.
 *
 * Given the state at a version X with from ≤ X < to, applying a segment's writes after X yields the state at `to`.
 * Segments may therefore overlap, and need not refer to each other.
 *
 * @module
 */
import { crc32 } from "node:zlib";

/** A log segment or a backup. */
export interface Segment {
  /** The folder of its timeline or long-term backup, with a trailing "/". */
  readonly folder: string;
  readonly from: number;
  readonly to: number;
  /** Undefined for a log segment. For a backup, a random ID that distinguishes it from others of the same range. */
  readonly job: string | undefined;
  /** Set for a log segment that extends beyond a branch (`history.ts`): its later writes must be ignored. */
  readonly cutAt?: number;
  /** Set for a log segment that is stored in a pending log of its timeline. */
  readonly pendingLog?: string;
}

/** A sequence of segments that leads from one version to another. */
export interface Route {
  /** The segments, in the order in which they are applied. */
  readonly steps: readonly Segment[];
  /** The target, or the closest earlier version if the segments do not reach it. */
  readonly reached: number;
}

const namePattern =
  /^(.*\/)?(log|backup)\/(0|\d{8}T\d{6}\.\d{6})-(0|\d{8}T\d{6}\.\d{6})(?:\.sst|-([a-z0-9]+)\/(.+))$/;

/** Formats a version for use in a name. */
export function versionName(version: number): string {
  if (version === 0) return "0";
  const millis = Math.floor(version / 1_000);
  const text = new Date(millis).toISOString().replaceAll(/[-:Z]/g, "");
  return text + String(version % 1_000).padStart(3, "0");
}

/** Parses the result of {@linkcode versionName}. Returns NaN for any other text. */
export function parseVersionName(text: string): number {
  if (text === "0") return 0;
  const parts = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)\.(\d{3})(\d{3})$/.exec(text);
  if (parts === null) return NaN;
  const [year, month, day, hour, minute, second, millis, micros] = parts.slice(1).map(Number);
  return Date.UTC(year, month - 1, day, hour, minute, second, millis) * 1_000 + micros;
}

/** Returns the name of a log segment's object, or of a backup's folder with a trailing "/". */
export function segmentName({ folder, from, to, job, pendingLog }: Segment): string {
  const span = `${versionName(to)}-${versionName(from)}`;
  if (pendingLog !== undefined) return `${folder}pending/${pendingLog}/${span}.sst`;
  return job === undefined ? `${folder}log/${span}.sst` : `${folder}backup/${span}-${job}/`;
}

/** Parses the name of an object. `part` is its file name within a backup, and undefined for a log segment. */
export function parseSegmentName(
  name: string,
): { readonly segment: Segment; readonly part: string | undefined } | undefined {
  const match = namePattern.exec(name);
  if (match === null) return undefined;
  const [, folder = "", kind, to, from, job, part] = match;
  if ((kind === "log") !== (job === undefined)) return undefined;
  return { segment: { folder, from: parseVersionName(from), to: parseVersionName(to), job }, part };
}

/** Returns the log segments among some names, and the backups that have the file `mark`. */
export function segmentsIn(names: Iterable<string>, mark = "manifest.json"): Segment[] {
  const segments: Segment[] = [];
  for (const name of names) {
    const parsed = parseSegmentName(name);
    if (parsed !== undefined && (parsed.part ?? mark) === mark) segments.push(parsed.segment);
  }
  return segments;
}

/**
 * Returns the initial value of an object's checksums. It depends on the name, so a renamed object, or one from another
 * timeline, fails its check. The copies in a long-term backup keep the seed of the original.
 */
export function seedOf(name: string): number {
  return crc32(name.replace(/kept\/[^/]+\//, ""));
}

/** Returns the checksum of the text in an object, as 8 hex digits. */
export function checksumText(name: string, text: string): string {
  return crc32(text, seedOf(name)).toString(16).padStart(8, "0");
}

/** Tells whether a segment is a base backup. */
export function isBaseBackup({ from, job }: Segment): boolean {
  return from === 0 && job !== undefined;
}

/** Returns the last version that may be taken from a segment. */
export function segmentEnd({ to, cutAt = to }: Segment): number {
  return cutAt;
}

/** Returns the last version in any of some segments, or 0. */
export function newestEndOf(segments: readonly Segment[]): number {
  return segments.reduce((end, segment) => Math.max(end, segmentEnd(segment)), 0);
}

/**
 * Finds a route from the state at `from` to the state at `to`, by always taking the segment that reaches farthest.
 * This greedy choice is never a dead end: a segment that applies at one version also applies at all later ones in it.
 */
export function findRoute(
  segments: readonly Segment[],
  { from, to }: { readonly from: number; readonly to: number },
): Route {
  // Sorted, so that each segment is examined only once. An hour of log has thousands.
  const sorted = segments.toSorted((left, right) => left.from - right.from);
  let index = 0;
  const steps: Segment[] = [];
  let reached = from;
  let best: Segment | undefined;
  let bestEnd = from;
  for (;;) {
    for (; index < sorted.length && sorted[index].from <= reached; index++) {
      const segment = sorted[index];
      const isLog = segment.job === undefined;
      // Only a log segment can be applied in part.
      if (segment.to > to && !isLog) continue;
      // A base backup cannot be applied to an existing state, because it lacks the deletes that VACUUM has removed.
      if (isBaseBackup(segment) && reached > 0) continue;
      const end = Math.min(segmentEnd(segment), to);
      // In a tie, a backup wins, because it is smaller than the log.
      if (end < bestEnd || end === reached || (end === bestEnd && isLog)) continue;
      best = segment;
      bestEnd = end;
    }
    if (best === undefined || bestEnd === reached) return { steps, reached };
    steps.push(best);
    reached = bestEnd;
  }
}

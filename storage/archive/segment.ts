/**
 * The pieces of an archive: their names, and the route from one to the next.
 *
 * A **piece** tells of the versions in (from, to] over all keys: a piece of the log has every write, a backup
 * the newest write of each key. A full backup begins at 0.
 *
 * ```
 * log/<to>-<from>.sst                     a piece of the log
 * backup/<to>-<from>-<job>/manifest.json  a backup, written last and deleted first
 * backup/<to>-<from>-<job>/<table>.sst    its tables
 * backup/<to>-<from>-<job>/verified       its bytes were read back
 * ```
 *
 * A version is a time in microseconds: `20261217T140507.123456`, or `0`. So names sort by `to`. In front of a
 * name stands the folder of its past. On disk since format 1: never change a name.
 *
 * **The rule.** Whoever has the state at X, with from ≤ X < to, takes over what is newer than X, and has the
 * state at `to`. So pieces may overlap, come twice, and be of different makers.
 *
 * @module
 */
import { crc32 } from "node:zlib";

/** A piece of an archive. */
export interface Segment {
  /** The folder of its past, with a "/" at the end. */
  readonly folder: string;
  readonly from: number;
  readonly to: number;
  /** Of a backup, the job that made it: two jobs cut the same state into other tables. Undefined for the log. */
  readonly job: string | undefined;
}

/** A way to a version. */
export interface Route {
  /** The pieces in order. */
  readonly steps: readonly Segment[];
  /** The version that they lead to. */
  readonly reached: number;
}

const namePattern =
  /^(.*\/)?(log|backup)\/(0|\d{8}T\d{6}\.\d{6})-(0|\d{8}T\d{6}\.\d{6})(?:\.sst|-([a-z0-9]+)\/(.+))$/;

/** Returns a version as it stands in names. */
export function versionName(version: number): string {
  if (version === 0) return "0";
  const millis = Math.floor(version / 1_000);
  const text = new Date(millis).toISOString().replaceAll(/[-:Z]/g, "");
  return text + String(version % 1_000).padStart(3, "0");
}

/** Reads a version from a name that has the right form. */
export function parseVersionName(text: string): number {
  if (text === "0") return 0;
  const parts = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)\.(\d{3})(\d{3})$/.exec(text);
  if (parts === null) return NaN;
  const [year, month, day, hour, minute, second, millis, micros] = parts.slice(1).map(Number);
  return Date.UTC(year, month - 1, day, hour, minute, second, millis) * 1_000 + micros;
}

/** Returns the name of a piece of the log, or of a backup's folder, with a "/" at its end. */
export function segmentName({ folder, from, to, job }: Segment): string {
  const span = `${versionName(to)}-${versionName(from)}`;
  return job === undefined ? `${folder}log/${span}.sst` : `${folder}backup/${span}-${job}/`;
}

/** Reads the name of an object. `part` is its name in the backup's folder; undefined for a piece of the log. */
export function parseSegmentName(
  name: string,
): { readonly segment: Segment; readonly part: string | undefined } | undefined {
  const match = namePattern.exec(name);
  if (match === null) return undefined;
  const [, folder = "", kind, to, from, job, part] = match;
  if ((kind === "log") !== (job === undefined)) return undefined;
  return { segment: { folder, from: parseVersionName(from), to: parseVersionName(to), job }, part };
}

/** Returns the pieces of a listing that are complete: those of the log, and backups with the part `mark`. */
export function segmentsIn(names: Iterable<string>, mark = "manifest.json"): Segment[] {
  const segments: Segment[] = [];
  for (const name of names) {
    const parsed = parseSegmentName(name);
    if (parsed !== undefined && (parsed.part ?? mark) === mark) segments.push(parsed.segment);
  }
  return segments;
}

/**
 * Returns the number that the checksums in an object begin with. So one that was swapped, or is of another past,
 * is found out. A copy that `keep` has made has that of the original.
 */
export function seedOf(name: string): number {
  return crc32(name.replace(/kept\/[^/]+\//, ""));
}

/** Returns the checksum of the text in an object, as 8 hex digits. */
export function checksumText(name: string, text: string): string {
  return crc32(text, seedOf(name)).toString(16).padStart(8, "0");
}

/** Tells whether a piece is a full backup: the first step of a route, or none. */
export function isBaseBackup({ from, job }: Segment): boolean {
  return from === 0 && job !== undefined;
}

/**
 * Finds the way from the state at `from` towards `to`: always the piece that gets farthest. That is never a
 * dead end, because what can be used from a version can be used from every later one. Only the log can be cut
 * inside a piece.
 */
export function findRoute(
  segments: readonly Segment[],
  { from, to }: { readonly from: number; readonly to: number },
): Route {
  // Each is looked at once: an hour's log has thousands.
  const sorted = segments.toSorted((left, right) => left.from - right.from);
  let place = 0;
  const steps: Segment[] = [];
  let reached = from;
  let best: Segment | undefined;
  let bestEnd = from;
  for (;;) {
    for (; place < sorted.length && sorted[place].from <= reached; place++) {
      const segment = sorted[place];
      const isLog = segment.job === undefined;
      if (segment.to > to && !isLog) continue;
      // A full backup lacks the deletes that VACUUM has dropped.
      if (isBaseBackup(segment) && reached > 0) continue;
      const end = Math.min(segment.to, to);
      // Of two that get as far, a backup is less to read.
      if (end < bestEnd || end === reached || (end === bestEnd && isLog)) continue;
      best = segment;
      bestEnd = end;
    }
    if (best === undefined || bestEnd === reached) return { steps, reached };
    steps.push(best);
    reached = bestEnd;
  }
}

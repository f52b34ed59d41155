/**
 * The history of the offset between cluster time and the wall clocks, and the translation of wall times by it.
 *
 * Versions are cluster time, which does not follow a step of the clocks but slews towards them (`cluster_time.ts`).
 * People name wall times. A step also leaves open which reading was right, so a time before it has two meanings:
 *
 * - by the clocks as they were at that time;
 * - by the clocks as they are now, as if they had been wrong all along.
 *
 * A cluster whose clocks never stepped has no samples. Samples are stored as JSON, on disk and in archives.
 *
 * @module
 */

/** A change of the offset, other than by slewing. */
export interface OffsetSample {
  readonly version: number;
  /** Cluster time minus wall time from this version on, before slewing. */
  readonly offsetMicros: number;
  /** Set if the cluster time jumped. Otherwise the clocks did. */
  readonly isLeap?: true;
}

/** The versions that a wall time may mean. */
export interface TimeMeanings {
  /** By the clocks of that time: none if they skipped it, several if they repeated it. */
  readonly recorded: readonly number[];
  /** By the latest clocks. */
  readonly corrected: number;
}

/** Part by which cluster time runs faster or slower to meet the clocks. */
export const slewRate = 0.01;
/** Smaller differences are noise of the measurement. */
export const offsetNoiseMicros = 100_000;
/** Meanings that differ by less count as one. */
const sameMicros = 250_000;
const origin: OffsetSample = { version: 0, offsetMicros: 0 };

/** Returns the offset at a version after a sample, if nothing but slewing has changed it. */
export function offsetAt(sample: OffsetSample | undefined, version: number): number {
  if (sample === undefined) return 0;
  const { offsetMicros } = sample;
  const left = offsetMicros - slopeOf(sample) * Math.max(0, version - sample.version);
  return Math.sign(left) === Math.sign(offsetMicros) ? Math.round(left) : 0;
}

/** Translates a wall time. @param samples Oldest first. */
export function meaningsOf(samples: readonly OffsetSample[], wallMicros: number): TimeMeanings {
  const recorded: number[] = [];
  let corrected: number | undefined;
  let laterStepsMicros = 0;
  for (let at = samples.length - 1; at >= -1; at--) {
    const sample = samples[at] ?? origin;
    const next = samples.at(at + 1);
    const start = at < 0 ? -Infinity : sample.version - sample.offsetMicros;
    let end = Infinity;
    if (next !== undefined) {
      const after = next.version - next.offsetMicros;
      end = next.isLeap ? after : next.version - offsetAt(sample, next.version);
      if (Math.abs(after - end) > offsetNoiseMicros) laterStepsMicros += after - end;
    }
    const versionOf = (micros: number) =>
      Math.max(0, Math.min(versionAfter(sample, micros), next?.version ?? Infinity));
    // The clocks may have been stepped over a time at which no node ran.
    const isRunning = versionAfter(sample, wallMicros) <= (next?.version ?? Infinity);
    if (start <= wallMicros && wallMicros < end && isRunning) recorded.push(versionOf(wallMicros));
    const shownMicros = wallMicros - laterStepsMicros;
    if (shownMicros >= start) corrected ??= versionOf(shownMicros);
  }
  return { recorded, corrected: corrected ?? wallMicros };
}

/** Returns those meanings of a wall time that are available, most likely first. */
export function likelyVersions(
  { recorded, corrected }: TimeMeanings,
  { wallMicros, isAvailable }: { wallMicros: number; isAvailable(version: number): boolean },
): number[] {
  // The latest clocks have shown this time themselves, so an earlier reading of it was the wrong one.
  if (recorded.includes(corrected) && isAvailable(corrected)) return [corrected];
  // A recorded one is exact, while the other adds up the errors of all later steps.
  const versions = [...recorded, corrected].filter(isAvailable);
  // A time that the clocks skipped is still a commit time, if it was the step that was wrong.
  const isSkipped = versions.length === 0 && recorded.length === 0 && isAvailable(wallMicros);
  return isSkipped ? [wallMicros] : versions;
}

/** Returns the distinct ones of some versions, oldest first. Of two that count as one, the first given stays. */
export function distinctVersions(versions: readonly number[]): number[] {
  const distinct: number[] = [];
  for (const version of versions) {
    if (distinct.every((other) => Math.abs(other - version) > sameMicros)) distinct.push(version);
  }
  return distinct.sort((left, right) => left - right);
}

/** Returns the samples in parsed JSON; undefined if it is something else. */
export function readOffsetSamples(value: unknown): readonly OffsetSample[] | undefined {
  const isSample = (one: Partial<OffsetSample> | null) =>
    Number.isSafeInteger(one?.version) && Number.isSafeInteger(one?.offsetMicros);
  return Array.isArray(value) && value.every(isSample) ? value : undefined;
}

/** Returns the offset that is removed per microsecond of cluster time. */
function slopeOf({ offsetMicros }: OffsetSample): number {
  const sign = Math.sign(offsetMicros);
  return sign * slewRate / (1 - sign * slewRate);
}

/** Returns the version at which the clocks show a time, with no later sample. */
function versionAfter(sample: OffsetSample, wallMicros: number): number {
  const elapsed = (wallMicros + sample.offsetMicros - sample.version) / (1 + slopeOf(sample));
  const version = Math.min(sample.version + Math.round(elapsed), Number.MAX_SAFE_INTEGER);
  return offsetAt(sample, version) === 0 ? wallMicros : version;
}

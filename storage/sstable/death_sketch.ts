/**
 * A summary of the versions at which the entries of a table die: from then on VACUUM may drop them.
 * It estimates the dead part of a table at any horizon without reading the table.
 *
 * A sketch has exact totals, the exact first and last death, and up to seven quantiles of a sample
 * between them. The sample takes one death per stride of bytes. A full sample drops every other
 * death and doubles the stride. So it is bounded, and the same entries give the same bytes.
 *
 * Invariants:
 *
 *  1. Causes rise and points never fall. A sketch has an entry and 1 to 9 points.
 *  2. {@linkcode deadShare} never falls while the horizon rises: from 0 below the first death to 1
 *     at the last one.
 *
 * @module
 */
import { EntryKind } from "../model/cursor.ts";
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../env/mod.ts";
import {
  changeSpace,
  claimSpace,
  expirySpace,
  indexSpace,
  linkSpace,
  requestSpace,
  userSpace,
} from "../model/key_space.ts";
import { dueOf } from "../mvcc/expiry.ts";

/** The causes of death. On disk since table format 2: never renumber. */
export const DeathCause = {
  /** Dies at the version of the next newer entry of the key in the same table. */
  shadowed: 1,
  /** A tombstone, which dies at its own version, or a value at its expiry, unless shadowed before. */
  tombstone: 2,
  // These two die at their own version.
  change: 3,
  request: 4,
  /** An entry of the index of expiries. Dies at the version in its key. */
  expiry: 5,
} as const;

/** One of {@linkcode DeathCause}. A later format may have more. */
export type DeathCause = number;

/** The deaths of one cause in one table. */
export interface DeathSketch {
  readonly cause: DeathCause;
  readonly entryCount: number;
  /** The bytes of their keys and values. */
  readonly sizeBytes: number;
  /** The number of different keys. */
  readonly keyCount: number;
  /** The first death, quantiles and the last death. A single point if all are equal. */
  readonly points: readonly number[];
}

/** The first death, seven quantiles and the last death. */
const pointCountMax = 9;
const sampleCountMax = 512;

/** Returns the dead part of a sketch's bytes at a horizon, from 0 to 1. */
export function deadShare({ points }: DeathSketch, horizon: number): number {
  const last = points.length - 1;
  if (horizon >= points[last]) return 1;
  if (horizon < points[0]) return 0;
  // Now there are two points at least, and the horizon is between two of them.
  let slot = 0;
  while (points[slot + 1] <= horizon) slot++;
  const width = points[slot + 1] - points[slot];
  return (slot + (horizon - points[slot]) / width) / last;
}

class CauseTally {
  entryCount = 0;
  sizeBytes = 0;
  keyCount = 0;
  #first = Number.MAX_SAFE_INTEGER;
  #last = 0;
  #lastKey: string | undefined;
  #samples: number[] = [];
  #strideBytes = 64;
  #nextSampleAtBytes = 32;

  add(key: string, version: number, sizeBytes: number): void {
    this.entryCount++;
    this.sizeBytes += sizeBytes;
    if (key !== this.#lastKey) {
      this.#lastKey = key;
      this.keyCount++;
    }
    if (version < this.#first) this.#first = version;
    if (version > this.#last) this.#last = version;
    // Ends: a full sample doubles the stride.
    while (this.sizeBytes >= this.#nextSampleAtBytes) {
      this.#samples.push(version);
      if (this.#samples.length === sampleCountMax) {
        this.#samples = this.#samples.filter((_, index) => index % 2 === 0);
        this.#strideBytes *= 2;
      }
      this.#nextSampleAtBytes += this.#strideBytes;
    }
  }

  finish(cause: DeathCause): DeathSketch {
    const { entryCount, sizeBytes, keyCount } = this;
    return { cause, entryCount, sizeBytes, keyCount, points: this.#points() };
  }

  #points(): number[] {
    if (this.#first === this.#last) return [this.#first];
    const sorted = Float64Array.from(this.#samples).sort();
    const innerCount = Math.min(pointCountMax - 2, sorted.length);
    const inner = Array.from(
      { length: innerCount },
      (_, index) => sorted[Math.floor((index + 1) * sorted.length / (innerCount + 1))],
    );
    return [this.#first, ...inner, this.#last];
  }
}

/** Builds the sketches of a table from its entries, in order. */
export class DeathTally {
  readonly #causes: (CauseTally | undefined)[] = [];

  /**
   * Adds an entry.
   *
   * @param newerVersion The version of the previous entry if it has the same key; else -1.
   * @param sizeBytes The bytes of key and value.
   * @param expiry The version at which a value expires; `Infinity` if it does not.
   */
  add(
    key: string,
    version: number,
    kind: EntryKind,
    newerVersion: number,
    sizeBytes: number,
    expiry: number,
  ): void {
    switch (key[0]) {
      case userSpace:
      case indexSpace:
      case claimSpace:
      case linkSpace:
        // A tombstone can go at its own version, shadowed or not.
        if (kind === EntryKind.tombstone) {
          this.#tally(DeathCause.tombstone).add(key, version, sizeBytes);
        } else if (expiry < (newerVersion >= 0 ? newerVersion : Infinity)) {
          this.#tally(DeathCause.tombstone).add(key, expiry, sizeBytes);
        } else if (newerVersion >= 0) {
          this.#tally(DeathCause.shadowed).add(key, newerVersion, sizeBytes);
        }
        return;
      case changeSpace:
        return this.#tally(DeathCause.change).add(key, version, sizeBytes);
      case requestSpace:
        return this.#tally(DeathCause.request).add(key, version, sizeBytes);
      case expirySpace:
        return this.#tally(DeathCause.expiry)
          .add(key, Math.min(dueOf(key), Number.MAX_SAFE_INTEGER), sizeBytes);
    }
  }

  /** Returns the sketches, sorted by cause. */
  finish(): DeathSketch[] {
    return this.#causes.flatMap((tally, cause) => tally === undefined ? [] : [tally.finish(cause)]);
  }

  #tally(cause: DeathCause): CauseTally {
    return this.#causes[cause] ??= new CauseTally();
  }
}

/** Appends sketches. */
export function encodeSketches(sketches: readonly DeathSketch[], out: ByteWriter): void {
  out.list(sketches, (out, { cause, entryCount, sizeBytes, keyCount, points }) => {
    out.u8(cause);
    out.varint(entryCount);
    out.varint(sizeBytes);
    out.varint(keyCount);
    out.varint(points.length);
    let last = 0;
    for (const point of points) {
      out.varint(point - last);
      last = point;
    }
  });
}

/** Reads sketches. @throws {MalformedBytesError} */
export function decodeSketches(reader: ByteReader): DeathSketch[] {
  const count = reader.varint();
  if (count > 255) throw new MalformedBytesError(`Too many causes in a garbage sketch: ${count}`);
  const sketches: DeathSketch[] = [];
  let lastCause = 0;
  for (let index = 0; index < count; index++) {
    const cause = reader.u8();
    if (cause <= lastCause) {
      throw new MalformedBytesError(
        `Garbage sketch causes are out of order: ${lastCause}, ${cause}`,
      );
    }
    lastCause = cause;
    const [entryCount, sizeBytes, keyCount] = [reader.varint(), reader.varint(), reader.varint()];
    const points = decodePoints(reader);
    if (entryCount < 1 || keyCount < 1 || keyCount > entryCount) {
      throw new MalformedBytesError(`${entryCount} dead entries have ${keyCount} keys`);
    }
    sketches.push({ cause, entryCount, sizeBytes, keyCount, points });
  }
  return sketches;
}

function decodePoints(reader: ByteReader): number[] {
  const count = reader.varint();
  if (count < 1 || count > pointCountMax) {
    throw new MalformedBytesError(`A sketch has 1 to ${pointCountMax} points: ${count}`);
  }
  const points: number[] = [];
  let last = 0;
  for (let index = 0; index < count; index++) {
    last += reader.varint();
    if (last > Number.MAX_SAFE_INTEGER) throw new MalformedBytesError(`Invalid version ${last}`);
    points.push(last);
  }
  return points;
}

/**
 * The command `build`: gives the next keys their entries in an index. The leader proposes it (`maintenance/builder.ts`).
 *
 * ```
 * varint version of the index | varint most keys | varint most bytes
 * | position, start and end: varint length, tree key each | from protocol 20: [u8 1 if it takes claims]
 * ```
 *
 * It reads the keys when it is applied. So it sees what the writes before it have left, and the writes behind it
 * find its entries. It stops before a locked key: that may still be written below the version of this step, and
 * then the entry of the old value would stay.
 *
 * The keys of a unique index have taken their claims before their step. In a shard without others the step may take
 * them itself, and then stops before a key with a claim that is not free. That index stays at the end of its prefix
 * until a declaration makes it whole in all shards at once.
 *
 * @module
 */
import { coverageMark, UnknownFormatError } from "../../../storage/env/mod.ts";
import { coversKey, endOfPrefix } from "../../../storage/mod.ts";
import { indexOfVersion, isBeingBuilt } from "../model/declarations.ts";
import { noKeys, skippedPerStep } from "./footprint.ts";
import { builtValueOf } from "../indexes/built_values.ts";
import { hasFreeClaims, readForBuild, stepClaimCountMax, writeClaims } from "../indexes/claims.ts";
import { indexValue, withIndex } from "../indexes/maintenance.ts";
import { userKeyOf } from "../model/key_codec.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** A step of a build. */
export interface Build {
  readonly kind: "build";
  readonly indexVersion: number;
  /** The step does nothing unless the index is at this position. */
  readonly position: string;
  /** The leader has found no covered key from `position` up to this one. Those that came since have their entries. */
  readonly start: string;
  /** The tree key before which the step ends, at the latest. */
  readonly end: string;
  readonly keyCountMax: number;
  readonly sizeBytesMax: number;
  /** Requires `claimingStepVersion`. */
  readonly takesClaims?: true;
}

/** The first protocol in which a step may take claims. */
export const claimingStepVersion = 20;

export const build: CommandKind<Build> = {
  code: 15,
  policy: policies.indexBuild,

  encode(out, { indexVersion, keyCountMax, sizeBytesMax, position, start, end, takesClaims }) {
    for (const number of [indexVersion, keyCountMax, sizeBytesMax]) out.varint(number);
    for (const treeKey of [position, start, end]) out.latin1Prefixed(treeKey);
    if (takesClaims) out.u8(1);
  },

  decode(reader) {
    const step = {
      indexVersion: reader.varint(),
      keyCountMax: reader.varint(),
      sizeBytesMax: reader.varint(),
      position: reader.latin1Prefixed(),
      start: reader.latin1Prefixed(),
      end: reader.latin1Prefixed(),
    };
    const takesClaims = reader.remaining > 0;
    if (takesClaims && reader.u8() !== 1) {
      throw new UnknownFormatError("A step of a build has flags that require a newer release");
    }
    reader.expectEnd();
    return { kind: "build", ...step, ...takesClaims && { takesClaims } };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  *apply(step, commit) {
    const { store, version, locks, catalog } = commit;
    const index = indexOfVersion(catalog, step.indexVersion);
    if (index?.position !== step.position || !isBeingBuilt(index)) {
      markLostRace();
      return commit.committed();
    }
    let { arrayFields } = index;
    let position = step.end;
    let sizeBytes = 0;
    let claimCount = 0;
    const range = { start: step.start, end: step.end, version };
    const cursor = store.cursor({ ...range, pauseAfterCount: skippedPerStep });
    try {
      for (let count = 0;; count++, cursor.next()) {
        for (; cursor.isPaused; cursor.resume()) yield;
        if (!cursor.isValid) break;
        const key = userKeyOf(cursor.key);
        const isFull = count >= step.keyCountMax || sizeBytes >= step.sizeBytesMax;
        if (isFull || locks.isWritten(key)) {
          position = cursor.key;
          break;
        }
        const envelope = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
        sizeBytes += envelope.length;
        if (!coversKey(index, cursor.key)) continue;
        let built = builtValueOf(index, key, envelope);
        if (step.takesClaims) {
          built ??= yield* readForBuild(index, key, envelope);
          claimCount += built.claims.length;
          if (commit.isShared || claimCount > stepClaimCountMax || !hasFreeClaims(built, commit)) {
            markLostRace();
            position = cursor.key;
            break;
          }
          // At once, so that a duplicate later in this step finds them taken.
          writeClaims(built, commit);
        }
        arrayFields |= indexValue(store, index, { key, envelope, version, known: built?.entries });
        yield;
      }
    } finally {
      cursor.close();
    }
    const progress = position < endOfPrefix(index.prefix) || index.isUnique
      ? { position }
      : { position: "", wholeVersion: version };
    commit.catalog = withIndex(catalog, { ...index, arrayFields, ...progress });
    return commit.committed();
  },
};

function markLostRace(): void {
  coverageMark("race lost: index build step");
}

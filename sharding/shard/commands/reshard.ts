/**
 * The command `reshard`: the steps of a split or a merge in the logs of its shards (`tenure.ts`).
 *
 * ```
 * u8 step | varint number of the piece, or epoch
 * 0 copy:      each entry, to the end: varint length, tree key | varint version | u8 kind | varint length, value
 * 1 complete:  horizons as in the applied state of a tree | varint, varint versions given up by a restore, or 0, 0
 * 2 cede, 3 reclaim: nothing
 * ```
 *
 * Invariants:
 *
 *  1. The pieces of a target come from one worker. They are applied in their order, each once.
 *  2. A shard cedes only while no transaction holds a key of it: then nothing changes in it any more.
 *  3. A step of an attempt that was given up undoes nothing of a later one.
 *
 * @module
 */
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import {
  type ContentEntry,
  decodeHorizons,
  encodeHorizons,
  EntryKind,
  type Horizons,
} from "../../../storage/mod.ts";
import type { AbandonedSpan } from "../abandoned_span.ts";
import type { AppliedResult } from "../command_result.ts";
import type { Commit } from "../commit.ts";
import { type Footprint, noKeys } from "../footprint.ts";
import type { CommandKind } from "./kind.ts";

/** Brings entries of the sources into a target. */
interface Copy {
  readonly step: "copy";
  /** From 1. */
  readonly number: number;
  /** Of each key in the order of versions. */
  readonly entries: readonly ContentEntry[];
}

/** Tells a target that it has everything. It is its last piece. */
interface Complete {
  readonly step: "complete";
  readonly number: number;
  /** Those of the sources: VACUUM may have been there. */
  readonly horizons: Horizons;
  readonly abandoned: AbandonedSpan | undefined;
}

/** Has a source take no more commands, or take them again because all attempts before `epoch` were given up. */
interface Turn {
  readonly step: "cede" | "reclaim";
  readonly epoch: number;
}

/** A step of a split or a merge. */
export type Reshard = { readonly kind: "reshard" } & (Copy | Complete | Turn);

// On disk: never renumber.
const steps = ["copy", "complete", "cede", "reclaim"] as const;
const blocked: AppliedResult = { outcome: "blocked" };
const refused: AppliedResult = { outcome: "condition_failed", current: undefined };
const nothing: Footprint = { reads: noKeys, writes: noKeys };
/** So `cede` waits for all locks, and who wants a new one stands behind it. */
const everything: Footprint = { ...nothing, range: { keyCountMax: 0 } };

export const reshard: CommandKind<Reshard> = {
  code: 13,

  encode(out, command) {
    out.u8(steps.indexOf(command.step));
    out.varint("number" in command ? command.number : command.epoch);
    if (command.step === "complete") {
      encodeHorizons(command.horizons, out);
      out.varint(command.abandoned?.after ?? 0);
      out.varint(command.abandoned?.before ?? 0);
    }
    if (command.step !== "copy") return;
    for (const { key, version, kind, value } of command.entries) {
      out.latin1Prefixed(key);
      out.varint(version);
      out.u8(kind);
      out.bytesPrefixed(value);
    }
  },

  decode(reader) {
    const step = steps.at(reader.u8());
    if (step === undefined) throw new MalformedBytesError("A step of a split or merge is unknown");
    const number = reader.varint();
    if (step === "cede" || step === "reclaim") return { kind: "reshard", step, epoch: number };
    if (step === "complete") {
      const horizons = decodeHorizons(reader);
      const span = { after: reader.varint(), before: reader.varint() };
      const abandoned = span.before === 0 ? undefined : span;
      return { kind: "reshard", step, number, horizons, abandoned };
    }
    const entries: ContentEntry[] = [];
    while (reader.remaining > 0) {
      const key = reader.latin1Prefixed();
      const version = reader.varint();
      const kind = reader.u8() === EntryKind.value ? EntryKind.value : EntryKind.tombstone;
      entries.push({ key, version, kind, value: reader.bytesPrefixed() });
    }
    return { kind: "reshard", step, number, entries };
  },

  footprint: ({ step }) => step === "cede" ? everything : nothing,

  apply: (command, commit) => "number" in command ? take(command, commit) : turn(command, commit),
};

function take(piece: Copy | Complete, commit: Commit): AppliedResult {
  const { tenure, store } = commit;
  // It has come before.
  if (piece.number <= tenure.pieceCount) return commit.committed();
  if (tenure.isWhole || piece.number > tenure.pieceCount + 1) return refused;
  if (piece.step === "copy") {
    if (piece.entries.some(({ version }) => version >= commit.version)) return refused;
    for (const { key, version, kind, value } of piece.entries) {
      store.writeLate(key, version, kind, value, 0, value.length);
    }
  } else {
    // This one has risen with the versions of the pieces.
    const requestVersion = Math.max(commit.horizons.requestVersion, piece.horizons.requestVersion);
    commit.horizons = { ...piece.horizons, requestVersion };
    commit.abandoned = piece.abandoned;
    // The leader looks into the index of expiries.
    commit.earliestDue = commit.version;
  }
  commit.following = undefined;
  commit.tenure = { ...tenure, pieceCount: piece.number, isWhole: piece.step === "complete" };
  return commit.committed();
}

function turn({ step, epoch }: Turn, commit: Commit): AppliedResult {
  const { tenure } = commit;
  if (step === "reclaim") {
    if (epoch > tenure.epoch) commit.tenure = { ...tenure, cededAt: 0, epoch };
    return commit.committed();
  }
  if (epoch < tenure.epoch) return refused;
  if (commit.locks.size > 0) return blocked;
  commit.tenure = { ...tenure, cededAt: tenure.cededAt || commit.version, epoch };
  return commit.committed();
}

/**
 * The command `reshard`: the steps of a split or a merge in the logs of its shards (`lifecycle.ts`).
 *
 * ```
 * u8 step | varint number of the piece, or epoch
 * 0 copy:      each entry, to the end: varint length, tree key | varint version | u8 kind | varint length, value
 * 1 complete:  horizons as in the applied state of a tree | varint, varint versions given up by a restore, or 0, 0
 * 2 cede, 3 reclaim, 4 open: nothing
 * 5 copy with a place: varint after | varint through | varint length, start | entries as above
 * 6 heed:      0 for a number | drops, as a catalog in horizons that are 0
 * ```
 *
 * Invariants:
 *
 *  1. The pieces of a target are applied in their order, each once. An attempt **opens** it with a number above all
 *     of the attempts before: from then on, their pieces do nothing.
 *  2. A shard cedes only while no transaction holds a key of it: then nothing changes in it any more.
 *  3. A step of an attempt that was given up undoes nothing of a later one.
 *
 * @module
 */
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import {
  type ContentEntry,
  decodeHorizons,
  type Drop,
  dropsOf,
  emptyCatalog,
  encodeHorizons,
  EntryKind,
  type Horizons,
  mergeCatalogChanges,
  noHorizons,
  writeOverheadBytes,
} from "../../../storage/mod.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import type { AppliedResult } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import { type Footprint, noKeys } from "./footprint.ts";
import { type CopyPlace, decodePlace, encodePlace, placeAt } from "./lifecycle.ts";
import type { CommandKind } from "./kind.ts";

/** Has a target take the pieces that follow a number, and no others. */
interface Open {
  readonly step: "open";
  readonly number: number;
}

/** Brings entries of the sources into a target. */
interface Copy {
  readonly step: "copy";
  readonly number: number;
  /** That of the target afterwards; none within a key, or in the last round. */
  readonly place?: CopyPlace;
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

/** Gives a target drops before it gets the entries that they hide. The sources may forget them before the end. */
interface Heed {
  readonly step: "heed";
  readonly number: 0;
  readonly drops: readonly Drop[];
}

/** Has a source take no more commands, or take them again because all attempts before `epoch` were given up. */
interface Turn {
  readonly step: "cede" | "reclaim";
  readonly epoch: number;
}

/** A step of a split or a merge. */
export type Reshard = { readonly kind: "reshard" } & (Open | Copy | Complete | Heed | Turn);

// On disk: never renumber.
const steps = ["copy", "complete", "cede", "reclaim", "open", "copy", "heed"] as const;
const copyWithPlace = 5;
const blocked: AppliedResult = { outcome: "blocked" };
const refused: AppliedResult = { outcome: "condition_failed", current: undefined };
const nothing: Footprint = { reads: noKeys, writes: noKeys };
/** So `cede` waits for all locks, and who wants a new one stands behind it. */
const everything: Footprint = { ...nothing, range: { keyCountMax: 0 } };

export const reshard: CommandKind<Reshard> = {
  code: 13,
  policy: {
    runsWhenCeded: true,
    runsWhenFenced: true,
    freesRoom: false,
    waitsForRecovery: "never",
    handlesLocks: false,
    commitPhase: "none",
    isForwardedAsStep: true,
  },

  encode(out, command) {
    const place = command.step === "copy" ? command.place : undefined;
    out.u8(place === undefined ? steps.indexOf(command.step) : copyWithPlace);
    out.varint("number" in command ? command.number : command.epoch);
    if (command.step === "heed") {
      encodeHorizons({ ...noHorizons, catalog: { ...emptyCatalog, drops: command.drops } }, out);
    }
    if (command.step === "complete") {
      encodeHorizons(command.horizons, out);
      out.varint(command.abandoned?.after ?? 0);
      out.varint(command.abandoned?.before ?? 0);
    }
    if (command.step !== "copy") return;
    if (place !== undefined) encodePlace(out, place);
    // Grows the buffer once.
    out.truncate(out.reserve(command.entries.reduce((sum, entry) => sum + sizeOf(entry), 0)));
    for (const { key, version, kind, value } of command.entries) {
      out.latin1Prefixed(key);
      out.varint(version);
      out.u8(kind);
      out.bytesPrefixed(value);
    }
  },

  decode(reader) {
    const code = reader.u8();
    const step = steps.at(code);
    if (step === undefined) throw new MalformedBytesError("A step of a split or merge is unknown");
    const number = reader.varint();
    if (step === "cede" || step === "reclaim") return { kind: "reshard", step, epoch: number };
    if (step === "open") return { kind: "reshard", step, number };
    if (step === "heed") {
      return { kind: "reshard", step, number: 0, drops: dropsOf(decodeHorizons(reader)) };
    }
    if (step === "complete") {
      const horizons = decodeHorizons(reader);
      const span = { after: reader.varint(), before: reader.varint() };
      const abandoned = span.before === 0 ? undefined : span;
      return { kind: "reshard", step, number, horizons, abandoned };
    }
    const placed = code === copyWithPlace && { place: decodePlace(reader) };
    const entries: ContentEntry[] = [];
    while (reader.remaining > 0) {
      const key = reader.latin1Prefixed();
      const version = reader.varint();
      const kind = reader.u8() === EntryKind.value ? EntryKind.value : EntryKind.tombstone;
      entries.push({ key, version, kind, value: reader.bytesPrefixed() });
    }
    return { kind: "reshard", step, number, entries, ...placed };
  },

  footprint: ({ step }) => step === "cede" ? everything : nothing,

  apply(command, commit) {
    if (command.step !== "heed") {
      return "number" in command ? take(command, commit) : turn(command, commit);
    }
    if (!commit.lifecycle.isWhole) addDrops(commit, command.drops);
    return commit.committed();
  },
};

/** Returns the size of an entry, in the unit of `Engine.writtenBytes`. It bounds the encoded size. */
export function sizeOf({ key, value }: ContentEntry): number {
  return writeOverheadBytes + key.length + value.length;
}

function addDrops(commit: Commit, added: readonly Drop[]): void {
  if (added.length === 0) return;
  const drops = mergeCatalogChanges([{ drops: commit.catalog.drops }, { drops: added }])?.drops ??
    added;
  commit.catalog = { ...commit.catalog, drops };
}

function take(piece: Open | Copy | Complete, commit: Commit): AppliedResult {
  const { lifecycle, store } = commit;
  // It has come before, or its attempt was given up.
  if (piece.number <= lifecycle.pieceCount) return commit.committed();
  if (lifecycle.isWhole) return refused;
  if (piece.step !== "open" && piece.number > lifecycle.pieceCount + 1) return refused;
  let place: CopyPlace | undefined;
  if (piece.step === "open") {
    place = lifecycle.pieceCount === 0 ? placeAt(0) : lifecycle.place;
  } else if (piece.step === "copy") {
    place = piece.place;
    if (piece.entries.some(({ version }) => version >= commit.version)) return refused;
    for (const { key, version, kind, value } of piece.entries) {
      store.writeLate(key, version, kind, value, 0, value.length);
    }
  } else {
    // This one has risen with the versions of the pieces.
    const requestVersion = Math.max(commit.horizons.requestVersion, piece.horizons.requestVersion);
    const { drops } = commit.catalog;
    commit.horizons = { ...piece.horizons, requestVersion };
    addDrops(commit, drops);
    commit.abandoned = piece.abandoned;
    // The leader looks into the index of expiries.
    commit.earliestDue = commit.version;
  }
  commit.following = undefined;
  const isWhole = piece.step === "complete";
  commit.lifecycle = { ...lifecycle, pieceCount: piece.number, place, isWhole };
  return commit.committed();
}

function turn({ step, epoch }: Turn, commit: Commit): AppliedResult {
  const { lifecycle } = commit;
  if (step === "reclaim") {
    if (epoch > lifecycle.epoch) commit.lifecycle = { ...lifecycle, cededAt: 0, epoch };
    return commit.committed();
  }
  if (epoch < lifecycle.epoch) return refused;
  if (commit.locks.size > 0) return blocked;
  commit.lifecycle = { ...lifecycle, cededAt: lifecycle.cededAt || commit.version, epoch };
  return commit.committed();
}

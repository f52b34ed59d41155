/**
 * Changes of a linked key, and what they write to the tree. A change is evaluated at the version of its commit.
 *
 * ```
 * join:   u8 0, or 1 if it is told | seen | varint count, names | varint count, writes
 * tidy:   u8 2 | seen | varint time after which nobody is waited for
 * intent: u8 0 sum, 1 max, 2 min, 3 derived, + 4 with a total, + 8 if it replaces | [number]
 * ```
 *
 * On disk: never renumber.
 *
 * @module
 */
import { ByteReader, type ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { linkSpaces } from "../../../storage/mod.ts";
import type { CommandResult } from "../model/command_result.ts";
import { valueWriter } from "../model/value.ts";
import { attributedValue, withOriginTime } from "./causes.ts";
import {
  decodeMarker,
  type EntryWrite,
  entryWrites,
  isSameEnvelope,
  noneLost,
  readRecord,
  type RecordReading,
  type StoredRecord,
} from "./record.ts";
import {
  type Intent,
  joined,
  type LocalWrite,
  lostCountMax,
  type Offer,
  type Outcome,
  written,
} from "./rule.ts";
import { identityAt, isLinked, keepMicrosDefault, mayHaveRecord, policyOf } from "./settings.ts";
import {
  byRank,
  expiryOfWrite,
  isOutdone,
  isOver,
  isSameValue,
  type View,
  viewOf,
} from "./view.ts";
import {
  covers,
  decodeName,
  decodeNumber,
  decodeSeen,
  decodeWrite,
  encodeName,
  encodeNumber,
  encodeSeen,
  encodeWrite,
  type Seen,
  type Write,
} from "./write.ts";

/** Looks at a record that is due: shows what is left after an expiry, and lets go what is too old. */
export interface Tidy {
  /** The writes that all clusters are known to have met. */
  readonly met: Seen;
  /**
   * A delete that is so old goes though somebody has not met it, unless it has ended amounts of others. Since
   * release 0.7.0, this time is reached only if one-way links keep some cluster from ever meeting it.
   */
  readonly awayMicros: number;
}

/** A change of a key that no client has asked for. */
export type LinkChange = Offer | Tidy;

/** A new value of a user key; undefined removes it. */
export interface KeyWrite {
  readonly key: string;
  readonly envelope: Uint8Array | undefined;
  /** Of a removal: its writer, if that is not the one of the commit. */
  readonly writer?: string;
}

/** A write of a commit. */
export type TreeWrite = KeyWrite | EntryWrite;

/** The commit in which a change is evaluated. */
export interface ChangeContext extends RecordReading {
  readonly writer: string;
}

const tidyCode = 2;
const intentKinds = ["sum", "max", "min", "derived"] as const;
const flagDelta = 4;
const flagReplacing = 8;
/** A delete is first looked at after this time, and then each time its age has doubled. */
const deadMicros = 60_000_000;
/** Lost writes are looked at once a day: their policy may have changed. */
const lostMicros = 86_400_000_000;

/** Returns the refusal of a client's write of some keys; undefined if it may go on. */
export function refusalOfKeys(
  keys: Iterable<string>,
  { store, links, version }: RecordReading,
): CommandResult | undefined {
  if (links.policies.length === 0) return undefined;
  for (const key of keys) {
    const policy = policyOf(links, key);
    if (policy?.kind === "home" && policy.home !== links.name) {
      return { outcome: "refused", reason: "not_home", key, home: policy.home, url: policy.url };
    }
    const marker = policy?.kind === "both" && store.get(linkSpaces.marker + key, version);
    if (marker && decodeMarker(marker.bytes).lostCount > lostCountMax) {
      return { outcome: "refused", reason: "conflicts_open", key };
    }
  }
  return undefined;
}

/**
 * Tells whether a key has no record, and gets none by a client's write. Then its old value is not read.
 *
 * @param isPlain Set if the write gives it a value that is no sum and does not expire.
 */
export function staysWithoutRecord(
  key: string,
  isPlain: boolean,
  { store, links, version }: RecordReading,
): boolean {
  if (!mayHaveRecord(links, key)) return true;
  const needsNone =
    (isPlain && links.correctionMicros === 0 && policyOf(links, key)?.kind !== "merge") ||
    !isLinked(links, key);
  return needsNone && store.get(linkSpaces.record + key, version) === undefined;
}

/** Returns what a client's write of a key writes to the tree. */
export function localWrites(
  write: KeyWrite & Pick<LocalWrite, "intent">,
  context: ChangeContext,
): readonly TreeWrite[] {
  const { key, envelope, intent } = write;
  const isPlain = envelope !== undefined && intent === undefined &&
    expiryOfWrite({ envelope }) === Infinity;
  if (staysWithoutRecord(key, isPlain, context)) return [write];
  const before = readRecord(key, context);
  // A delete or a touch that finds nothing must not beat what is set elsewhere meanwhile.
  if (envelope === undefined && before.shown === undefined) return [write];
  return writesOver(before, write, context);
}

/** Returns what a client's write of a key with a known record writes to the tree. */
export function writesOver(
  before: StoredRecord,
  write: KeyWrite & Pick<LocalWrite, "intent" | "decided">,
  context: ChangeContext,
): readonly TreeWrite[] {
  const { links, version, writer } = context;
  const { correctionMicros } = links;
  const local = {
    ...write,
    identity: identityAt(links, version),
    version,
    writer,
    correctionMicros,
    isMerging: policyOf(links, write.key)?.kind === "merge",
    isExact: links.isExact,
    mergeRules: links.mergeRules,
    name: links.name,
  };
  const outcome = written(before.writes, local);
  return treeWrites(write.key, { before, outcome, isLocal: true }, context);
}

/** Returns what a change writes to the tree. */
export function changeWrites(
  key: string,
  change: LinkChange,
  context: RecordReading,
): readonly TreeWrite[] {
  const before = readRecord(key, context);
  if ("met" in change) return tidied(key, { before, ...change }, context);
  const fresh = context.links.mergeRules ? change.fresh.map(withOriginTime) : change.fresh;
  const outcome = joined(before.writes, { ...change, fresh });
  return outcome === undefined ? [] : treeWrites(key, { before, outcome }, context);
}

function tidied(
  key: string,
  { before, met, awayMicros }: Tidy & { readonly before: StoredRecord },
  context: RecordReading,
): readonly TreeWrite[] {
  const { links, version } = context;
  if (before.dueAt === 0 || before.dueAt > version) return [];
  const view = viewOf(before.writes, version, links);
  // The key may still show additions that have ended with a loser that has expired.
  if (isDead(view) && before.shown === undefined) {
    const isMet = before.writes.every((write) => covers(met, write));
    // A cluster that is away may go on with its amount. Only the delete says how much of that has ended.
    const mayGoOn = before.writes.some((write) =>
      write.isAmount && !isOver(write, version) && write.identity !== identityAt(links, version)
    );
    const isAway = !mayGoOn && version >= (before.deadSince || version) + awayMicros;
    if (isMet || isAway || !isLinked(links, key)) return entryWrites(key, { before, view }, links);
  }
  const keepMicros = keepOf(key, context);
  const aged = view.lost.filter((write) =>
    (!write.isAmount || isOutdone(write, before.writes)) &&
    (before.lostSince.get(write) ?? version) + keepMicros <= version
  );
  const outcome = { writes: without(before.writes, aged, context), isTold: false };
  outcome.isTold = outcome.writes.length < before.writes.length;
  return treeWrites(key, { before, outcome, tidyAwayMicros: awayMicros }, context);
}

/** Returns some writes without those of the lost ones that can go and leave the value as it is. */
export function without(
  writes: readonly Write[],
  lost: readonly Write[],
  { version, links }: Pick<RecordReading, "version" | "links">,
): readonly Write[] {
  const { envelope, lost: { length } } = viewOf(writes, version, links);
  let left = writes;
  for (const write of lost.toSorted(byRank).reverse()) {
    const fewer = left.filter((one) => one !== write);
    const view = viewOf(fewer, version, links);
    const isAlone = view.lost.length === length - (writes.length - fewer.length);
    if (isAlone && isSameEnvelope(view.envelope, envelope)) left = fewer;
  }
  return left;
}

/** Returns what gives a key its new writes. */
export function treeWrites(
  key: string,
  { before, outcome, isLocal = false, tidyAwayMicros }: {
    readonly before: StoredRecord;
    readonly outcome: Outcome;
    /** A client has written: the key gets a new version, also for the same value. */
    readonly isLocal?: boolean;
    /** Set if it is tidied. */
    readonly tidyAwayMicros?: number;
  },
  context: RecordReading,
): readonly TreeWrite[] {
  const { links, version } = context;
  const { writes, isTold = false } = outcome;
  const isTidied = tidyAwayMicros !== undefined;
  const view = viewOf(writes, version, links);
  const isUntouched = !isLocal && isSameEnvelope(view.envelope, before.shown?.bytes);
  const envelope = view.envelope !== undefined && links.mergeRules !== undefined && !isUntouched
    ? attributedValue(view.envelope, { view, before: before.writes })
    : view.envelope;
  const lostSince = view.lost.length === 0
    ? noneLost
    : new Map(view.lost.map((one) => [one, before.lostSince.get(one) ?? version]));
  const droppedCount = (isTidied ? 0 : before.droppedCount) + (outcome.droppedCount ?? 0);
  const deadSince = !isDead(view) ? 0 : isTidied && !isTold && before.deadSince || version;
  const dues = [droppedCount > 0 ? version + 1 : Infinity];
  if (deadSince > 0) {
    const leftMicros = deadSince + (tidyAwayMicros ?? 0) - version;
    const waitMicros = Math.min(version - deadSince, leftMicros > 0 ? leftMicros : lostMicros);
    dues.push(version + Math.max(deadMicros, waitMicros));
  }
  for (const write of writes) if (!isOver(write, version)) dues.push(expiryOfWrite(write));
  if (view.expiry !== undefined && view.expiry.at > version) dues.push(view.expiry.at);
  for (const since of lostSince.values()) {
    const end = since + keepOf(key, context);
    dues.push(Math.min(version + lostMicros, end > version ? end : Infinity));
  }
  const wanted = Math.min(...dues);
  // To look too early does no harm, and a key that is written often keeps its entry.
  const isKept = !isTidied && before.dueAt > 0 && before.dueAt <= wanted;
  const dueAt = wanted === Infinity ? 0 : isKept ? before.dueAt : wanted;
  const toldAt = isTold ? version : before.toldAt;
  const isPlain = isLocal && dueAt === 0 && writes.length === 1 && writes[0].kind === "value" &&
    writes[0].rank === version && writes[0].past === undefined && !writes[0].isDerived &&
    writes[0].root === undefined;
  const record = isPlain
    ? undefined
    : { writes, toldAt, dueAt, deadSince, droppedCount, lostSince };
  const entries = entryWrites(key, { before, record, view: { ...view, envelope } }, links);
  // The record does not refer to an attributed copy, so the key may keep an equal value by another writer.
  const isSame = envelope !== view.envelope && envelope && before.shown
    ? isSameValue(envelope, before.shown.bytes)
    : isSameEnvelope(envelope, before.shown?.bytes);
  if (isSame && !(isLocal && envelope !== undefined)) return entries;
  const deleting = isLocal || envelope !== undefined ? undefined : view.top?.envelope;
  const writer = deleting && valueWriter(deleting, 0, deleting.length);
  return [{ key, envelope, ...writer && { writer } }, ...entries];
}

function isDead({ envelope, lost }: View): boolean {
  return envelope === undefined && lost.length === 0;
}

/** Returns the time for which the lost writes of a key stay. */
function keepOf(key: string, { links }: RecordReading): number {
  const policy = policyOf(links, key);
  return policy?.kind === "both" ? Infinity : policy?.keepMicros ?? keepMicrosDefault;
}

/** Appends a change. */
export function encodeChange(out: ByteWriter, change: LinkChange): void {
  if ("met" in change) {
    out.u8(tidyCode);
    encodeSeen(out, change.met);
    return out.varint(change.awayMicros);
  }
  out.u8(change.isTold ? 1 : 0);
  encodeSeen(out, change.seen);
  out.list(change.known, encodeName);
  out.list(change.fresh, encodeWrite);
}

/** Reads a change. @throws {MalformedBytesError} */
export function decodeLinkChange(bytes: Uint8Array): LinkChange {
  const reader = new ByteReader(bytes);
  const code = reader.u8();
  if (code > tidyCode) {
    throw new UnknownFormatError(
      `A linked key has change ${code}, which requires a newer release`,
    );
  }
  const seen = decodeSeen(reader);
  if (code === tidyCode) return { met: seen, awayMicros: reader.varint() };
  const known = reader.list(decodeName);
  return { isTold: code === 1, seen, known, fresh: reader.list(decodeWrite) };
}

/** Appends an intent. */
export function encodeIntent(out: ByteWriter, { kind, delta, isReplacing }: Intent): void {
  const flags = (delta === undefined ? 0 : flagDelta) | (isReplacing ? flagReplacing : 0);
  out.u8(intentKinds.indexOf(kind) | flags);
  if (delta !== undefined) encodeNumber(out, delta);
}

/** Reads an intent. @throws {MalformedBytesError} */
export function decodeIntent(reader: ByteReader): Intent {
  const head = reader.u8();
  const kind = intentKinds.at(head & ~(flagDelta | flagReplacing));
  if (kind === undefined) {
    throw new UnknownFormatError(`A lock has intent ${head}, which requires a newer release`);
  }
  const delta = (head & flagDelta) === 0 ? undefined : decodeNumber(reader);
  return (head & flagReplacing) === 0 ? { kind, delta } : { kind, delta, isReplacing: true };
}

/**
 * The record of a linked key: all its writes. The key itself has what is shown, so readers know nothing of links.
 *
 * A key without a record has one write, of this cluster, with its version as its rank; or none if it has no value.
 * So a plain put of a key that only this cluster writes takes no more room than without a link.
 *
 * ```
 * record: u8 format (1) | varints: told at, due at, dead since, shown until (0 no value, 1 for ever), dropped
 *         | varint count, each: u8 place | varint lost since | write (write.ts)
 * place:  0 the envelope is in the write, 2 it has an entry of its own, 1 it is that of the key: then the write has
 *         its writer instead, if it expires
 * marker: varint count of lost writes | u8 1 if one of them is new
 * ```
 *
 * `storage/model/key_space.ts` has the tree keys. The identity of an own write is stored as 0: a cluster that was set back
 * learns only later where its new past began. On disk: never renumber.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  ByteReader,
  type ByteWriter,
  invariant,
  latin1Bytes,
  latin1Decode,
  UnknownFormatError,
  writePooled,
} from "../../../storage/env/mod.ts";
import { linkSpaces } from "../../../storage/mod.ts";
import { treeKeyOf, versionCharacters } from "../model/key_codec.ts";
import type { ReadStore, StoreValue } from "../model/replica_store.ts";
import { valueWriter } from "../model/value.ts";
import { outlivesExpiry } from "./lifetime.ts";
import { deleteBy } from "./rule.ts";
import { identityAt, type LinkSettings } from "./settings.ts";
import { expiryOfWrite, type View } from "./view.ts";
import { decodeWrite, encodeWrite, type Fields, type Stamp, type Write } from "./write.ts";

/** All that a cluster holds of a linked key. Times are its own versions; 0 for never. */
export interface KeyRecord {
  readonly writes: readonly Write[];
  /** The last change that others have to get though they know all writes. */
  readonly toldAt: number;
  /** Then it has to be looked at: a part expires, or something may go. */
  readonly dueAt: number;
  /** Its last change, if it has neither a value nor a lost write. */
  readonly deadSince: number;
  /** Number of lost writes that have made room since it was last looked at. */
  readonly droppedCount: number;
  /** The time at which each lost write was first found so. */
  readonly lostSince: ReadonlyMap<Write, number>;
}

/** A record as it was read. */
export interface StoredRecord extends KeyRecord {
  /** The value of the key. */
  readonly shown: StoreValue | undefined;
  /** False if the key has no record in the tree. */
  readonly isStored: boolean;
  /** Its other entries: the marker, and envelopes. */
  readonly entries: readonly string[];
}

/** A new entry of a tree key in the space of links; undefined bytes remove it. */
export interface EntryWrite {
  readonly entry: string;
  readonly bytes: Uint8Array | undefined;
}

/** The tree and the version at which records are read. */
export interface RecordReading {
  readonly store: Pick<ReadStore, "get">;
  readonly links: LinkSettings;
  readonly version: number;
}

const recordFormat = 1;
const Place = { inside: 0, key: 1, entry: 2 } as const;
const insideSizeBytesMax = 128;
/** A retained copy is replaced by each write, so an entry of its own would only add a write and a tombstone. */
const retainedSizeBytesMax = 2_048;
const mergingKinds: readonly Write["kind"][] = ["fields", "max", "min"];
const forEver = 1;
const noBytes = new Uint8Array(0);
/** The `lostSince` of nearly all records. */
export const noneLost: ReadonlyMap<Write, number> = new Map();
const noEntries: readonly string[] = [];

/** Reads the record of a key. @throws {StorageError} @throws {MalformedBytesError} */
export function readRecord(key: string, reading: RecordReading): StoredRecord {
  const { store, version } = reading;
  const shown = store.get(treeKeyOf(key), version);
  return recordOf(
    key,
    { shown, bytes: store.get(linkSpaces.record + key, version)?.bytes },
    reading,
  );
}

/** Reads the blocks that `readRecord` usually needs. */
export function prefetchRecord(
  key: string,
  { store, version }: Pick<RecordReading, "store" | "version">,
): void {
  store.get(treeKeyOf(key), version);
  store.get(linkSpaces.record + key, version);
}

/** Returns the record of a key whose value and bytes were read already. */
export function recordOf(
  key: string,
  { shown, bytes }: { readonly shown?: StoreValue; readonly bytes?: Uint8Array },
  { store, links, version }: RecordReading,
): StoredRecord {
  if (bytes === undefined) return plainRecord(shown, links);
  const reader = new ByteReader(bytes);
  if (reader.u8() !== recordFormat) {
    throw new UnknownFormatError("The record of a linked key has a format of a later version");
  }
  const toldAt = reader.varint();
  const dueAt = reader.varint();
  const deadSince = reader.varint();
  const shownUntil = reader.varint();
  const droppedCount = reader.varint();
  let lostSince: Map<Write, number> | undefined;
  const entries: string[] = [];
  const all = reader.list(() => {
    const place = reader.u8();
    const since = reader.varint();
    const stored = decodeWrite(reader);
    const identity = stored.identity || identityAt(links, stored.version);
    let { envelope, kind } = stored;
    if (place === Place.entry) {
      entries.push(entryKeyOf(key, stored));
      const found = store.get(entries[entries.length - 1], version);
      invariant(found !== undefined, "A write of a record has its envelope");
      envelope = found.bytes;
    } else if (place === Place.key) {
      envelope = shown?.bytes ?? deleteBy(latin1Decode(envelope, 0, envelope.length), shownUntil);
      if (shown === undefined) kind = "none";
    }
    const write = { ...stored, identity, kind, envelope };
    if (write.fields !== undefined) {
      write.fields = renamed(write.fields, (one) => one.identity || identityAt(links, one.version));
    }
    if (stored.identity === 0 && mergingKinds.includes(stored.kind)) {
      write.past = withFormerPasts(write, links);
    }
    if (since > 0) (lostSince ??= new Map()).set(write, since);
    return write;
  });
  if (lostSince !== undefined) entries.push(linkSpaces.marker + key);
  // Its prefix was dropped while it was not linked.
  const isDropped = shown === undefined && (shownUntil === forEver || shownUntil > version);
  const writes = isDropped ? [] : all;
  return {
    writes,
    toldAt,
    dueAt,
    deadSince,
    droppedCount,
    lostSince: lostSince ?? noneLost,
    shown,
    isStored: true,
    entries,
  };
}

/** Returns the past of an own write with the cluster's former ones, which may have been declared after it. */
function withFormerPasts({ past, version }: Write, { pasts }: LinkSettings): Write["past"] {
  const all = new Map(past);
  for (let place = 1; place < pasts.length && pasts[place].after < version; place++) {
    const { identity } = pasts[place - 1];
    all.set(identity, Math.max(all.get(identity) ?? 0, pasts[place].after));
  }
  return all.size === 0 ? undefined : all;
}

function renamed({ stamps, open }: Fields, identityOf: (stamp: Stamp) => number): Fields {
  return { stamps: stamps.map((stamp) => ({ ...stamp, identity: identityOf(stamp) })), open };
}

function plainRecord(shown: StoreValue | undefined, links: LinkSettings): StoredRecord {
  const writes: Write[] = shown === undefined ? [] : [{
    identity: identityAt(links, shown.version),
    version: shown.version,
    isAmount: false,
    kind: "value",
    rank: shown.version,
    envelope: shown.bytes,
  }];
  return {
    writes,
    toldAt: 0,
    dueAt: 0,
    deadSince: 0,
    droppedCount: 0,
    lostSince: noneLost,
    shown,
    isStored: false,
    entries: noEntries,
  };
}

/** Tells whether two envelopes have the same bytes, or are both missing. */
export function isSameEnvelope(left?: Uint8Array, right?: Uint8Array): boolean {
  return left === right ||
    (left !== undefined && left.length === right?.length && Buffer.compare(left, right) === 0);
}

/**
 * Returns the entries that put one record in the place of another.
 *
 * @param change.record Undefined if the key is to have none.
 */
export function entryWrites(
  key: string,
  change: { readonly before: StoredRecord; readonly record?: KeyRecord; readonly view: View },
  links: LinkSettings,
): EntryWrite[] {
  const { before, record, view } = change;
  const wanted = new Map<string, Uint8Array>();
  const bytes = record &&
    writePooled((out) => encodeRecord(out, { key, record, view, links }, wanted));
  const changes: EntryWrite[] = [];
  if (bytes !== undefined || before.isStored) {
    changes.push({ entry: linkSpaces.record + key, bytes });
  }
  for (const [entry, bytes] of wanted) {
    if (!before.entries.includes(entry)) changes.push({ entry, bytes });
  }
  const marker = linkSpaces.marker + key;
  const lost = record === undefined ? [] : view.lost;
  const hasNew = lost.some((write) => !before.lostSince.has(write));
  if (lost.length > 0 && (hasNew || lost.length !== before.lostSince.size)) {
    const bytes = writePooled((out) => {
      out.varint(lost.length);
      out.u8(hasNew ? 1 : 0);
    });
    changes.push({ entry: marker, bytes });
  }
  for (const entry of before.entries) {
    const isWanted = entry === marker ? lost.length > 0 : wanted.has(entry);
    if (!isWanted) changes.push({ entry, bytes: undefined });
  }
  const dueAt = record?.dueAt ?? 0;
  if (dueAt === before.dueAt) return changes;
  if (before.dueAt > 0) changes.push({ entry: dueKeyOf(before.dueAt, key), bytes: undefined });
  if (dueAt > 0) changes.push({ entry: dueKeyOf(dueAt, key), bytes: noBytes });
  return changes;
}

/** Returns the tree key that says when the record of a key is due. */
export function dueKeyOf(dueAt: number, key: string): string {
  return linkSpaces.due + versionCharacters(dueAt) + key;
}

/** Reads a marker. */
export function decodeMarker(bytes: Uint8Array): { lostCount: number; hasNew: boolean } {
  const reader = new ByteReader(bytes);
  return { lostCount: reader.varint(), hasNew: reader.u8() === 1 };
}

/** @param envelopes Gets those that need entries of their own. */
function encodeRecord(
  out: ByteWriter,
  { key, record, view, links }: { key: string; record: KeyRecord; view: View; links: LinkSettings },
  envelopes: Map<string, Uint8Array>,
): void {
  const { envelope: shown } = view;
  const expiry = shown === undefined ? 0 : expiryOfWrite({ envelope: shown });
  const storedIdentity = ({ identity, version }: Stamp) =>
    identity === identityAt(links, version) ? 0 : identity;
  out.u8(recordFormat);
  out.varint(record.toldAt);
  out.varint(record.dueAt);
  out.varint(record.deadSince);
  out.varint(expiry === Infinity ? forEver : expiry);
  out.varint(record.droppedCount);
  out.list(record.writes, (out, write) => {
    const { envelope } = write;
    const isRetained = links.mergeRules !== undefined && outlivesExpiry(write);
    const isSmall = envelope.length <= (isRetained ? retainedSizeBytesMax : insideSizeBytesMax);
    // It is read as a delete once the key has expired, and an amount cannot be one.
    const isShown = envelope === shown && !write.isAmount && !isRetained;
    const place = isShown ? Place.key : isSmall ? Place.inside : Place.entry;
    const stored = {
      ...write,
      identity: storedIdentity(write),
      fields: write.fields && renamed(write.fields, storedIdentity),
      envelope: place === Place.inside ? envelope : isShown ? lastingWriter(write) : noBytes,
    };
    if (place === Place.entry) envelopes.set(entryKeyOf(key, stored), envelope);
    out.u8(place);
    out.varint(record.lostSince.get(write) ?? 0);
    encodeWrite(out, stored);
  });
}

/** Returns the writer of a value that expires. A conflict still names it when the key has no value any more. */
function lastingWriter(write: Write): Uint8Array {
  if (expiryOfWrite(write) === Infinity) return noBytes;
  return latin1Bytes(valueWriter(write.envelope, 0, write.envelope.length));
}

function entryKeyOf(key: string, { identity, version, isAmount }: Write): string {
  const name = versionCharacters(identity * 2 + (isAmount ? 1 : 0)) + versionCharacters(version);
  return linkSpaces.envelope + name + key;
}

/**
 * The writes of a linked key, their names, and their bytes: the same in records, commands and pages.
 *
 * ```
 * name:  varint identity | varint version × 2, + 1 for an amount
 * write: name | [u8 7 if derived] | u8 kind, + 8 if exact, 0x10 with a rank, 0x20 with notes, 0x40 with a past, 0x80 with a root
 *        | [varint rank] | [varint count: note] | [seen] | fields: stamps | open | add: note, its floor (version 0: none)
 *        | [root] | varint length, envelope
 * note:  birth | number | varint version
 * stamps: varint count: varint identity | varint version | varint rank | [in a derived write: u8 1 if derived]
 *        | varint count: varint place among these
 * open:  varint count: u32 hash
 * seen:  varint count: varint identity | varint version
 * ```
 *
 * Births, roots and numbers are texts after their lengths; a `KvU64` ends in "n". On disk: never renumber.
 *
 * @module
 */
import {
  type ByteReader,
  type ByteWriter,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import { exactNumberOf } from "../model/numbers.ts";
import { valueExpiry } from "../model/value.ts";
import type { Count } from "./count.ts";

/** Names a write in all clusters. It is never used twice. */
export interface WriteName {
  /** That of the cluster which took it, in the past in which it did: 1 to 2^48. */
  readonly identity: number;
  /** Its version there. */
  readonly version: number;
  /** One commit may leave an amount and another write. */
  readonly isAmount: boolean;
}

/** A write with its time. */
export type Stamp = Pick<Write, "identity" | "version" | "rank" | "isDerived">;

/** The history of a document (`merge.ts`). */
export interface Fields {
  /** For each field the write that last changed it. */
  readonly stamps: readonly Stamp[];
  /** Hashes of leaves that had lost when it was written. */
  readonly open: readonly number[];
}

/**
 * Kinds of writes. On disk: never renumber.
 *
 *  - `value`, `none`: a key was set or deleted.
 *  - `add`: the running **amount** of all additions of one identity.
 *  - `max`, `min`: a number that merges with others of its kind.
 *  - `sum`: a number that was written again only to give it another expiry, or its last digit.
 *  - `fields`: a document that merges with others of its kind.
 */
export const writeKinds = ["value", "none", "add", "max", "min", "sum", "fields"] as const;

/** An amount as somebody has met it. Amounts may fall, so only the version tells which of two notes is later. */
export interface Note {
  readonly amount: Count;
  readonly version: number;
}

/** A write that no other is known to have replaced. */
export interface Write extends WriteName {
  readonly kind: typeof writeKinds[number];
  /** Its time as the clusters agree on it: the greatest is shown. */
  readonly rank: number;
  /** As in the tree. That of `none` has no bytes, and an expiry if it stands for a value that has expired. */
  readonly envelope: Uint8Array;
  /** Each amount as its writer had met it, by birth. A renewal has one more note (`renewal.ts`). */
  readonly noted?: ReadonlyMap<string, Note>;
  /** Of `add`: the name of the first write of this amount. */
  readonly birth?: string;
  /** Of `add`: the part that a delete had met. It stays out of the sum once that delete is forgotten. */
  readonly floor?: Note;
  /**
   * Of `sum`, also when it has expired: the name of the value to which it has added, if any. Of another value: its
   * lifetime (`lifetime.ts`), if it has one.
   */
  readonly root?: string;
  /** If it matters: the writes of its key that its cluster had met, but for those of its own identity. */
  readonly past?: Seen;
  /** Of `fields`. */
  readonly fields?: Fields;
  /**
   * Set if it needs the rules of peer protocol 14: sums that include it are decimal, and its document may have a BOM
   * or a `+json` type. Older releases reject it, so all clusters that hold a write interpret it identically.
   */
  readonly isExact?: true;
  /**
   * Set if its value, or one of its fields, was computed from the previous value, as by a patch. An equal concurrent
   * write is then a conflict, since only one of the two updates has taken effect. A conditional delete has it too.
   *
   * It affects which writes are listed, never the visible value.
   */
  readonly isDerived?: true;
}

/** For each identity, the version up to which its writes are known. One that is known and not held was replaced. */
export type Seen = ReadonlyMap<number, number>;

const kindMask = 0x07;
const derivedPrefix = 0x07;
const flagExact = 0x08;
const flagRank = 0x10;
const flagNoted = 0x20;
const flagPast = 0x40;
const flagRoot = 0x80;
const noFloor: Note = { amount: 0, version: 0 };

/** Returns the version at which a write expires; `Infinity` if it stays. */
export function expiryOfWrite({ envelope }: Pick<Write, "envelope">): number {
  return valueExpiry(envelope, 0, envelope.length);
}

/** Tells whether a write is known. */
export function covers(seen: Seen, { identity, version }: WriteName): boolean {
  return version <= (seen.get(identity) ?? 0);
}

/** Tells whether a write is another one, or is known to have come after it. */
export function knew(write: Write, other: Pick<Stamp, "identity" | "version">): boolean {
  const { identity, version, past } = write;
  return other.version <= (identity === other.identity ? version : past?.get(other.identity) ?? 0);
}

/** Tells whether one of the writes above another has met it, and left it. @param standing In the order of ranks. */
export function hadLost(write: Write, standing: readonly Write[]): boolean {
  return standing.slice(0, standing.indexOf(write)).some((one) => knew(one, write));
}

/** Orders writes: the one that wins comes first. */
export function byRank(left: Stamp, right: Stamp): number {
  return right.rank - left.rank || right.identity - left.identity || right.version - left.version;
}

export function isSameName(left: WriteName, right: WriteName): boolean {
  return left.version === right.version && left.identity === right.identity &&
    left.isAmount === right.isAmount;
}

/** Returns a name as a short text. */
export function nameText({ identity, version, isAmount }: WriteName): string {
  return `${identity.toString(36)}${isAmount ? "+" : "-"}${version.toString(36)}`;
}

/** Appends a name. */
export function encodeName(out: ByteWriter, { identity, version, isAmount }: WriteName): void {
  out.varint(identity);
  out.varint(version * 2 + (isAmount ? 1 : 0));
}

/** Reads a name. @throws {MalformedBytesError} */
export function decodeName(reader: ByteReader): WriteName {
  const identity = reader.varint();
  const rest = reader.varint();
  return { identity, version: Math.floor(rest / 2), isAmount: (rest & 1) === 1 };
}

/** Appends a write. */
export function encodeWrite(out: ByteWriter, write: Write): void {
  const { kind, rank, version, noted, past, root } = write;
  encodeName(out, write);
  if (write.isDerived) out.u8(derivedPrefix);
  const flags = (rank === version ? 0 : flagRank) | (noted ? flagNoted : 0) | (past ? flagPast : 0);
  out.u8(
    writeKinds.indexOf(kind) | flags | (root ? flagRoot : 0) | (write.isExact ? flagExact : 0),
  );
  if (rank !== version) out.varint(rank);
  if (noted !== undefined) out.varint(noted.size);
  for (const [birth, note] of noted ?? []) encodeNote(out, birth, note);
  if (past !== undefined) encodeSeen(out, past);
  if (kind === "fields") encodeFields(out, write);
  if (kind === "add") encodeNote(out, write.birth ?? "", write.floor ?? noFloor);
  if (root) out.latin1Prefixed(root);
  out.bytesPrefixed(write.envelope);
}

/** Reads a write. Its envelope is a view, and is not checked. @throws {MalformedBytesError} */
export function decodeWrite(reader: ByteReader): Write {
  const { identity, version, isAmount } = decodeName(reader);
  const first = reader.u8();
  const isDerived = first === derivedPrefix;
  const head = isDerived ? reader.u8() : first;
  const kind = writeKinds.at(head & kindMask);
  if (kind === undefined) {
    throw new UnknownFormatError(`A write begins with ${head}, which requires a newer release`);
  }
  if (isAmount !== (kind === "add")) throw new MalformedBytesError("A write has an invalid name");
  const rank = (head & flagRank) === 0 ? version : reader.varint();
  const noted = (head & flagNoted) === 0 ? undefined : new Map(reader.list(decodeNote));
  const past = (head & flagPast) === 0 ? undefined : decodeSeen(reader);
  const fields = kind === "fields" ? decodeFields(reader, isDerived) : undefined;
  const [birth, floor] = kind === "add" ? decodeNote(reader) : [];
  const root = (head & flagRoot) === 0 ? undefined : reader.latin1Prefixed();
  const envelope = reader.bytesPrefixed();
  const write = {
    identity,
    version,
    isAmount,
    kind,
    rank,
    envelope,
    noted,
    birth,
    floor: floor?.version === 0 ? undefined : floor,
    root,
    past,
    fields,
  };
  const isExact = (head & flagExact) !== 0;
  if (!isExact && !isDerived) return write;
  return { ...write, ...isExact && { isExact }, ...isDerived && { isDerived } };
}

/** Appends what is known. */
export function encodeSeen(out: ByteWriter, seen: Seen): void {
  out.varint(seen.size);
  for (const [identity, version] of seen) {
    out.varint(identity);
    out.varint(version);
  }
}

/** Reads what is known. @throws {MalformedBytesError} */
export function decodeSeen(reader: ByteReader): Seen {
  const seen = new Map<number, number>();
  for (let count = reader.varint(); count > 0; count--) seen.set(reader.varint(), reader.varint());
  return seen;
}

/** Appends a number as JSON text, whose rounding the language fixes. */
export function encodeNumber(out: ByteWriter, number: Count): void {
  out.latin1Prefixed(typeof number === "bigint" ? `${number}n` : String(number));
}

/** Reads a finite number. @throws {MalformedBytesError} */
export function decodeNumber(reader: ByteReader): Count {
  const text = reader.latin1Prefixed();
  if (/^\d{1,20}n$/.test(text)) return BigInt(text.slice(0, -1));
  const number = Number(text);
  if (!Number.isFinite(number)) throw new MalformedBytesError("A write has an invalid number");
  return exactNumberOf(text);
}

function encodeFields(out: ByteWriter, { fields, isDerived }: Write): void {
  const { stamps = [], open = [] } = fields ?? {};
  const known = new Map<string, { readonly place: number; readonly stamp: Stamp }>();
  const places = stamps.map((stamp) => {
    const name = `${stamp.identity} ${stamp.version} ${stamp.rank} ${stamp.isDerived}`;
    const found = known.getOrInsert(name, { place: known.size, stamp });
    return found.place;
  });
  out.varint(known.size);
  for (const { stamp } of known.values()) {
    for (const number of [stamp.identity, stamp.version, stamp.rank]) out.varint(number);
    if (isDerived) out.u8(stamp.isDerived ? 1 : 0);
  }
  out.list(places, (out, place) => out.varint(place));
  out.list(open, (out, hash) => out.u32(hash));
}

function decodeFields(reader: ByteReader, isDerived: boolean): Fields {
  const known = reader.list((): Stamp => ({
    identity: reader.varint(),
    version: reader.varint(),
    rank: reader.varint(),
    ...isDerived && reader.u8() === 1 && { isDerived },
  }));
  const stamps = reader.list(() => {
    const stamp = known.at(reader.varint());
    if (stamp === undefined) throw new MalformedBytesError("A field names no write");
    return stamp;
  });
  return { stamps, open: reader.list(() => reader.u32()) };
}

function encodeNote(out: ByteWriter, birth: string, { amount, version }: Note): void {
  out.latin1Prefixed(birth);
  encodeNumber(out, amount);
  out.varint(version);
}

function decodeNote(reader: ByteReader): [string, Note] {
  return [reader.latin1Prefixed(), { amount: decodeNumber(reader), version: reader.varint() }];
}

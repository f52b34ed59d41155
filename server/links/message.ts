/**
 * The messages between clusters. Requests and answers have the same form.
 *
 * ```
 * message: MessagePack array of 4: str 8 sender | str 32 JSON | bin 32 keys | uint 32 CRC of all before it
 * key:     varint length, key | u8 1 if it is told, + 2 if it is dead | varint count, names | varint count, writes
 * ```
 *
 * The layout is fixed, so no decoder believes the lengths of a stranger. A message is checked in whole before anything
 * of it is used. On the wire: fields may be added, never changed.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import { keySizeBytesMax, valueSizeBytesCeiling } from "../../storage/mod.ts";
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";
import { checkWrite } from "../../sharding/shard/conflicts/check.ts";
import type { Offer } from "../../sharding/shard/conflicts/rule.ts";
import type { ConflictPolicy } from "../../sharding/shard/conflicts/settings.ts";
import {
  decodeName,
  decodeWrite,
  encodeName,
  encodeWrite,
  nameText,
  type Seen,
} from "../../sharding/shard/conflicts/write.ts";
import { directionShape, type Met, metsShape, type Row, rowsShape } from "./directory.ts";
import type { Knowledge } from "./knowledge.ts";
import { type LinkCheck, type LinkDirection, LinkError, type LinkPeer } from "./link_admin.ts";
import { checkedPolicies } from "./policies.ts";
import type { Bucket } from "./reads.ts";
import * as is from "./shape.ts";

/** One end of a link. The numbers are 0 while they are not known. */
export interface End {
  readonly name: string;
  /** The first identity of its cluster, and the present one. */
  readonly root: number;
  readonly identity: number;
  /** The time at which the link was added there. */
  readonly id: number;
}

/** The orders that count for both ends: those of the higher turn, then of the greater name. */
export interface Terms {
  readonly turn: number;
  readonly by: string;
  readonly isPaused: boolean;
  readonly rateBytes: number;
}

/** All that a message says of its link. */
export interface Head {
  /** See `capabilities.ts`. Absent up to release 0.6.0. */
  readonly version?: number;
  readonly from: End;
  readonly to: End;
  /** Identities that the receiver has had before `to.identity`. */
  readonly former: readonly number[];
  /** The sender's knowledge of the receiver's identities, and the version of the last page that it has taken. */
  readonly known: Seen;
  readonly position: number;
  /** The `starts` of that page. */
  readonly starts?: readonly number[];
  readonly terms: Terms;
  readonly isSetBack: boolean;
  /** Set while the sender's calls with pages keep failing: the last error. */
  readonly stuck?: string;
  readonly clockMicros: number;
  /** The receiver's clock less the sender's, if the sender has just measured it. */
  readonly aheadMicros?: number;
  /** The sum of the sender's directory, and its rows if the receiver may lack some. */
  readonly digest: number;
  readonly rows?: readonly Row[];
  /** The identities that accept exact writes (`capabilities.ts`). */
  readonly exact?: readonly number[];
  /** The roots of the clusters that accept tagged sessions (`session_tags.ts`). */
  readonly acceptTags?: readonly number[];
  /** Set while the sender waits for the outcome of a check, which only the calling side can run. */
  readonly checkId?: number;
  /** Absent up to release 0.6.0, like the next three. */
  readonly barriers?: BarrierHead;
  /** The sender's own state first (`first_copy.ts`). */
  readonly copyStates?: readonly CopyState[];
  /** In a hello and its response: set if the sender has no keys and awaits none, so that nobody need await its copy. */
  readonly isEmpty?: boolean;
  /** Set if the sender can compare values in a check. */
  readonly comparesValues?: boolean;
}

/** The part of a head that belongs to `barriers.ts`. It is empty while no barrier waits at either end. */
export interface BarrierHead {
  /** The ID of the sender's newest barrier. */
  readonly id?: number;
  /** Of the receiver's barriers: the last that the sender has seen, and the last for which it has sent everything. */
  readonly seen?: number;
  readonly drained?: number;
  /** The sender's version vectors. */
  readonly knowledge?: Knowledge;
}

/** What a site says about its first copy (`first_copy.ts`). */
export interface CopyState {
  readonly name: string;
  readonly identity: number;
  /** Of two states of a site, the one with the higher stamp counts. */
  readonly stamp: number;
  /** A version of the site that includes its first copy; 1 if it needed none. */
  readonly copiedAt: number;
  /** Empty unless its first copy is incomplete. */
  readonly awaited: readonly { readonly name: string; readonly prefixes: readonly string[] }[];
}

/** The progress of a taker. */
export interface Place {
  /** It has all up to this commit of the giver; 0 until it has copied. */
  readonly position: number;
  /** It has the keys below `start` as of `version`, in a copy or a commit that comes in pieces. */
  readonly piece?: { readonly version: number; readonly start: string };
}

/** The question of a taker. */
export interface Ask extends Place {
  readonly knowledge: Knowledge;
  /** A key is not left out for one of these writes: the taker has to tell whoever holds what is gone. */
  readonly doubted?: Seen;
  /** The size of the largest command that it can commit. */
  readonly sizeBytesMax: number;
  /** Set if it can store derived writes. See `capabilities.ts`. */
  readonly acceptsDerived?: boolean;
  /** In a copy or a check: the sums of its own next keys. */
  readonly buckets?: readonly Bucket[];
  /** In a check: set if those sums include the values. */
  readonly withValues?: boolean;
}

/** The answer of a giver: the keys of the message, from the place of the ask up to before `end`, as of `version`. */
export interface Page {
  readonly from: Place;
  /** 0 if the giver has let its log go: the taker has to copy. */
  readonly version: number;
  readonly end?: string;
  readonly knowledge: Knowledge;
  readonly hasMore: boolean;
  /** Set if the giver may have lost writes that the taker holds. Then the page only adds. */
  readonly mayLack?: boolean;
  /** The times of the giver's last starts (`setbacks.ts`). Absent up to release 0.6.0. */
  readonly starts?: readonly number[];
  /** Of a copy: the ranges whose sums differ, the knowledge in the ask, and the part that is done, in 1,000. */
  readonly differing?: readonly KeyRange[];
  readonly basis?: Knowledge;
  readonly permille?: number;
  /** In a check: the giver's position in the taker's log. */
  readonly position?: number;
  /** In a check of values: the digest of each key of the page, or 0 if it has none. */
  readonly digests?: readonly number[];
}

/** A key of a page. */
export interface PageKey extends Omit<Offer, "seen"> {
  readonly key: string;
  /** In a check: it has neither a value nor a lost write. */
  readonly isDead?: boolean;
}

/** All of a message beside its head. */
export interface Body {
  /**
   * The wish of a request. `ask`: a page. `bring`: the next ask. `compare`: a page for a check. `bye`: the end of the
   * link. Without one it wants only a head.
   */
  readonly wish?: "ask" | "bring" | "compare" | "bye";
  /** Of a link that the receiver has not agreed to yet, as the receiver sees it. `url` is its address. */
  readonly hello?: {
    readonly prefixes: readonly string[];
    readonly direction: LinkDirection;
    readonly url: string;
  };
  readonly ask?: Ask;
  readonly page?: Page;
  readonly keys?: readonly PageKey[];
  /** Both count once the page is taken. */
  readonly mets?: readonly Met[];
  readonly policies?: readonly ConflictPolicy[];
  readonly checked?: LinkCheck & { readonly id: number };
  /** Of an answer: the time since its request came. */
  readonly heldMs?: number;
  /** In the place of a head. */
  readonly refusal?: { readonly reason: string; readonly detail: string };
}

/** A request or an answer. */
export interface Message extends Body {
  readonly head?: Head;
}

/** Most keys of a page. Each takes a lock if the taker has several shards. */
export const pageKeyCountMax = 12_288;
/** Most buckets of an ask. */
export const bucketCountMax = 1_024;
/** Most keys that a check names. */
export const namedCountMax = 1_000;
/** Most starts that a page names. */
export const startCountMax = 8;

const headSizeBytesMax = 8_388_608;
/** The work of a join grows with the square of it. */
const writeCountMax = 512;

const endShape: is.Shape<End> = is.object<End>({
  name: is.name,
  root: is.identity,
  identity: is.identity,
  id: is.count,
});

const termsShape: is.Shape<Terms> = is.object<Terms>({
  turn: is.count,
  by: is.name,
  isPaused: is.flag,
  rateBytes: is.count,
});

export const placeFields = {
  position: is.count,
  piece: is.maybe(is.object({ version: is.whole(1, is.versionEnd), start: is.key })),
};

export const startsShape: is.Shape<Page["starts"]> = is.maybe(is.list(is.count, startCountMax));

const bucketsShape: is.Shape<readonly Bucket[]> = (value) => {
  const bucket = is.object<Bucket>({ end: is.maybe(is.key), count: is.count, sum: is.count });
  const all = is.list(bucket, bucketCountMax)(value);
  is.need(all.length > 0, "no bucket");
  is.ranges((one) => one as KeyRange)(
    all.map(({ end }, at) => ({ start: all[at - 1]?.end ?? "", end })),
  );
  return all;
};

const copyStateShape = is.object<CopyState>({
  name: is.name,
  identity: is.identity,
  stamp: is.count,
  copiedAt: is.count,
  awaited: is.list(is.object({ name: is.name, prefixes: is.prefixes }), 64),
});

const messageShape = is.object<Omit<Message, "keys">>({
  head: is.maybe(is.object<Head>({
    version: is.maybe(is.count),
    from: endShape,
    to: endShape,
    former: is.list(is.identity, 1_024),
    known: is.seen,
    position: is.count,
    starts: startsShape,
    terms: termsShape,
    isSetBack: is.flag,
    stuck: is.maybe(is.text(1_024)),
    clockMicros: is.count,
    aheadMicros: is.maybe(is.offset),
    digest: is.count,
    rows: is.maybe(rowsShape),
    exact: is.maybe(is.list(is.identity, 1_024)),
    acceptTags: is.maybe(is.list(is.identity, 1_024)),
    checkId: is.maybe(is.count),
    barriers: is.maybe(is.object<BarrierHead>({
      id: is.maybe(is.count),
      seen: is.maybe(is.count),
      drained: is.maybe(is.count),
      knowledge: is.maybe(is.knowledge),
    })),
    copyStates: is.maybe(is.list(copyStateShape, 1_024)),
    isEmpty: is.maybe(is.flag),
    comparesValues: is.maybe(is.flag),
  })),
  wish: is.maybe(is.oneOf("ask", "bring", "compare", "bye")),
  hello: is.maybe(
    is.object({ prefixes: is.prefixes, direction: directionShape, url: is.text(2_048) }),
  ),
  ask: is.maybe(is.object<Ask>({
    ...placeFields,
    knowledge: is.knowledge,
    doubted: is.maybe(is.seen),
    sizeBytesMax: is.whole(1_024, is.versionEnd),
    acceptsDerived: is.maybe(is.flag),
    buckets: is.maybe(bucketsShape),
    withValues: is.maybe(is.flag),
  })),
  page: is.maybe(is.object<Page>({
    from: is.object<Place>(placeFields),
    version: is.count,
    end: is.maybe(is.key),
    knowledge: is.knowledge,
    hasMore: is.flag,
    mayLack: is.maybe(is.flag),
    starts: startsShape,
    differing: is.maybe(is.ranges(is.object<KeyRange>({ start: is.key, end: is.maybe(is.key) }))),
    basis: is.maybe(is.knowledge),
    permille: is.maybe(is.whole(0, 1_000)),
    position: is.maybe(is.count),
    digests: is.maybe(is.list(is.count, pageKeyCountMax)),
  })),
  mets: is.maybe(metsShape),
  policies: is.maybe(checkedPolicies),
  checked: is.maybe(is.object({
    id: is.count,
    keyCount: is.count,
    differingCount: is.count,
    differing: is.list(is.key, namedCountMax),
    valuesCompared: (value) => is.maybe(is.flag)(value) ?? false,
  })),
  heldMs: is.maybe(is.count),
  refusal: is.maybe(is.object({
    reason: is.name,
    // It gets into answers and events.
    detail: (value) => is.text(4_096)(value).replace(/[^ -~\xa0-\xff]+/g, " "),
  })),
});

/** Returns the bytes of a message, owned by the caller. */
export function encodeMessage({ keys = [], ...rest }: Message): Uint8Array {
  const json = new TextEncoder().encode(is.jsonOf(rest));
  const out = new ByteWriter(json.length + 256 + keys.reduce((sum, one) => sum + sizeOf(one), 0));
  const sender = rest.head?.from.name ?? "";
  const fill = (at: number, value: number) =>
    Buffer.from(out.buffer.buffer, out.buffer.byteOffset).writeUInt32BE(value, at);
  const tagged = (tag: number) => (out.u8(tag), out.u32(0), out.length - 4);
  for (const byte of [0x94, 0xd9, sender.length]) out.u8(byte);
  out.latin1(sender);
  fill(tagged(0xdb), json.length);
  out.bytes(json);
  const keysAt = tagged(0xc6);
  for (const { key, isTold, isDead, known, fresh } of keys) {
    out.latin1Prefixed(key);
    out.u8((isTold ? 1 : 0) | (isDead ? 2 : 0));
    out.list(known, encodeName);
    out.list(fresh, encodeWrite);
  }
  fill(keysAt, out.length - keysAt - 4);
  const sum = crc32(out.view());
  fill(tagged(0xce), sum);
  return out.view();
}

/** Reads a message. Envelopes are views of its bytes. @throws {LinkError} `invalid` */
export function decodeMessage(bytes: Uint8Array): Message {
  return checking(() => {
    const reader = new ByteReader(bytes);
    const numberAfter = (tag: number) => {
      is.need(reader.u8() === tag, "an unsupported format");
      return Buffer.from(reader.bytes(4)).readUInt32BE();
    };
    is.need(reader.u8() === 0x94 && reader.u8() === 0xd9, "an unsupported format");
    reader.bytes(reader.u8());
    const json = reader.bytes(numberAfter(0xdb));
    const keys = new ByteReader(reader.bytes(numberAfter(0xc6)));
    is.need(crc32(bytes.subarray(0, reader.position)) === numberAfter(0xce), "a wrong checksum");
    reader.expectEnd();
    is.need(json.length <= headSizeBytesMax, "an oversized header");
    const message = is.parsed(json, messageShape);
    is.need((message.head === undefined) !== (message.refusal === undefined), "no header");
    const { root = 1, identity = 1, id = 1 } = message.head?.from ?? {};
    is.need(root > 0 && identity > 0 && id > 0, "no sender");
    return { ...message, keys: decodeKeys(keys) };
  });
}

/** Returns the name at the start of a message, which may be damaged. */
export function senderOf(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes.subarray(3, 3 + (bytes[2] ?? 0)));
}

/** Runs checks of what a peer has sent. @throws {LinkError} `invalid` */
export function checking<Value>(check: () => Value): Value {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof MalformedBytesError || error instanceof LinkError)) throw error;
    throw new LinkError("invalid", `Cannot read the message: ${error.message}`, "message");
  }
}

/** Returns the bytes of a key in a message: a few more than there are, but for notes and fields. */
export function sizeOf({ key, known, fresh }: Omit<PageKey, "isTold">): number {
  let sizeBytes = key.length + 5 + 16 * known.length;
  for (const { envelope } of fresh) sizeBytes += 28 + envelope.length;
  return sizeBytes;
}

function decodeKeys(reader: ByteReader): PageKey[] {
  const keys: PageKey[] = [];
  const listOf = <Item>(decode: (reader: ByteReader) => Item) => {
    let count = 0;
    return reader.list(() => {
      is.need(++count <= writeCountMax, "too many writes of a key");
      return decode(reader);
    });
  };
  for (let last = ""; reader.remaining > 0;) {
    const key = reader.latin1Prefixed();
    is.need(key > last && key.length <= keySizeBytesMax, "a key out of order, or too long");
    is.need(keys.length < pageKeyCountMax, "too many keys");
    const flags = reader.u8();
    const known = listOf(decodeName);
    const fresh = listOf(decodeWrite);
    for (const write of fresh) {
      checkWrite(write);
      is.need(write.envelope.length <= valueSizeBytesCeiling + 4_096, "too large a value");
    }
    const writeCount = known.length + fresh.length;
    const isEachOnce = writeCount < 2 ||
      new Set([...known, ...fresh].map(nameText)).size === writeCount;
    is.need(isEachOnce, "a duplicate write");
    keys.push({ key, isTold: (flags & 1) > 0, isDead: (flags & 2) > 0, known, fresh });
    last = key;
  }
  return keys;
}

/** Returns the words of a peer as they may be shown. It may have repeated its token in them. */
export function withoutToken(text: string, peer: LinkPeer | undefined): string {
  return peer?.token ? text.replaceAll(peer.token, "token") : text;
}

/** Returns the error for the refusal of a peer. */
export function refusedBy(
  peer: LinkPeer | undefined,
  { reason = "refused", detail = "" }: Partial<Message["refusal"]> = {},
): LinkError {
  return new LinkError("refused", withoutToken(detail, peer), withoutToken(reason, peer));
}

/**
 * Cursors: tokens that contain all that the next page of a list needs, so that they outlive a restart
 * of the node.
 *
 * ```
 * u8 format | u8 flags | u64 version | u64 origin | u64 lease
 * start | end | last key, each after its length | [varint limit] | [query] | u32 checksum of everything before
 * query   varint results so far | order | select | varint number of conditions | each of them | [index]
 * ```
 *
 * in base64url. A token is no secret and grants nothing: its content is checked like that of a new
 * request. The checksum tells a damaged token from an old one. In a cluster that was restored it begins with
 * the first version of that cluster: so no list of another one goes on here.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import type { KeyRange } from "../node/mod.ts";
import { RequestError } from "./errors.ts";
import {
  boundSizeBytesMax,
  conditionCountMax,
  keySizeBytesMax,
  pageEntryCountMax,
} from "./limits.ts";

/** A query as the client wrote it, one character a byte. */
export interface QueryText {
  readonly where: readonly string[];
  readonly order: string | undefined;
  readonly select: string | undefined;
  readonly index?: string;
}

/** Content of a cursor. */
export interface CursorToken {
  /** Range of the whole list. */
  readonly range: KeyRange;
  readonly isReverse: boolean;
  readonly isKeysOnly: boolean;
  /** Version that every page sees. */
  readonly version: number;
  /** Set if a former primary has issued the version, at which its successor has other data. */
  readonly isOffTimeline?: boolean;
  /** Identifies the cluster that issued it, if known; see `originOf`. */
  readonly origin?: number;
  /** Names the lease on the node that made the cursor. */
  readonly leaseId: number;
  /** Last key of the page before. */
  readonly lastKey: string;
  /** Entries of a page, if the client has named a number. */
  readonly limit?: number;
  /** The query of the list, and the number of its results so far. An older node refuses such a token. */
  readonly query?: QueryText & { readonly resultCount: number };
}

const format = 1;
const flagReverse = 1;
const flagKeysOnly = 2;
const flagStart = 4;
const flagEnd = 8;
const flagLimit = 16;
const flagQuery = 32;
const flagIndex = 64;
const flagOffTimeline = 128;
const tokenLengthMax = 21_504;
/**
 * On the wire: added to the origin, which is 0 if unknown. Releases up to 0.5.0 have an expiry time in that field, and
 * so take it for one in the far future.
 */
const originBase = 2 ** 52;

/** Returns the origin of the cursors of a cluster. */
export function originOf(retryScopeId: string): number {
  return crc32(retryScopeId) + 1;
}

/** Returns a cursor as a token. @param restoredAt The first version of a cluster that was restored, else 0. */
export function encodeCursor(cursor: CursorToken, restoredAt = 0): string {
  const { range: { start, end }, limit, query } = cursor;
  const out = new ByteWriter();
  out.u8(format);
  out.u8(
    (cursor.isReverse ? flagReverse : 0) | (cursor.isKeysOnly ? flagKeysOnly : 0) |
      (start === undefined ? 0 : flagStart) | (end === undefined ? 0 : flagEnd) |
      (limit === undefined ? 0 : flagLimit) | (query === undefined ? 0 : flagQuery) |
      (query?.index === undefined ? 0 : flagIndex) | (cursor.isOffTimeline ? flagOffTimeline : 0),
  );
  out.u64(cursor.version);
  out.u64(originBase + (cursor.origin ?? 0));
  out.u64(cursor.leaseId);
  out.latin1Prefixed(start ?? "");
  out.latin1Prefixed(end ?? "");
  out.latin1Prefixed(cursor.lastKey);
  if (limit !== undefined) out.varint(limit);
  if (query !== undefined) {
    out.varint(query.resultCount);
    out.latin1Prefixed(query.order ?? "");
    out.latin1Prefixed(query.select ?? "");
    out.list(query.where, (out, condition) => out.latin1Prefixed(condition));
    if (query.index !== undefined) out.latin1Prefixed(query.index);
  }
  out.u32(crc32(out.view(), restoredAt >>> 0));
  return out.view().toBase64({ alphabet: "base64url", omitPadding: true });
}

/**
 * Reads a token.
 *
 * @param restoredAt As for `encodeCursor`.
 * @param inheritedThrough The position of a switchover. The checksum of a cursor up to this version is not verified,
 * because it depends on the restores of the previous primary.
 * @throws {RequestError} `version_abandoned` for one of the cluster before the restore; `invalid_request` for any
 * other text.
 */
export function decodeCursor(text: string, restoredAt = 0, inheritedThrough = -1): CursorToken {
  const bytes = tokenBytes(text);
  const reader = new ByteReader(bytes);
  try {
    if (reader.u8() !== format) throw malformed();
    const flags = reader.u8();
    const version = reader.u64();
    const origin = reader.u64() - originBase;
    const leaseId = reader.u64();
    const start = reader.latin1Prefixed();
    const end = reader.latin1Prefixed();
    const lastKey = reader.latin1Prefixed();
    const limit = (flags & flagLimit) === 0 ? undefined : reader.varint();
    const query = (flags & flagQuery) === 0 ? undefined : readQuery(reader, flags);
    const covered = bytes.subarray(0, reader.position);
    const checksum = reader.u32();
    if (version > inheritedThrough && checksum !== crc32(covered, restoredAt >>> 0)) {
      throw checksum === crc32(covered) ? abandoned() : malformed();
    }
    reader.expectEnd();
    if (Math.max(start.length, end.length) > boundSizeBytesMax) throw malformed();
    if (lastKey.length > keySizeBytesMax) throw malformed();
    if (limit !== undefined && (limit < 1 || limit > pageEntryCountMax)) throw malformed();
    return {
      range: {
        start: flags & flagStart ? start : undefined,
        end: flags & flagEnd ? end : undefined,
      },
      isReverse: (flags & flagReverse) !== 0,
      isKeysOnly: (flags & flagKeysOnly) !== 0,
      version,
      ...(origin > 0 ? { origin } : {}),
      leaseId,
      lastKey,
      ...((flags & flagOffTimeline) === 0 ? {} : { isOffTimeline: true }),
      ...(limit === undefined ? {} : { limit }),
      ...(query === undefined ? {} : { query }),
    };
  } catch (error) {
    if (error instanceof MalformedBytesError) throw malformed();
    throw error;
  }
}

function readQuery(reader: ByteReader, flags: number): CursorToken["query"] {
  const resultCount = reader.varint();
  const order = reader.latin1Prefixed() || undefined;
  const select = reader.latin1Prefixed() || undefined;
  const length = reader.varint();
  if (length > conditionCountMax) throw malformed();
  const where = Array.from({ length }, () => reader.latin1Prefixed());
  const index = (flags & flagIndex) === 0 ? {} : { index: reader.latin1Prefixed() };
  return { where, order, select, ...index, resultCount };
}

function tokenBytes(text: string): Uint8Array {
  if (text.length > tokenLengthMax) throw malformed();
  try {
    return Uint8Array.fromBase64(text, { alphabet: "base64url" });
  } catch {
    throw malformed();
  }
}

function abandoned(): RequestError {
  const message = "Cannot use the cursor: it predates a restore; restart the listing";
  return new RequestError("version_abandoned", message, { parameter: "cursor" });
}

function malformed(): RequestError {
  return new RequestError(
    "invalid_request",
    "Cannot use the cursor: it is malformed",
    { parameter: "cursor" },
  );
}

/**
 * The state of a replica outside its tree, and its bytes. Each flush records it.
 *
 * @module
 */
import { ByteReader, ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import {
  decodeFollowing,
  encodeFollowing,
  type Following,
  nothingFollowed,
} from "../commands/following.ts";
import {
  decodeLifecycle,
  decodePlace,
  encodeLifecycle,
  encodePlace,
  type ShardLifecycle,
} from "../commands/lifecycle.ts";
import { decodeWriteFence, encodeWriteFence } from "../model/write_fence.ts";

/** The state of a replica outside its tree. */
export interface MachineState {
  /** The largest version that may have been read at, promised or closed by any leader. */
  readonly windowEnd: number;
  /** The versions that a restore has given up; undefined if there was none. */
  readonly abandoned: AbandonedSpan | undefined;
  /** The place in the archive that the cluster follows, or may begin to follow; undefined if it cannot. */
  readonly following?: Following;
  /** Undefined if no split, merge or switchover has touched the shard. */
  readonly lifecycle?: ShardLifecycle;
}

// On disk: never renumber.
const stateFormat = 3;
/** Has a byte behind the window that tells which other fields follow. */
const stateFormatWithFields = 4;
const fieldAbandoned = 1;
const fieldFollowing = 2;
const fieldLifecycle = 4;
const fieldPlace = 8;
const fieldWriteFence = 16;
const fieldHistory = 32;
const fieldsKnown = fieldHistory | fieldAbandoned | fieldFollowing | fieldLifecycle | fieldPlace |
  fieldWriteFence;
/** Had the place up to which expired keys had been removed, after the window. */
const stateFormatWithPlace = 2;

/** Reused: the state is encoded for every entry. */
const out = new ByteWriter();

/** Returns the state of a replica outside its tree as bytes, owned by the caller. */
export function encodeMachineState(
  { windowEnd, abandoned, following, lifecycle }: MachineState,
): Uint8Array {
  out.clear();
  const fields = (abandoned === undefined ? 0 : fieldAbandoned) |
    (following === undefined ? 0 : fieldFollowing) |
    (lifecycle === undefined ? 0 : fieldLifecycle) |
    (lifecycle?.place === undefined ? 0 : fieldPlace) |
    (lifecycle?.writeFence === undefined ? 0 : fieldWriteFence) |
    (following?.historyFrom === undefined ? 0 : fieldHistory);
  out.u8(fields === 0 ? stateFormat : stateFormatWithFields);
  out.u64(windowEnd);
  if (fields !== 0) out.u8(fields);
  if (abandoned !== undefined) {
    out.u64(abandoned.after);
    out.u64(abandoned.before);
  }
  if (following !== undefined) encodeFollowing(out, following);
  if (lifecycle !== undefined) encodeLifecycle(out, lifecycle);
  if (lifecycle?.place !== undefined) encodePlace(out, lifecycle.place);
  if (lifecycle?.writeFence !== undefined) encodeWriteFence(out, lifecycle.writeFence);
  if (following?.historyFrom !== undefined) out.u64(following.historyFrom);
  return out.copy();
}

/**
 * Reads a state; no bytes at all are that of a replica that has applied nothing.
 *
 * @throws {MalformedBytesError} if it is none; {UnknownFormatError}.
 */
export function decodeMachineState(bytes: Uint8Array): MachineState {
  if (bytes.length === 0) {
    return { windowEnd: 0, abandoned: undefined, following: nothingFollowed };
  }
  const reader = new ByteReader(bytes);
  const format = reader.u8();
  if (![stateFormat, stateFormatWithPlace, stateFormatWithFields].includes(format)) {
    throw new UnknownFormatError(
      `A replica's state has format ${format}, expected ${stateFormatWithFields}`,
    );
  }
  const windowEnd = reader.u64();
  if (format === stateFormatWithPlace) reader.latin1Prefixed();
  const fields = format === stateFormatWithFields ? reader.u8() : 0;
  if (fields > fieldsKnown) {
    throw new UnknownFormatError(
      `A replica's state has fields ${fields}, expected only ${fieldsKnown}`,
    );
  }
  const abandoned = (fields & fieldAbandoned) === 0
    ? undefined
    : { after: reader.u64(), before: reader.u64() };
  const following = (fields & fieldFollowing) === 0 ? undefined : decodeFollowing(reader);
  const lifecycle = (fields & fieldLifecycle) === 0 ? undefined : decodeLifecycle(reader);
  const filled = (fields & fieldPlace) === 0 ? {} : { place: decodePlace(reader) };
  const fenced = (fields & fieldWriteFence) === 0 ? {} : { writeFence: decodeWriteFence(reader) };
  const history = (fields & fieldHistory) === 0 ? {} : { historyFrom: reader.u64() };
  reader.expectEnd();
  return {
    windowEnd,
    abandoned,
    following: following && { ...following, ...history },
    ...(lifecycle && { lifecycle: { ...lifecycle, ...filled, ...fenced } }),
  };
}

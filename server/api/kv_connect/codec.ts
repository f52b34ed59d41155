/**
 * Decodes the requests of KV Connect, and encodes its responses. Load it with `loadCodec`.
 *
 * Unknown fields are skipped, and a missing field is 0 or empty. Byte strings are views of the request.
 *
 * Source: `proto/schema/datapath.proto` of denoland/denokv. Requests declare every integer as `int64`, so that a number
 * out of range is refused instead of truncated.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type DescMessage, fromBinary, ScalarType } from "npm:@bufbuild/protobuf@2.17.0";
import { BinaryReader, WireType } from "npm:@bufbuild/protobuf@2.17.0/wire";
import { latin1Decode, MalformedBytesError } from "../../../storage/env/mod.ts";
import type { AtomicWrite, KvEntry, ReadRange, WriteOutcome } from "../../formats/kv_messages.ts";
import { type Encoder, encoderOf, keyField } from "../../formats/protobuf_encoder.ts";
import { registryOf, schemaIn } from "../../formats/protobuf_schema.ts";

const messages = {
  SnapshotRead: "ranges ReadRange[]",
  ReadRange: "start bytes, end bytes, limit int64, reverse bool",
  SnapshotReadOutput:
    "ranges ReadRangeOutput[], read_is_strongly_consistent bool 4, status int32 8",
  ReadRangeOutput: "values KvEntry[]",
  KvEntry: "key bytes, value bytes, encoding int32, versionstamp bytes",
  AtomicWrite: "checks Check[], mutations Mutation[], enqueues Enqueue[]",
  Check: "key bytes, versionstamp bytes",
  Mutation: "key bytes, value KvValue, mutation_type int64, expire_at_ms int64, " +
    "sum_min bytes, sum_max bytes, sum_clamp bool",
  KvValue: "data bytes, encoding int64",
  Enqueue:
    "payload bytes, deadline_ms int64, keys_if_undelivered bytes[], backoff_schedule int64[]",
  AtomicWriteOutput: "status int32, versionstamp bytes, failed_checks int32[] 4",
  Watch: "keys WatchKey[]",
  WatchKey: "key bytes",
  WatchOutput: "status int32, keys WatchKeyOutput[]",
  WatchKeyOutput: "changed bool, entry_if_changed KvEntry",
};

/** The requests as the library decodes them. */
interface Requests {
  SnapshotRead: {
    ranges: { start: Uint8Array; end: Uint8Array; limit: bigint; reverse: boolean }[];
  };
  AtomicWrite: {
    checks: { key: Uint8Array; versionstamp: Uint8Array }[];
    mutations: {
      key: Uint8Array;
      value?: { data: Uint8Array; encoding: bigint };
      mutationType: bigint;
      expireAtMs: bigint;
      sumMin: Uint8Array;
      sumMax: Uint8Array;
      sumClamp: boolean;
    }[];
    enqueues: {
      payload: Uint8Array;
      deadlineMs: bigint;
      keysIfUndelivered: Uint8Array[];
      backoffSchedule: bigint[];
    }[];
  };
  Watch: { keys: { key: Uint8Array }[] };
}

/** The limit of each message, including the numbers of its lists. Two bytes of a body may become an object. */
const fieldCountMax = 4_096;
/** Bounds the objects that decoding allocates. The largest valid write has about 24,000 fields. */
const bodyFieldCountMax = 65_536;
const readSuccess = 1;
const versionstampSizeBytes = 10;
const emptyFrameHead = new Uint8Array(4);

const registry = registryOf(messages);
const encodeRead: Encoder = encoderOf(schemaIn(registry, "SnapshotReadOutput"));
const encodeWrite: Encoder = encoderOf(schemaIn(registry, "AtomicWriteOutput"));
const encodeWatch: Encoder = encoderOf(schemaIn(registry, "WatchOutput"));

/** Returns the ranges of a `SnapshotRead`. @throws {MalformedBytesError} */
export function readRanges(bytes: Uint8Array): ReadRange[] {
  return decode("SnapshotRead", bytes).ranges.map(({ start, end, limit, reverse }) => (
    { start: keyOf(start), end: keyOf(end), limit: Number(limit), reverse }
  ));
}

/** Decodes an `AtomicWrite`. @throws {MalformedBytesError} */
export function readWrite(bytes: Uint8Array): AtomicWrite {
  const { checks, mutations, enqueues } = decode("AtomicWrite", bytes);
  return {
    checks: checks.map(({ key, versionstamp }) => ({ key: keyOf(key), versionstamp })),
    mutations: mutations.map((
      { key, value, mutationType, expireAtMs, sumMin, sumMax, sumClamp },
    ) => ({
      type: Number(mutationType),
      key: keyOf(key),
      data: value?.data,
      encoding: Number(value?.encoding ?? 0),
      expireAtMs: Number(expireAtMs),
      sumMin,
      sumMax,
      sumClamp,
    })),
    enqueues: enqueues.map(({ payload, deadlineMs, keysIfUndelivered, backoffSchedule }) => ({
      payload,
      dueMs: Number(deadlineMs),
      undelivered: keysIfUndelivered.map(keyOf),
      pausesMs: backoffSchedule.map(Number),
    })),
  };
}

/** Returns the keys of a `Watch`. @throws {MalformedBytesError} */
export function readWatchedKeys(bytes: Uint8Array): string[] {
  return decode("Watch", bytes).keys.map(({ key }) => keyOf(key));
}

/** Returns the `SnapshotReadOutput` of a strong read. @param ranges The entries of each range. */
export function rangesAnswer(ranges: readonly (readonly KvEntry[])[]): Uint8Array<ArrayBuffer> {
  return encodeRead({
    ranges: ranges.map((entries) => ({ values: entries.map(fieldsOf) })),
    readIsStronglyConsistent: true,
    status: readSuccess,
  });
}

/** Returns an `AtomicWriteOutput`. */
export function writeAnswer(
  { status, version, failedChecks }: WriteOutcome,
): Uint8Array<ArrayBuffer> {
  const versionstamp = version === undefined ? undefined : versionstampOf(version);
  return encodeWrite({ status, versionstamp, failedChecks });
}

/**
 * Returns a `WatchOutput` after its length in four bytes. It marks every key as changed: Deno 2.9 takes an unchanged key
 * for one without a value, and itself passes on only changes.
 *
 * @param entries Undefined for keys without a value.
 */
export function watchFrame(entries: readonly (KvEntry | undefined)[]): Uint8Array<ArrayBuffer> {
  const keys = entries.map((entry) => ({
    changed: true,
    entryIfChanged: entry && fieldsOf(entry),
  }));
  const frame = encodeWatch({ status: readSuccess, keys }, emptyFrameHead);
  new DataView(frame.buffer).setUint32(0, frame.length - emptyFrameHead.length, true);
  return frame;
}

function decode<Name extends keyof Requests>(name: Name, bytes: Uint8Array): Requests[Name] {
  const schema = schemaIn(registry, name);
  try {
    checkFields(schema, new BinaryReader(bytes), {
      end: bytes.length,
      left: { count: bodyFieldCountMax },
    });
    return fromBinary(schema, bytes, { readUnknownFields: false }) as unknown as Requests[Name];
  } catch (error) {
    throw new MalformedBytesError(error instanceof Error ? error.message : String(error));
  }
}

/** Checks what `fromBinary` does not: the number of fields, their wire types, and that each ends within its message. */
function checkFields(
  schema: DescMessage,
  reader: BinaryReader,
  { end, left }: { readonly end: number; readonly left: { count: number } },
): void {
  let count = 0;
  while (reader.pos < end && ++count <= fieldCountMax) {
    const [number, type] = reader.tag();
    const field = schema.fields.find((one) => one.number === number);
    const isInteger = field?.scalar !== undefined && field.scalar !== ScalarType.BYTES;
    const isPacked = isInteger && field.fieldKind === "list" && type === WireType.LengthDelimited;
    const expected = isInteger && !isPacked ? WireType.Varint : WireType.LengthDelimited;
    if (field === undefined ? type === WireType.StartGroup : type !== expected) {
      throw new SyntaxError(`Field ${number} has the wrong type ${type}`);
    }
    if (field?.message !== undefined) {
      checkFields(field.message, reader, { end: endOf(reader, end), left });
    } else if (isPacked) {
      const listEnd = endOf(reader, end);
      while (reader.pos < listEnd && ++count <= fieldCountMax) reader.uint32();
      if (reader.pos > listEnd) throw new RangeError("A number exceeds its list");
    } else if (type === WireType.Varint) reader.uint32();
    else reader.skip(type);
  }
  if (count > fieldCountMax) {
    throw new RangeError(`A message has more than ${fieldCountMax} fields`);
  }
  left.count -= count;
  if (left.count < 0) throw new RangeError(`The body has more than ${bodyFieldCountMax} fields`);
  if (reader.pos > end) throw new RangeError("A field exceeds its message");
}

/** Reads the length of a field, and returns its end. */
function endOf(reader: BinaryReader, endMax: number): number {
  const end = reader.uint32() + reader.pos;
  if (end > endMax) throw new RangeError("A field exceeds its message");
  return end;
}

function keyOf(bytes: Uint8Array): string {
  return latin1Decode(bytes, 0, bytes.length);
}

function fieldsOf({ key, value, encoding, version }: KvEntry): object {
  return { key: keyField(key), value, encoding, versionstamp: versionstampOf(version) };
}

/** Returns a version in eight bytes, big-endian, followed by two zeros. */
function versionstampOf(version: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(versionstampSizeBytes);
  bytes.writeUInt32BE(Math.floor(version / 2 ** 32), 0);
  bytes.writeUInt32BE(version >>> 0, 4);
  bytes.writeUInt16BE(0, 8);
  return bytes;
}

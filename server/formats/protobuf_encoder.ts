/**
 * Passes the fields of a message to the protobuf library's `BinaryWriter`.
 *
 * The result is that of the library's `toBinary`. That function needs a copy of the message with all defaults, and
 * allocates and grows a new buffer for every call, which costs half as much as the rest of a read of one key.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type DescField, type DescMessage, ScalarType } from "npm:@bufbuild/protobuf@2.17.0";
import { BinaryWriter, WireType } from "npm:@bufbuild/protobuf@2.17.0/wire";
import { invariant, latin1Encode } from "../../storage/env/mod.ts";

/** Returns the encoding of a message, after a copy of `prefix`. Fields may be left out, and others are ignored. */
export type Encoder = (fields: object, prefix?: Uint8Array) => Uint8Array<ArrayBuffer>;

type Write<Value = never> = (writer: BinaryWriter, value: Value) => void;
type Fields = Readonly<Record<string, unknown>>;

/** After a larger message, the writer is dropped with its buffer. */
const reusedSizeBytesMax = 262_144;

const scalarWrites: Partial<Record<ScalarType, Write>> = {
  [ScalarType.BOOL]: (writer, value) => writer.bool(value),
  [ScalarType.INT32]: (writer, value) => writer.int32(value),
  [ScalarType.INT64]: (writer, value) => writer.int64(value),
  [ScalarType.UINT64]: (writer, value) => writer.uint64(value),
  [ScalarType.STRING]: (writer, value) => writer.string(value),
  [ScalarType.BYTES]: (writer, value) => writer.bytes(value),
};

const messageWrites = new Map<DescMessage, Write<Fields>>();
/** Undefined while it is in use, so an error cannot leave a part of a message in it. */
let idleWriter: BinaryWriter | undefined;

/** Returns the encoder of a proto3 message without maps and `oneof`s. */
export function encoderOf(schema: DescMessage): Encoder {
  const write = messageWriteOf(schema);
  return (fields, prefix) => {
    const writer = idleWriter ?? new BinaryWriter();
    idleWriter = undefined;
    if (prefix !== undefined) writer.raw(prefix);
    write(writer, fields as Fields);
    const bytes = writer.finish();
    if (bytes.length <= reusedSizeBytesMax) idleWriter = writer;
    return bytes;
  };
}

/** Returns a key for a `bytes` field. It shares a pool, since an array of its own costs ten times as much. */
export function keyField(key: string): Uint8Array {
  const bytes = Buffer.allocUnsafe(key.length);
  latin1Encode(key, bytes, 0);
  return bytes;
}

function messageWriteOf(schema: DescMessage): Write<Fields> {
  const known = messageWrites.get(schema);
  if (known !== undefined) return known;
  const members: { readonly name: string; readonly write: Write }[] = [];
  const writeMessage: Write<Fields> = (writer, fields) => {
    for (let at = 0; at < members.length; at++) {
      const value = fields[members[at].name];
      if (value) members[at].write(writer, value as never);
    }
  };
  // A message may contain itself.
  messageWrites.set(schema, writeMessage);
  for (const field of schema.fields.toSorted((left, right) => left.number - right.number)) {
    members.push({ name: field.localName, write: fieldWriteOf(field) });
  }
  return writeMessage;
}

/** The result is not called for 0, `false` or "", which proto3 leaves out. */
function fieldWriteOf(field: DescField): Write {
  const { number, message, scalar = ScalarType.INT32 } = field;
  const writeValue = message === undefined
    ? scalarWrites[scalar]
    : delimited(messageWriteOf(message));
  invariant(writeValue !== undefined, "Every declared type can be encoded");
  if (field.fieldKind === "list" && field.packed) {
    const writeAll = delimited(repeated(writeValue));
    return (writer, values: readonly never[]) => {
      if (values.length > 0) writeAll(writer.tag(number, WireType.LengthDelimited), values);
    };
  }
  const hasLength = message !== undefined || scalar === ScalarType.BYTES ||
    scalar === ScalarType.STRING;
  const wireType = hasLength ? WireType.LengthDelimited : WireType.Varint;
  const writeOne: Write = (writer, value) => writeValue(writer.tag(number, wireType), value);
  if (field.fieldKind === "list") return repeated(writeOne);
  if (scalar !== ScalarType.BYTES) return writeOne;
  return (writer, bytes: Uint8Array) => {
    if (bytes.length > 0) writer.tag(number, wireType).bytes(bytes);
  };
}

function delimited<Value>(write: Write<Value>): Write<Value> {
  return (writer, value) => {
    write(writer.fork(), value);
    writer.join();
  };
}

function repeated<Value>(write: Write<Value>): Write<readonly Value[]> {
  return (writer, values) => {
    for (let at = 0; at < values.length; at++) write(writer, values[at]);
  };
}

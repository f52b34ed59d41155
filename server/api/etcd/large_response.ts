/**
 * Encodes a response of the KV service in steps, as pieces that together are one message.
 *
 * @module
 */
import { batchesOf, ByteWriter, type Steps, sumBy } from "../../../storage/env/mod.ts";
import { frameHeadSizeBytes } from "./call.ts";
import { encodeMessage, messageJson } from "./messages.ts";
import type { KeyValue } from "./requests.ts";

/** For each response: its large field, and its place in a `ResponseOp`. */
const layouts = {
  RangeResponse: { field: "kvs", operation: "responseRange", number: 1 },
  PutResponse: { field: "prevKv", operation: "responsePut", number: 2 },
  DeleteRangeResponse: { field: "prevKvs", operation: "responseDeleteRange", number: 3 },
  TxnResponse: { field: "responses", operation: "responseTxn", number: 4 },
} as const;

/** The name of a response that may be large. */
export type ResponseName = keyof typeof layouts;

type Piece = Uint8Array<ArrayBuffer>;
type Fields = Readonly<Record<string, unknown>>;

// Field numbers.
const kvsNumber = 2;
const prevKvsNumber = 3;
const responsesNumber = 3;
const valueNumber = 5;
/** A larger value is sent as views, without a copy. */
const sharedSizeBytesMin = 16_384;
const viewSizeBytes = 32_768;
/** Entries are encoded together up to this weight, which takes about a millisecond. */
const batchWeightMax = 131_072;
const entryWeight = 512;
/** Strings of these sizes die in the young generation. The step is a multiple of 3, so it needs no padding. */
const jsonPieceLength = 65_536;
const base64StepBytes = 24_576;
const decoder = new TextDecoder();
const encoder = new TextEncoder();

/** Returns the body of a response that has a header. */
export function* encodeInSteps(
  name: ResponseName,
  fields: object,
  isJson: boolean,
): Steps<IteratorObject<Piece>> {
  if (isJson) return jsonPieces(name, fields as Fields);
  const pieces = yield* protobufPieces(name, fields as Fields);
  const head = new Uint8Array(frameHeadSizeBytes);
  new DataView(head.buffer).setUint32(1, sumBy(pieces, ({ length }) => length));
  return [head, ...pieces].values();
}

/** Encodes entries of a range ahead of its response, which must have at least one more. */
export function encodeEntries(kvs: readonly KeyValue[], isJson: boolean): Piece {
  if (!isJson) return encodeMessage("RangeResponse", { kvs });
  return encoder.encode(kvs.map((kv) => messageJson("KeyValue", kv)).join());
}

function encodedOf({ encoded = [] }: Fields): Piece[] {
  return encoded as Piece[];
}

function* protobufPieces(name: ResponseName, fields: Fields): Steps<Piece[]> {
  yield;
  if (name === "PutResponse") return [encodeMessage(name, fields)];
  const { field } = layouts[name];
  const pieces = [[encodeMessage(name, { ...fields, [field]: [] })], encodedOf(fields)];
  if (name === "TxnResponse") {
    for (const [inner, response] of operationsOf(fields)) {
      const own = yield* protobufPieces(inner, response);
      pieces.push(nested(responsesNumber, nested(layouts[inner].number, own)));
    }
  } else {
    for (const batch of batchesOf(fields[field] as KeyValue[], batchWeightMax, weightOf)) {
      const large = batch[batch.length - 1].value.length > sharedSizeBytesMin
        ? batch.pop()
        : undefined;
      if (batch.length > 0) pieces.push([encodeMessage(name, { [field]: batch })]);
      if (large !== undefined) {
        const { value, ...others } = large;
        const own = [
          encodeMessage("KeyValue", others),
          ...nested(valueNumber, viewsOf(value as Piece)),
        ];
        pieces.push(nested(name === "RangeResponse" ? kvsNumber : prevKvsNumber, own));
      }
      yield;
    }
  }
  return pieces.flat();
}

function* jsonParts(name: ResponseName, fields: Fields): Generator<string> {
  const { field } = layouts[name];
  const items = fields[field] ?? [];
  if (Array.isArray(items) && items.length === 0) return yield messageJson(name, fields);
  const others = messageJson(name, { ...fields, [field]: undefined });
  yield `${others.slice(0, -1)},"${snakeCase(field)}":`;
  if (!Array.isArray(items)) {
    yield* keyValueParts(items as KeyValue);
    return yield "}";
  }
  let lead = "[";
  for (const piece of encodedOf(fields)) {
    yield lead + decoder.decode(piece);
    lead = ",";
  }
  for (const [inner, response] of name === "TxnResponse" ? operationsOf(fields) : []) {
    yield `${lead}{"${snakeCase(layouts[inner].operation)}":`;
    yield* jsonParts(inner, response);
    yield "}";
    lead = ",";
  }
  for (const kv of name === "TxnResponse" ? [] : items) {
    yield lead;
    yield* keyValueParts(kv);
    lead = ",";
  }
  yield "]}";
}

function* keyValueParts(kv: KeyValue): Generator<string> {
  if (kv.value.length <= base64StepBytes) return yield messageJson("KeyValue", kv);
  const { value, ...others } = kv;
  yield `${messageJson("KeyValue", others).slice(0, -1)},"value":"`;
  for (let at = 0; at < value.length; at += base64StepBytes) {
    yield value.subarray(at, at + base64StepBytes).toBase64();
  }
  yield '"}';
}

/** JSON needs no length, so each piece is made when the client is ready for it. */
function* jsonPieces(name: ResponseName, fields: Fields): Generator<Piece> {
  let text = "";
  for (const part of jsonParts(name, fields)) {
    if (text.length >= jsonPieceLength) {
      yield encoder.encode(text);
      text = "";
    }
    text += part;
  }
  yield encoder.encode(text);
}

function* operationsOf({ responses }: Fields): Generator<[ResponseName, Fields]> {
  for (const response of responses as Record<string, Fields | undefined>[]) {
    for (const name of Object.keys(layouts) as ResponseName[]) {
      const fields = response[layouts[name].operation];
      if (fields !== undefined) yield [name, fields];
    }
  }
}

function weightOf({ key, value }: KeyValue): number {
  return entryWeight + key.length + value.length;
}

/** The connection counts a piece that it has taken, and would shed many large ones. */
function viewsOf(value: Piece): Piece[] {
  const length = Math.ceil(value.length / viewSizeBytes);
  return Array.from(
    { length },
    (_, at) => value.subarray(at * viewSizeBytes, (at + 1) * viewSizeBytes),
  );
}

/** Returns a message as a field of another. */
function nested(number: number, pieces: readonly Piece[]): Piece[] {
  const head = new ByteWriter(16);
  head.u8(number << 3 | 2);
  head.varint(sumBy(pieces, ({ length }) => length));
  return [head.view().slice(), ...pieces];
}

function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

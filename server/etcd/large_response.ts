/**
 * Encodes a response of the KV service in steps, as pieces that together are one message.
 *
 * @module
 */
import { ByteWriter, type Steps } from "../../storage/env/mod.ts";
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

const responsesNumber = 3;
/** Entries are encoded together up to this weight, which takes about a millisecond. */
const batchWeightMax = 131_072;
const entryWeight = 512;
const encoder = new TextEncoder();

/** Returns the body of a response that has a header. */
export function* encodeInSteps(
  name: ResponseName,
  fields: object,
  isJson: boolean,
): Steps<Piece[]> {
  if (isJson) return yield* jsonPieces(name, fields as Fields);
  const pieces = yield* protobufPieces(name, fields as Fields);
  const head = new Uint8Array(frameHeadSizeBytes);
  new DataView(head.buffer).setUint32(1, sizeOf(pieces));
  return [head, ...pieces];
}

function* protobufPieces(name: ResponseName, fields: Fields): Steps<Piece[]> {
  yield;
  if (name === "PutResponse") return [encodeMessage(name, fields)];
  const { field } = layouts[name];
  const pieces = [[encodeMessage(name, { ...fields, [field]: [] })]];
  if (name === "TxnResponse") {
    for (const [inner, response] of operationsOf(fields)) {
      const own = yield* protobufPieces(inner, response);
      pieces.push(nested(responsesNumber, nested(layouts[inner].number, own)));
    }
  } else {
    for (const batch of batchesOf(fields[field] as KeyValue[])) {
      pieces.push([encodeMessage(name, { [field]: batch })]);
      yield;
    }
  }
  return pieces.flat();
}

function* jsonPieces(name: ResponseName, fields: Fields): Steps<Piece[]> {
  yield;
  const { field } = layouts[name];
  if (name === "PutResponse" || (fields[field] as unknown[]).length === 0) {
    return [encoder.encode(messageJson(name, fields))];
  }
  const pieces: Piece[] = [];
  const add = (text: string): number => pieces.push(encoder.encode(text));
  const others = messageJson(name, { ...fields, [field]: [] });
  let lead = `${others.slice(0, -1)},"${snakeCase(field)}":[`;
  if (name === "TxnResponse") {
    for (const [inner, response] of operationsOf(fields)) {
      add(`${lead}{"${snakeCase(layouts[inner].operation)}":`);
      for (const piece of yield* jsonPieces(inner, response)) pieces.push(piece);
      add("}");
      lead = ",";
    }
  } else {
    for (const batch of batchesOf(fields[field] as KeyValue[])) {
      add(lead + batch.map((kv) => messageJson("KeyValue", kv)).join());
      lead = ",";
      yield;
    }
  }
  add("]}");
  return pieces;
}

function* operationsOf({ responses }: Fields): Generator<[ResponseName, Fields]> {
  for (const response of responses as Record<string, Fields | undefined>[]) {
    for (const name of Object.keys(layouts) as ResponseName[]) {
      const fields = response[layouts[name].operation];
      if (fields !== undefined) yield [name, fields];
    }
  }
}

function* batchesOf(kvs: readonly KeyValue[]): Generator<KeyValue[]> {
  for (let start = 0, end = 0; start < kvs.length; start = end) {
    for (let weight = 0; end < kvs.length && weight < batchWeightMax; end++) {
      weight += entryWeight + kvs[end].key.length + kvs[end].value.length;
    }
    yield kvs.slice(start, end);
  }
}

/** Returns a message as a field of another. */
function nested(number: number, pieces: readonly Piece[]): Piece[] {
  const head = new ByteWriter(16);
  head.u8(number << 3 | 2);
  head.varint(sizeOf(pieces));
  return [head.view().slice(), ...pieces];
}

function sizeOf(pieces: readonly Piece[]): number {
  return pieces.reduce((sum, { length }) => sum + length, 0);
}

function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

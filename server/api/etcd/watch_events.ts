/**
 * Encodes the events of a `WatchResponse`.
 *
 * @module
 */
import { BinaryReader } from "npm:@bufbuild/protobuf@2.17.0/wire";
import type { WatchEvent } from "../../node/mod.ts";
import { keyField } from "../../formats/protobuf_encoder.ts";
import { framed } from "./call.ts";
import { encodeMessage, messageJson } from "./messages.ts";
import { keyValueOf } from "./snapshot.ts";

/** The `EventType` of a deletion, and the `Filter` that omits it. */
export const typeDelete = 1;

/** All watches of a key share its event, and so its encodings. */
const encodedEvents = new WeakMap<WatchEvent, Uint8Array>();
const eventTexts = new WeakMap<WatchEvent, string>();
const encoder = new TextEncoder();

/** Returns an estimate of an event's size in a response. */
export function sizeOf({ key, value, previous }: WatchEvent): number {
  return 64 + 2 * key.length + (value?.bytes.length ?? 0) + (previous?.bytes.length ?? 0);
}

export function totalSizeOf(events: readonly WatchEvent[]): number {
  return events.reduce((sum, event) => sum + sizeOf(event), 0);
}

/** Returns an `Event` as the gateway's JSON, which is ASCII. */
export function eventJson(event: WatchEvent): string {
  return messageJson("Event", fieldsOf(event));
}

/** Returns the gateway's line for a response up to its first event. {@linkcode jsonEnd} follows the last. */
export function jsonStart(fields: object): string {
  return `{"result":${messageJson("WatchResponse", fields).slice(0, -1)},"events":[`;
}

export const jsonEnd = "]}}\n";

/** Returns the gateway's line for a whole response with events. */
export function jsonResponse(fields: object, events: readonly WatchEvent[]): Uint8Array {
  const texts = events.map((event) => eventTexts.getOrInsertComputed(event, eventJson));
  return encoder.encode(jsonStart(fields) + texts.join() + jsonEnd);
}

/** Returns the gRPC frame of a whole response with events. @param fields The encodings of its other fields. */
export function grpcResponse(
  fields: readonly Uint8Array[],
  events: readonly WatchEvent[],
): Uint8Array {
  const missing = events.filter((event) => !encodedEvents.has(event));
  if (missing.length > 0) keepEncodings(missing);
  return framed([...fields, ...events.map((event) => encodedEvents.get(event) as Uint8Array)]);
}

/** Returns events as fields of a `WatchResponse`. */
export function encodeEvents(events: readonly WatchEvent[]): Uint8Array {
  return encodeMessage("WatchResponse", { events: events.map(fieldsOf) });
}

/** Encodes events together, because a buffer for each would cost more than its encoding. */
function keepEncodings(events: readonly WatchEvent[]): void {
  const bytes = encodeEvents(events);
  const reader = new BinaryReader(bytes);
  for (const event of events) {
    const start = reader.pos;
    const [, wireType] = reader.tag();
    reader.skip(wireType);
    encodedEvents.set(event, bytes.subarray(start, reader.pos));
  }
}

function fieldsOf({ key, version, value, previous }: WatchEvent): object {
  const prevKv = previous && keyValueOf(key, previous);
  return value === undefined
    ? { type: typeDelete, kv: { key: keyField(key), modRevision: BigInt(version) }, prevKv }
    : { type: 0, kv: keyValueOf(key, value), prevKv };
}

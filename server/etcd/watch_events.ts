/**
 * Encodes the events of a `WatchResponse`.
 *
 * @module
 */
import { ByteWriter } from "../../storage/env/mod.ts";
import { etcdIdOf, type StoredValue, type WatchEvent, writeCountersOf } from "../node/mod.ts";
import { framed } from "./call.ts";
import { encodeMessage, messageJson } from "./messages.ts";

/** The `EventType` of a deletion, and the `Filter` that omits it. */
export const typeDelete = 1;

/** Protobuf's tags: the number of a field, and its wire type. */
const tags = {
  header: 1 << 3 | 2,
  revision: 3 << 3,
  watchId: 2 << 3,
  events: 11 << 3 | 2,
  type: 1 << 3,
  kv: 2 << 3 | 2,
  prevKv: 3 << 3 | 2,
  key: 1 << 3 | 2,
  createRevision: 2 << 3,
  modRevision: 3 << 3,
  version: 4 << 3,
  value: 5 << 3 | 2,
} as const;

/** All watches of a key share its event, and so its encoding. */
const encodedEvents = new WeakMap<WatchEvent, Uint8Array>();
const encoder = new TextEncoder();
const [eventScratch, entryScratch] = [new ByteWriter(), new ByteWriter()];

/** Returns an estimate of an event's size in a response. */
export function sizeOf({ key, value, previous }: WatchEvent): number {
  return 64 + 2 * key.length + (value?.bytes.length ?? 0) + (previous?.bytes.length ?? 0);
}

export function totalSizeOf(events: readonly WatchEvent[]): number {
  return events.reduce((sum, event) => sum + sizeOf(event), 0);
}

/** Returns an `Event` as the gateway's JSON, which is ASCII. The library builds base64 one character at a time. */
export function eventJson({ key, version, value, previous }: WatchEvent): string {
  const keyJson = `"key":"${btoa(key)}"`;
  const entryJson = (stored: StoredValue): string => {
    const { createdAt, writeCount } = writeCountersOf(stored);
    const bytes = stored.bytes.length === 0 ? "" : `,"value":"${stored.bytes.toBase64()}"`;
    const lease = stored.lease === undefined ? "" : `,"lease":"${etcdIdOf(stored.lease)}"`;
    return `{${keyJson},"create_revision":"${createdAt}","mod_revision":"${stored.version}",` +
      `"version":"${writeCount}"${bytes}${lease}}`;
  };
  const before = previous === undefined ? "" : `,"prev_kv":${entryJson(previous)}`;
  return value === undefined
    ? `{"type":"DELETE","kv":{${keyJson},"mod_revision":"${version}"}${before}}`
    : `{"kv":${entryJson(value)}${before}}`;
}

/** Returns the gateway's line for a response up to its first event. {@linkcode jsonEnd} follows the last. */
export function jsonStart(fields: object): string {
  return `{"result":${messageJson("WatchResponse", fields).slice(0, -1)},"events":[`;
}

export const jsonEnd = "]}}\n";

/** Returns a whole response with events, as it is sent. */
export function encodeResponse(
  fields: object,
  events: readonly WatchEvent[],
  isJson: boolean,
): Uint8Array {
  return isJson
    ? encoder.encode(jsonStart(fields) + events.map(eventJson).join() + jsonEnd)
    : framed([encodeMessage("WatchResponse", fields), ...events.map(encodedEventOf)]);
}

/**
 * Returns the usual response of gRPC, several times faster than {@linkcode encodeResponse}.
 *
 * @param header Its protobuf without the revision, which is that of the last event.
 */
export function encodeGrpcResponse(
  header: Uint8Array,
  watchId: number,
  events: readonly WatchEvent[],
): Uint8Array {
  const encoded = events.map(encodedEventOf);
  entryScratch.clear();
  entryScratch.bytes(header);
  writeInteger(entryScratch, tags.revision, events[events.length - 1].version);
  eventScratch.clear();
  writeBytes(eventScratch, tags.header, entryScratch.view());
  if (watchId !== 0) writeInteger(eventScratch, tags.watchId, watchId);
  return framed([eventScratch.view(), ...encoded]);
}

/** Returns an event as a field of a `WatchResponse`. Watches share the bytes. */
function encodedEventOf(event: WatchEvent): Uint8Array {
  const encoded = encodedEvents.get(event) ?? encodeEvents([event]);
  encodedEvents.set(event, encoded);
  return encoded;
}

/** Returns events as fields of a `WatchResponse`. The library would allocate kilobytes for each. */
export function encodeEvents(events: readonly WatchEvent[]): Uint8Array {
  const out = new ByteWriter(totalSizeOf(events));
  for (const { key, version, value, previous } of events) {
    eventScratch.clear();
    if (value === undefined) writeInteger(eventScratch, tags.type, typeDelete);
    writeBytes(eventScratch, tags.kv, entryOf(key, version, value));
    if (previous !== undefined) {
      writeBytes(eventScratch, tags.prevKv, entryOf(key, previous.version, previous));
    }
    writeBytes(out, tags.events, eventScratch.view());
  }
  return out.view();
}

/** Returns a `KeyValue`, which the next call overwrites. */
function entryOf(key: string, version: number, value: StoredValue | undefined): Uint8Array {
  const out = entryScratch;
  const counters = value && writeCountersOf(value);
  out.clear();
  out.u8(tags.key);
  out.latin1Prefixed(key);
  if (counters !== undefined) writeInteger(out, tags.createRevision, counters.createdAt);
  writeInteger(out, tags.modRevision, version);
  if (counters !== undefined) writeInteger(out, tags.version, counters.writeCount);
  if (value?.bytes.length) writeBytes(out, tags.value, value.bytes);
  if (value?.lease !== undefined) {
    out.bytes(encodeMessage("KeyValue", { lease: etcdIdOf(value.lease) }));
  }
  return out.view();
}

/** Writes a protobuf varint field. */
export function writeInteger(out: ByteWriter, tag: number, value: number): void {
  out.u8(tag);
  out.varint(value);
}

/** Writes a length-delimited protobuf field. */
export function writeBytes(out: ByteWriter, tag: number, bytes: Uint8Array): void {
  out.u8(tag);
  out.bytesPrefixed(bytes);
}

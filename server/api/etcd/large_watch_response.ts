/**
 * A `WatchResponse` that is encoded while its client reads it.
 *
 * Clients resume after the revision of their last event, so a commit must be one response however large it is. Until
 * they are sent, its deletions are kept as compressed keys, and their previous values stay on disk. A gRPC message
 * and a chunk of the gateway begin with their length, which takes a pass of its own.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ByteReader, ByteWriter, latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import type { PreviousValues } from "../../requests/context/previous_values.ts";
import type { WatchEvent } from "../../node/mod.ts";
import { framed } from "./call.ts";
import type { DeletedKeys, KeyChunk } from "./deleted_keys.ts";
import { chunkSizes } from "./http1.ts";
import { encodeMessage } from "./messages.ts";
import type { LargeMessage } from "./stream.ts";
import {
  encodeEvents,
  eventJson,
  jsonEnd,
  jsonResponse,
  jsonStart,
  sizeOf,
} from "./watch_events.ts";

/** How a {@linkcode LargeWatchResponse} is sent. */
export interface LargeResponseOptions {
  /** All fields but the events. */
  readonly fields: object;
  readonly isJson: boolean;
  /** Set if the client has asked for fragments. */
  readonly fragment: boolean;
  /** The response takes them over. */
  readonly previousValues: PreviousValues | undefined;
  readonly deletedKeys: DeletedKeys;
  /** Waits until a piece of about this size may be encoded. */
  pace(sizeBytes: number): Promise<void>;
}

/** Consecutive deletions of one commit. Each key omits the prefix that it shares with the one before. */
interface Deletions {
  readonly version: number;
  readonly keys: KeyChunk;
}

const pieceSizeBytes = 65_536;
/** The size assumed for the first piece. */
const firstPieceSizeBytes = 1_048_576;
/** No gRPC client accepts a larger message. */
const messageSizeBytesMax = 2 ** 31 - 1;
/** The memory of an event besides its size in a response. */
const eventOverheadBytes = 256;
const chunkOverheadBytes = 64;
/** V8 hashes a string of 16 KiB or more by its length alone. */
const chunkSizeBytes = 12_288;

/** The events of one response. */
export class LargeWatchResponse implements LargeMessage {
  readonly length: number;
  readonly pieces: AsyncIterator<Uint8Array, void>;
  readonly #options: LargeResponseOptions;
  readonly #items: (WatchEvent | Deletions)[] = [];
  readonly #count: number;

  constructor(events: readonly WatchEvent[], options: LargeResponseOptions) {
    this.#options = options;
    this.#count = events.length;
    const isCompressed = ({ value, previous }: WatchEvent): boolean =>
      value === undefined && (previous === undefined || options.previousValues !== undefined);
    const out = new ByteWriter();
    let lastKey = "";
    this.length = pieceSizeBytes;
    for (const [at, event] of events.entries()) {
      const { key, version } = event;
      if (!isCompressed(event)) {
        this.#items.push(event);
        this.length += eventOverheadBytes + sizeOf(event);
        continue;
      }
      let shared = 0;
      while (shared < key.length && key[shared] === lastKey[shared]) shared++;
      out.varint(shared);
      out.latin1Prefixed(key.slice(shared));
      lastKey = key;
      const next = events.at(at + 1);
      if (next?.version === version && isCompressed(next) && out.length < chunkSizeBytes) continue;
      const keys = options.deletedKeys.keep(latin1Decode(out.buffer, 0, out.length));
      this.#items.push({ version, keys });
      this.length += chunkOverheadBytes + (keys.userCount === 0 ? out.length : 0);
      out.clear();
      lastKey = "";
    }
    if (options.fragment) this.pieces = this.#fragments();
    else this.pieces = options.isJson ? this.#json() : this.#protobuf();
  }

  release(): void {
    for (const item of this.#items.splice(0)) {
      if ("keys" in item) this.#options.deletedKeys.release(item.keys);
    }
    this.#options.previousValues?.release();
  }

  async *#protobuf(): AsyncGenerator<Uint8Array, void> {
    const fields = encodeMessage("WatchResponse", this.#options.fields);
    let sizeBytes = fields.length;
    for await (const length of this.#encoded((events) => encodeEvents(events).length)) {
      if ((sizeBytes += length) > messageSizeBytesMax) return yield* this.#fragments();
    }
    const start = framed([fields]);
    new DataView(start.buffer).setUint32(1, sizeBytes);
    yield start;
    yield* this.#encoded(encodeEvents);
  }

  async *#json(): AsyncGenerator<Uint8Array, void> {
    const start = Buffer.from(jsonStart(this.#options.fields));
    const textOf = (events: readonly WatchEvent[], isLast: boolean): string =>
      events.map(eventJson).join() + (isLast ? jsonEnd : ",");
    let sizeBytes = start.length;
    for await (const length of this.#encoded((...piece) => textOf(...piece).length)) {
      sizeBytes += length;
    }
    chunkSizes.set(start, sizeBytes);
    yield start;
    yield* this.#encoded((...piece) => Buffer.from(textOf(...piece), "latin1"));
  }

  #fragments(): AsyncGenerator<Uint8Array, void> {
    const { fields, isJson } = this.#options;
    return this.#encoded((events, isLast) => {
      const own = { ...fields, fragment: !isLast };
      return isJson
        ? jsonResponse(own, events)
        : framed([encodeMessage("WatchResponse", own), encodeEvents(events)]);
    });
  }

  /** Completes the events, and yields them piece by piece. */
  async *#encoded<Piece>(
    encode: (events: readonly WatchEvent[], isLast: boolean) => Piece,
  ): AsyncGenerator<Piece, void> {
    const { previousValues, pace } = this.#options;
    const events: WatchEvent[] = [];
    let [count, sizeBytes] = [0, 0];
    await pace(firstPieceSizeBytes);
    for (const event of this.#events()) {
      const isDeferred = event.isPreviousDeferred === true && previousValues !== undefined;
      events.push(isDeferred ? await previousValues.complete(event) : event);
      sizeBytes += sizeOf(events[events.length - 1]);
      if (++count === this.#count) return yield encode(events.splice(0), true);
      if (sizeBytes < pieceSizeBytes) continue;
      yield encode(events.splice(0), false);
      await pace(sizeBytes);
      if (this.#items.length === 0) return;
      sizeBytes = 0;
    }
  }

  *#events(): Generator<WatchEvent> {
    const deleted = { kind: "delete", value: undefined, previous: undefined } as const;
    let key = "";
    for (const item of this.#items) {
      if (!("keys" in item)) {
        yield item;
        continue;
      }
      for (const reader = new ByteReader(latin1Bytes(item.keys.text)); reader.remaining > 0;) {
        key = key.slice(0, reader.varint()) + reader.latin1Prefixed();
        yield { ...deleted, key, version: item.version, isPreviousDeferred: true };
      }
    }
  }
}

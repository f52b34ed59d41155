/**
 * Scans a large MessagePack body before it is decoded.
 *
 * @module
 */
import { ignoring, type Steps } from "../../storage/env/mod.ts";
import { type BodySurvey, heapCosts, memberCountMax, Tally } from "./body_survey.ts";
import { RequestError } from "./errors.ts";
import { fixedSizes, itemsAt, malformed, readLength, unpackMessage } from "./message_pack.ts";

const stepValueCount = 16_384;
const nameSizeBytesMax = 256;

/** Reports the arrays in the outermost map, and their items, to a survey. @throws {RequestError} */
export function* surveyMessagePack(bytes: Uint8Array, survey: BodySurvey): Steps<void> {
  const cursor = new Cursor(bytes);
  function* pass(tally: Tally): Steps<void> {
    for (cursor.pendingCount = 1; !cursor.advance(tally); yield) survey.check();
  }
  const map = itemsAt(bytes, 0, { short: 0x80, long: 0xde });
  if (map === undefined) yield* pass(survey.outline);
  else cursor.position = map.start;
  for (let field = 0; field < (map?.count ?? 0); field++) {
    const nameStart = cursor.position;
    yield* pass(survey.outline);
    const array = itemsAt(bytes, cursor.position, { short: 0x90, long: 0xdc });
    if (array === undefined) {
      yield* pass(survey.outline);
      continue;
    }
    const packedName = bytes.subarray(nameStart, cursor.position);
    const name = packedName.length > nameSizeBytesMax ? "" : unpackMessage(packedName);
    survey.beginList(typeof name === "string" ? name : "");
    cursor.position = array.start;
    for (let item = 0; item < array.count; item++) {
      const start = cursor.position;
      yield* pass(survey.item);
      survey.endItem(start, cursor.position);
    }
  }
  survey.check();
}

/** Returns the members of a surveyed map that take at most `sizeBytesMax`. */
export function* shortPackedMembers(bytes: Uint8Array, sizeBytesMax: number): Steps<object> {
  const { start = 0, count = 0 } = itemsAt(bytes, 0, { short: 0x80, long: 0xde }) ?? {};
  const [cursor, tally, members] = [new Cursor(bytes), new Tally(), {}];
  cursor.position = start;
  for (let left = Math.min(count, memberCountMax); left > 0; left--) {
    const memberStart = cursor.position;
    for (cursor.pendingCount = 2; !cursor.advance(tally);) yield;
    if (cursor.position - memberStart > sizeBytesMax) continue;
    const map = Uint8Array.of(0x81, ...bytes.subarray(memberStart, cursor.position));
    Object.assign(members, ignoring(RequestError, () => unpackMessage(map)));
  }
  return members;
}

/** Passes over values without recursion, so that it can pause at any depth. */
class Cursor {
  position = 0;
  /** Values that are still to be passed. A container adds its own. */
  pendingCount = 0;
  readonly #bytes: Uint8Array;
  #stepLeftCount = stepValueCount;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Passes the pending values. Returns false if a step ends first. */
  advance(tally: Tally): boolean {
    for (; this.pendingCount > 0; this.pendingCount--) {
      if (this.#stepLeftCount-- === 0) {
        this.#stepLeftCount = stepValueCount;
        return false;
      }
      if (this.pendingCount > this.#bytes.length - this.position) {
        throw malformed("it is truncated");
      }
      tally.valueCount++;
      tally.heapBytes += this.#passHead(tally);
    }
    return true;
  }

  /** Passes a scalar or the head of a container. Returns its cost on the heap. */
  #passHead(tally: Tally): number {
    const tag = this.#bytes[this.position++];
    if (tag < 0x80 || tag >= 0xe0) return heapCosts.scalar;
    if (tag < 0xa0 || tag >= 0xdc) {
      const count = tag < 0xa0 ? tag & 0x0f : this.#length(tag & 1 ? 4 : 2);
      this.pendingCount += tag < 0x90 || tag >= 0xde ? 2 * count : count;
      return heapCosts.container;
    }
    const size = tag < 0xc0 ? -2 : fixedSizes[tag - 0xc0];
    if (size === -1) throw malformed("it holds an extension type");
    if (size >= 0) {
      this.position += size;
      return heapCosts.scalar;
    }
    const isText = tag < 0xc0 || tag >= 0xd9;
    const length = tag < 0xc0 ? tag & 0x1f : this.#length(1 << (tag - (isText ? 0xd9 : 0xc4)));
    this.position += length;
    tally.textBytes += length;
    return isText ? heapCosts.string : heapCosts.wrapper;
  }

  #length(sizeBytes: number): number {
    const length = readLength(this.#bytes, this.position, sizeBytes);
    this.position += sizeBytes;
    return length;
  }
}

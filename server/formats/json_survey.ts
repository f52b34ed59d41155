/**
 * Scans a large JSON body before it is parsed. It does not validate.
 *
 * @module
 */
import { latin1Bytes, type Steps, tryParseJson } from "../../storage/env/mod.ts";
import { type BodySurvey, heapCosts, memberCountMax, type Tally } from "./body_survey.ts";

const [quote, backslash, comma, minus, point, zero, nine] = latin1Bytes('"\\,-.09');
const [openingBrace, closingBrace, openingBracket, closingBracket] = latin1Bytes("{}[]");
const [smallE, largeE, plus, smallT, smallF, smallN] = latin1Bytes("eE+tfn");
const nameSizeBytesMax = 256;
const memberStepSizeBytes = 262_144;
const decoder = new TextDecoder();

/** Finds the arrays directly inside the outermost value, and reports their items to a survey. */
export class ArrayScanner {
  /**
   * For each array: the positions of its opening bracket, of some of its commas, and of its end. A skipped item has one
   * on either side.
   */
  readonly arrays: number[][] = [];
  readonly #bytes: Uint8Array;
  readonly #stepSizeBytes: number;
  readonly #survey: BodySurvey;
  /** Set inside one of the arrays. */
  #cuts: number[] | undefined;
  #position = 0;
  #depth = 0;
  #isInString = false;
  #itemStart = 0;
  /** Position of the last string directly inside the outermost value. */
  #nameStart = 0;

  constructor(bytes: Uint8Array, survey: BodySurvey, stepSizeBytes: number) {
    this.#bytes = bytes;
    this.#survey = survey;
    this.#stepSizeBytes = stepSizeBytes;
  }

  /** True if a string, an array or an object is open. */
  get isInsideValue(): boolean {
    return this.#depth > 0 || this.#isInString;
  }

  /** Scans one step. Returns false at the end. @throws {RequestError} if the survey refuses the body. */
  advance(): boolean {
    const bytes = this.#bytes;
    const { item, outline } = this.#survey;
    const end = Math.min(bytes.length, this.#position + this.#stepSizeBytes);
    let tally = this.#cuts === undefined ? outline : item;
    let at = this.#isInString ? this.#passString(this.#position, end, tally) : this.#position;
    while (at < end) {
      const byte = bytes[at++];
      if (byte === quote) {
        if (this.#depth === 1) this.#nameStart = at - 1;
        count(tally, heapCosts.string);
        at = this.#passString(at, end, tally);
      } else if (byte === comma) {
        if (this.#depth === 2 && this.#cuts !== undefined) this.#endItem(this.#cuts, at - 1, false);
      } else if ((byte >= zero && byte <= nine) || byte === minus) {
        at = passNumber(bytes, at - 1, end, tally);
      } else if (byte === openingBrace || byte === openingBracket) {
        count(tally, heapCosts.container);
        if (++this.#depth !== 2 || byte === openingBrace) continue;
        this.#survey.beginList(this.#nameBefore(at - 1));
        this.#cuts = [at - 1];
        this.#itemStart = at;
        tally = item;
      } else if (byte === closingBrace || byte === closingBracket) {
        if (this.#depth-- !== 2 || this.#cuts === undefined) continue;
        this.#endItem(this.#cuts, at - 1, true);
        this.arrays.push(this.#cuts);
        this.#cuts = undefined;
        tally = outline;
      } else if (byte === smallT || byte === smallF || byte === smallN) {
        count(tally, heapCosts.scalar);
      }
    }
    this.#position = at;
    this.#survey.check();
    return at < bytes.length;
  }

  /** Returns the position after the string, or the end of the step if it continues. */
  #passString(start: number, end: number, tally: Tally): number {
    const bytes = this.#bytes;
    let at = start;
    while (at < end && bytes[at] !== quote) at += bytes[at] === backslash ? 2 : 1;
    tally.textBytes += at - start;
    this.#isInString = at >= end;
    return at >= end ? at : at + 1;
  }

  #endItem(cuts: number[], end: number, isLast: boolean): void {
    const start = this.#itemStart;
    const lastCut = cuts[cuts.length - 1];
    const isSkipped = this.#survey.endItem(start, end);
    if (isSkipped && lastCut !== start - 1) cuts.push(start - 1);
    if (isSkipped || isLast || end - lastCut >= this.#stepSizeBytes) cuts.push(end);
    this.#itemStart = end + 1;
  }

  /** Returns the name of the member whose value starts at a position; empty if it has none of a usual length. */
  #nameBefore(position: number): string {
    if (position - this.#nameStart > nameSizeBytesMax) return "";
    const text = decoder.decode(this.#bytes.subarray(this.#nameStart, position));
    const name = tryParseJson(text.slice(0, text.lastIndexOf(":")));
    return typeof name === "string" ? name : "";
  }
}

/** Returns the members of a surveyed object that take at most `sizeBytesMax`. */
export function* shortJsonMembers(bytes: Uint8Array, sizeBytesMax: number): Steps<object> {
  const members = {};
  let [depth, start, count, isInString] = [0, 0, 0, false];
  for (let at = 0, stepEnd = 0; at < bytes.length && count < memberCountMax; at++) {
    if (at >= stepEnd) {
      stepEnd = at + memberStepSizeBytes;
      yield;
    }
    const byte = bytes[at];
    if (byte === quote) isInString = !isInString;
    else if (byte === backslash) at++;
    else if (isInString) continue;
    else if (byte === openingBrace || byte === openingBracket) {
      if (++depth === 1) start = at + 1;
    } else if (byte === closingBrace || byte === closingBracket || byte === comma) {
      if (depth === 1) {
        const text = at - start > sizeBytesMax ? "" : decoder.decode(bytes.subarray(start, at));
        Object.assign(members, tryParseJson(`{${text}}`));
        [start, count] = [at + 1, count + 1];
      }
      if (byte !== comma) depth--;
    }
  }
  return members;
}

/** Returns the position after a number. One that may have to keep its spelling (`exact_json.ts`) costs an object. */
function passNumber(bytes: Uint8Array, start: number, end: number, tally: Tally): number {
  let [hasPoint, hasExponent] = [false, false];
  let at = start + 1;
  for (; at < end; at++) {
    const byte = bytes[at];
    if (byte >= zero && byte <= nine) continue;
    if (byte === point) hasPoint = true;
    else if (byte === smallE || byte === largeE) hasExponent = true;
    else if (byte !== plus && byte !== minus) break;
  }
  const length = at - start;
  const isRaw = hasExponent || (!hasPoint && length > 15) ||
    (bytes[at - 1] === zero && (hasPoint || (length === 2 && bytes[start] === minus)));
  count(tally, isRaw ? heapCosts.wrapper : heapCosts.scalar);
  tally.textBytes += length;
  return at;
}

function count(tally: Tally, heapBytes: number): void {
  tally.valueCount++;
  tally.heapBytes += heapBytes;
}

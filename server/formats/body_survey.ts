/**
 * Limits that a large body must meet before it is parsed.
 *
 * Two bytes of a body can become an object of 64 bytes, and a parser cannot be interrupted. So a scanner first passes
 * over the bytes, without allocating, and reports here how long the lists of the body are and what each item contains.
 *
 * @module
 */
import { RequestError } from "./errors.ts";
import { type Fields, ruleBroken, unreadable } from "./fields.ts";
import { batchOperationCountMax, valueSizeAdvice } from "./limits.ts";

/** Estimated heap bytes of a parsed value, with its slot and without its text. */
export const heapCosts = { scalar: 16, string: 40, container: 72, wrapper: 128 } as const;

/** What a route accepts. */
export interface SurveyLimits {
  /** The fields of the body. Without them, every list may be as long as a batch. */
  readonly fields?: Fields;
  readonly valueSizeBytesMax: number;
  /** Set if the items of a list fail independently. The error then replaces an oversized item in the result. */
  readonly hasIndependentItems?: boolean;
  /** Called with the growing estimate of the parsed body's heap, and its items so far. It throws to refuse the body. */
  reserve(heapBytes: number, itemCount: number): void;
}

/** The contents of a part of a body. */
export class Tally {
  /** Values at any depth, member names included. */
  valueCount = 0;
  /** Bytes of strings and numbers. */
  textBytes = 0;
  heapBytes = 0;
}

/** An item with more members than this is invalid. */
export const memberCountMax = 32;

/** The error of an item that is too large to be parsed. */
export class OversizedItemError extends RequestError {
  /** The bounds of the item in the body. */
  readonly start: number;
  readonly end: number;

  constructor(field: string, { start, end, limit }: Record<"start" | "end" | "limit", number>) {
    super(
      "value_too_large",
      `Cannot read ${field}: it has ${end - start} bytes, ` +
        `and the limit of a value is ${limit}; ${valueSizeAdvice}`,
      { limit },
    );
    this.start = start;
    this.end = end;
  }
}

/** An item that must not be parsed. */
export interface SkippedItem {
  readonly end: number;
  readonly error: RequestError;
}

/** A part may always be this large: conditions and keys do not depend on the size of values. */
const partSizeBytesMin = 1_048_576;
/** An escape takes six bytes for one. The rest is for the other fields of an item. */
const textExpansionMax = 8;
/** Values of an item beside its stored value. */
const fieldValueCountMax = 64;
const listCountMax = 1_024;
/** Stays well within the heap limit of a thread, however much memory the process has. */
const heapBytesMax = 1_024 * 1_048_576;

/** The survey of one body. Its methods throw a {@linkcode RequestError} to refuse the body. */
export class BodySurvey {
  /** Oversized items, by their start. */
  readonly skipped: Map<number, SkippedItem> = new Map();
  /** Everything outside the lists of the outermost value. */
  readonly outline: Tally = new Tally();
  /** The item that is being scanned. */
  readonly item: Tally = new Tally();
  readonly #limits: SurveyLimits;
  readonly #partSizeBytesMax: number;
  #itemsHeapBytes = 0;
  #allItemCount = 0;
  #listCount = 0;
  #listName = "";
  #itemCount = 0;
  #itemCountMax = 0;

  constructor(limits: SurveyLimits) {
    this.#limits = limits;
    this.#partSizeBytesMax = Math.max(partSizeBytesMin, limits.valueSizeBytesMax);
  }

  /** Begins a list directly inside the outermost value. @param name Empty if it has none. */
  beginList(name: string): void {
    if (++this.#listCount > listCountMax) throw tooComplex(`more than ${listCountMax} lists`);
    const { fields = {} } = this.#limits;
    const countMax = Object.hasOwn(fields, name) ? fields[name].schema.maxItems : undefined;
    this.#itemCountMax = typeof countMax === "number" ? countMax : batchOperationCountMax;
    this.#listName = name;
    this.#itemCount = 0;
  }

  /** Ends an item of the list. Returns true if it is skipped: no value within the size limit contains that much. */
  endItem(start: number, end: number): boolean {
    if (++this.#itemCount > this.#itemCountMax) throw this.#tooLong();
    this.#allItemCount++;
    const { item } = this;
    const isSkipped = this.#isOversized(item);
    if (isSkipped) {
      const limit = this.#limits.valueSizeBytesMax;
      const field = `${this.#listName}[${this.#itemCount - 1}]`;
      const error = new OversizedItemError(field, { start, end, limit });
      if (this.#limits.hasIndependentItems !== true) throw error;
      this.skipped.set(start, { end, error });
    } else this.#itemsHeapBytes += item.heapBytes;
    item.valueCount = item.textBytes = item.heapBytes = 0;
    return isSkipped;
  }

  /** Checks the totals. Called after each step of a scan, the last one included. */
  check(): void {
    if (this.#isOversized(this.outline)) throw tooComplex("too much outside its lists");
    const heapBytes = this.#itemsHeapBytes + this.outline.heapBytes;
    if (heapBytes > heapBytesMax) throw tooComplex("too many elements; split it");
    this.#limits.reserve(heapBytes, this.#allItemCount);
  }

  #isOversized({ valueCount, textBytes }: Tally): boolean {
    return valueCount > this.#partSizeBytesMax + fieldValueCountMax ||
      textBytes > textExpansionMax * this.#partSizeBytesMax;
  }

  /** Returns the error that `readFields` would throw for the list. */
  #tooLong(): RequestError {
    const { fields = {} } = this.#limits;
    const field = this.#listName;
    if (field === "") {
      return unreadable({ field: "the body" }, "it must be an object with known fields");
    }
    return Object.hasOwn(fields, field)
      ? ruleBroken({ field }, fields[field])
      : unreadable({ field }, "there is no such field");
  }
}

function tooComplex(found: string): RequestError {
  return new RequestError("request_too_large", `Cannot accept the body: it has ${found}`);
}

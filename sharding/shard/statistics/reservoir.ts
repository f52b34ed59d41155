/**
 * The entries of a sample while it is drawn and kept: those of the lowest ranks (`storage/lsm/sampling.ts`).
 *
 * Of a value only the scalars are kept, and of a large one only some. Taking out the highest ranks leaves a sample
 * that is as uniform as before: so it can always be made to fit.
 *
 * @module
 */
import { parseUserJson, type Steps } from "../../../storage/env/mod.ts";
import type { Cursor, SampleSink } from "../../../storage/mod.ts";
import { type Document, documentForm, documentInSteps, rootOf } from "../documents/fields.ts";
import { documentIn, textSizeBytesMax } from "../indexes/entries.ts";
import { userKeyOf } from "../model/key_codec.ts";
import { valueBodyStart, valueContentType, valueExpiry } from "../model/value.ts";
import type { SampledEntry } from "./sample.ts";
import { parseWithIntegerTexts, withLargeIntegers } from "../documents/large_integers.ts";

/** An entry with all that its reservoir knows of it. */
export interface KeptEntry extends SampledEntry {
  readonly rank: number;
  readonly version: number;
  /** Its expiry; `Infinity` if it stays. */
  readonly due: number;
  /** An estimate that is rather too high. */
  readonly memoryBytes: number;
}

/** The most that a reservoir keeps. */
export interface ReservoirLimits {
  readonly count: number;
  readonly memoryBytes: number;
}

type Entry = Readonly<Pick<Cursor, "key" | "version" | "source" | "valueStart" | "valueEnd">>;

/** A larger value is parsed in steps. */
const smallSizeBytesMax = 131_072;
/** JSON up to this length is kept whole. */
const wholeLengthMax = 1_024;
/** A value that is no object is kept up to this size, which is enough for counters and names. */
const plainSizeBytesMax = 96;
/** Of longer JSON: the scalars that are kept, and the elements of each array. */
const scalarCountMax = 256;
const elementCountMax = 16;
const largeNumberPattern = /[:,[]\s*-?(?:\d{16}|[\d.]+[eE]\+?\d)/;
const entryOverheadBytes = 192;
const itemOverheadBytes = 48;
/** The runtime describes each new list of names once. So many lists are remembered. */
const newItemOverheadBytes = 208;
const shapeCountMax = 64;
/** To cut takes a sort. So a reservoir grows by this factor first. */
const slack = 4 / 3;

/** Keeps the entries of the lowest ranks. */
export class Reservoir implements SampleSink {
  limit = 1;
  /** After `cut`, in the order of their keys. Replaced by it, never changed. */
  entries: KeptEntry[] = [];
  memoryBytes = 0;
  readonly #limits: ReservoirLimits;
  readonly #shapes = new Set<string>();

  constructor(limits: ReservoirLimits) {
    this.#limits = limits;
  }

  add(entry: Entry, rank: number): Steps | void {
    const { key, version, source, valueStart, valueEnd } = entry;
    if (valueEnd - valueStart <= smallSizeBytesMax) {
      return this.#keep(entry, rank, documentIn(source, valueStart, valueEnd));
    }
    const copy = new Uint8Array(source.subarray(valueStart, valueEnd));
    return this.#addLarge(
      { key, version, source: copy, valueStart: 0, valueEnd: copy.length },
      rank,
    );
  }

  *#addLarge(entry: Entry, rank: number): Steps {
    const { source, valueStart, valueEnd } = entry;
    const document = yield* documentInSteps(
      source.subarray(valueBodyStart(source, valueStart, valueEnd), valueEnd),
      documentForm(valueContentType(source, valueStart, valueEnd)),
    );
    // Entries added since may have lowered the limit.
    if (rank < this.limit) this.#keep(entry, rank, document);
  }

  #keep(
    { key, version, source, valueStart, valueEnd }: Entry,
    rank: number,
    value: Document | undefined,
  ): void {
    const isPlain = value?.whole !== undefined;
    const isOmitted = isPlain && valueEnd - valueStart > plainSizeBytesMax;
    const document = isOmitted ? undefined : rootOf([], value);
    let { json, object } = document ?? { json: "" };
    if (json.length > wholeLengthMax) {
      // Parsed anew: a part of a text would keep all of it in memory.
      json = JSON.stringify(pruned(object, scalarCountMax));
      object = parseUserJson(json) as object;
    }
    // A second pass over a large value would block the event loop for the sake of an estimate.
    if (document && document.json.length <= smallSizeBytesMax && largeNumberPattern.test(json)) {
      object = withLargeIntegers(object, parseWithIntegerTexts(document.json)) as object;
    }
    const memoryBytes = entryOverheadBytes + key.length + this.#memoryOf(json);
    this.entries.push({
      key: userKeyOf(key),
      document: object && keptDocument(object, isPlain),
      sizeBytes: userKeyOf(key).length + valueEnd - valueBodyStart(source, valueStart, valueEnd),
      rank,
      version,
      due: valueExpiry(source, valueStart, valueEnd),
      memoryBytes,
    });
    this.memoryBytes += memoryBytes;
    const { count, memoryBytes: memoryBytesMax } = this.#limits;
    if (this.entries.length > slack * count || this.memoryBytes > slack * memoryBytesMax) {
      this.#keepLowest(memoryBytesMax);
    }
  }

  /** Lowers the limit until the entries fit. */
  cut(memoryBytesMax = this.#limits.memoryBytes): void {
    this.#shapes.clear();
    this.#keepLowest(memoryBytesMax);
    this.entries.sort((left, right) => left.key < right.key ? -1 : 1);
  }

  #memoryOf(json: string): number {
    const shape = json.match(/"[^"]*"\s*:/g)?.join() ?? "";
    const eachBytes = this.#shapes.has(shape) ? itemOverheadBytes : newItemOverheadBytes;
    if (this.#shapes.size < shapeCountMax && shape.length < wholeLengthMax) this.#shapes.add(shape);
    return 2 * json.length + eachBytes * (json.match(/[,[{]/g)?.length ?? 0);
  }

  #keepLowest(memoryBytesMax: number): void {
    const ranked = this.entries.toSorted((left, right) => left.rank - right.rank);
    this.entries = [];
    this.memoryBytes = 0;
    for (const entry of ranked) {
      const isFull = this.entries.length === this.#limits.count ||
        this.memoryBytes + entry.memoryBytes > memoryBytesMax;
      if (isFull) return void (this.limit = entry.rank);
      this.entries.push(entry);
      this.memoryBytes += entry.memoryBytes;
    }
  }
}

function keptDocument(object: object, isPlain: boolean): Document {
  const kept: Document = { json: "", object, isRounded: true };
  return isPlain ? { json: "", object: {}, whole: () => kept } : kept;
}

/** Returns JSON with at most so many scalars. Its parts share them evenly, so that a large one hides no other. */
function pruned(item: unknown, count: number): unknown {
  if (typeof item === "string") return item.slice(0, textSizeBytesMax);
  if (typeof item !== "object" || item === null) return item;
  const isArray = Array.isArray(item);
  const names = isArray
    ? [...item.slice(0, Math.min(count, elementCountMax)).keys()]
    : Object.keys(item).filter(({ length }) => length <= textSizeBytesMax).slice(0, count);
  const each = Math.floor((count - 1) / names.length);
  const parts = names.map((name) => [name, pruned(Reflect.get(item, name), each)]);
  return isArray ? parts.map(([, part]) => part) : Object.fromEntries(parts);
}

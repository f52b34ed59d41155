/**
 * A cursor over the entries of a path, in the order of its walk. The odd keys of an index come first.
 *
 * A tree has all fields and the key rising, but a falling order has its ties by rising key. So wherever directions
 * differ, the walk takes a few entries and sorts them. The last value among them may have any number of entries more:
 * it walks those by themselves, field by field. So no large group of ties is read before its first entry is shown.
 *
 * @module
 */
import { encodeFieldValue, oddValues, partsOf } from "../indexes/entries.ts";
import { type TreeRange, userKeyOf } from "../model/key_codec.ts";
import { type CursorEntry, entriesOf } from "../model/cursor_entries.ts";
import type { ReadStore, StoreCursor, StoreRange } from "../model/replica_store.ts";
import { commonPrefixOf, overlap } from "./key_spans.ts";
import { behindValue, compareParts, noValue, type Path, tailOfKeys } from "./path.ts";
import type { Rank } from "./ranking.ts";

/** An entry of a tree. */
export type WalkedEntry = CursorEntry;

/** A walk over a path. */
export interface PathWalk extends Pick<StoreRange, "version" | "pauseAfterCount" | "task"> {
  readonly store: Pick<ReadStore, "cursor">;
  readonly path: Path;
  /** The entries of odd keys that are left; undefined for none. */
  readonly odd: TreeRange | undefined;
  /** The parts of the entry behind which the walk begins. With fewer parts it begins at the first that has them. */
  readonly from: readonly string[];
}

type WalkedRange = StoreRange & TreeRange;

/** A range stands for all its entries, which then need not pass through each generator. Undefined is a pause. */
type Pieces = Generator<WalkedEntry | WalkedRange | undefined, undefined, undefined>;

const sortedCountMax = 64;
const noBytes = new Uint8Array(0);

/** Returns the entries of the odd keys in an index, from the first to the last of some spans of keys. */
export function oddSpanOf({ head }: Path, keySpans: readonly TreeRange[]): TreeRange | undefined {
  if (keySpans.length === 0) return undefined;
  const { start, end } = tailOfKeys({ ...keySpans[keySpans.length - 1], start: keySpans[0].start });
  return { start: head + oddValues + start, end: head + oddValues + end };
}

/** Returns false if a path surely has no odd keys in some spans, as most have not. */
export function mayHaveOdd(
  { index, head }: Path,
  keySpans: readonly TreeRange[],
  store: Pick<ReadStore, "isVacant">,
): boolean {
  if (index === undefined || store.isVacant?.(head + oddValues) === true) return false;
  // The walk depends on the result, so the odd keys of other tenants must not count.
  const prefix = userKeyOf(commonPrefixOf(keySpans));
  return store.isVacant?.(`${head}${oddValues}\0${prefix}`) !== true;
}

/**
 * Returns the place at which a step goes on: behind the step before it, or behind the page before it.
 *
 * @param keySpans Those in which to look for odd keys.
 */
export function startOf(
  path: Path,
  keySpans: readonly TreeRange[],
  { last, after }: { readonly last: string | undefined; readonly after: Rank | undefined },
): { readonly odd: TreeRange | undefined; readonly from: readonly string[] } {
  const { index, head, given, constants, orderedCount } = path;
  if (index === undefined) return { odd: undefined, from: [] };
  if (last !== undefined && last[head.length] !== oddValues) {
    return { odd: undefined, from: partsOf(last, head) };
  }
  const whole = oddSpanOf(path, keySpans);
  const odd = whole && last !== undefined ? { start: `${last}\0`, end: whole.end } : whole;
  if (after === undefined) return { odd, from: [] };
  const parts = [...constants.map((value) => value ?? ""), `\0${after.key}`];
  for (const [orderPlace, place] of given.entries()) {
    parts[place] = encodeFieldValue(after.values[orderPlace]);
    // An odd key may have an array there, and so any rank.
    if ((constants[place] ?? parts[place]) !== parts[place]) return { odd, from: [] };
  }
  return { odd, from: parts.slice(0, orderedCount) };
}

/** Returns the spans that a walk from a place still has to read, in no order. */
export function spansFrom({ head, spans, falling }: Path, from: readonly string[]): TreeRange[] {
  const following = (before: string, place: number): TreeRange[] => {
    const end = before + behindValue;
    if (place >= from.length) return [{ start: before, end }];
    const tie = before + from[place];
    const later = falling[place] && from[place] !== noValue
      ? [{ start: before, end: tie }, { start: before + noValue, end }]
      : [{ start: tie + behindValue, end }];
    return [...following(tie, place + 1), ...later];
  };
  return spans.flatMap((span): TreeRange[] => {
    const sign = compareParts(falling, span.values, from);
    if (sign !== 0) return sign < 0 ? [] : [span];
    return following(head + span.values.join(""), span.values.length).map((one) =>
      overlap(span, one)
    );
  }).filter(({ start, end }) => start < end);
}

/** The entries of a path. It begins with a pause. */
export class PathCursor implements StoreCursor {
  isValid = false;
  isPaused = true;
  key = "";
  version = 0;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  readonly #walk: PathWalk;
  readonly #pieces: Pieces;
  /** Over the range that `#pieces` yielded last. */
  #inner: StoreCursor | undefined;

  constructor(walk: PathWalk) {
    this.#walk = walk;
    this.#pieces = this.#all();
  }

  next(): void {
    let inner = this.#inner;
    if (inner?.isValid) inner.next();
    else inner?.resume();
    while (inner === undefined || !(inner.isValid || inner.isPaused)) {
      inner?.close();
      inner = this.#inner = undefined;
      const { done = false, value } = this.#pieces.next();
      if (value === undefined || "key" in value) return this.#show(value, done);
      if (value.start < value.end) inner = this.#inner = this.#walk.store.cursor(value);
    }
    this.#show(inner.isValid ? inner : undefined, false);
  }

  resume(): void {
    this.next();
  }

  close(): void {
    this.isValid = this.isPaused = false;
    this.#inner?.close();
    this.#inner = undefined;
    this.#pieces.return(undefined);
  }

  #show(entry: WalkedEntry | undefined, isDone: boolean): void {
    this.isValid = entry !== undefined;
    this.isPaused = !isDone && entry === undefined;
    if (entry === undefined) return;
    this.key = entry.key;
    this.version = entry.version;
    this.source = entry.source;
    this.valueStart = entry.valueStart;
    this.valueEnd = entry.valueEnd;
  }

  *#all(): Pieces {
    const { path: { head, spans, falling }, odd, from } = this.#walk;
    if (odd !== undefined) yield this.#plain(odd, false);
    for (const { values, start, end } of spans) {
      const sign = compareParts(falling, values, from);
      if (sign < 0) continue;
      const group = { head: head + values.join(""), place: values.length };
      yield* this.#ordered({ start, end }, group, sign === 0 ? from : []);
      // Many spans may be empty.
      yield undefined;
    }
  }

  /** Walks entries that all begin with a head, behind which the field at a place follows. */
  *#ordered(
    span: TreeRange,
    { head, place }: { readonly head: string; readonly place: number },
    from: readonly string[],
  ): Pieces {
    const { path } = this.#walk;
    const { falling } = path;
    const isFalling = falling[place];
    if (place === falling.length - 1 || !falling.includes(true, place)) {
      const bound = head + from.slice(place).join("");
      const start = from.length === falling.length ? `${bound}\0` : bound;
      const rest = isFalling ? { start: span.start, end: bound } : { start, end: span.end };
      return yield this.#plain(from.length > place ? overlap(span, rest) : span, isFalling);
    }
    const withValue = (value: string) =>
      this.#ordered(
        overlap(span, { start: head + value, end: head + value + behindValue }),
        { head: head + value, place: place + 1 },
        value === from[place] ? from : [],
      );
    let rest = overlap(span, { start: head, end: head + noValue });
    for (let value = from.at(place); value !== noValue;) {
      if (value !== undefined) {
        yield* withValue(value);
        const start = isFalling ? head : head + value + behindValue;
        rest = overlap(rest, { start, end: isFalling ? head + value : rest.end });
      }
      const taken: (WalkedEntry & { readonly parts: readonly string[] })[] = [];
      for (const entry of entriesOf(this.#walk.store, this.#plain(rest, isFalling))) {
        if (entry === undefined) {
          yield entry;
          continue;
        }
        const { key, version, source, valueStart, valueEnd } = entry;
        const parts = partsOf(key, path.head);
        if (taken.push({ key, version, source, valueStart, valueEnd, parts }) === sortedCountMax) {
          break;
        }
      }
      value = taken.at(sortedCountMax - 1)?.parts[place] ?? noValue;
      yield* taken.filter(({ parts }) => parts[place] !== value)
        .sort((left, right) => compareParts(falling, left.parts, right.parts));
    }
    yield* withValue(noValue);
  }

  #plain({ start, end }: TreeRange, reverse: boolean): WalkedRange {
    const { version, pauseAfterCount, task } = this.#walk;
    return { start, end, version, reverse, pauseAfterCount, task };
  }
}

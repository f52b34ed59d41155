/**
 * The rights of a token, and the one check of all routes.
 *
 * For each level the prefixes are joined into ranges that lie apart, in order. A key is checked by a look at
 * them, and a range is cut by them: no entry has to be filtered.
 *
 * @module
 */
import {
  type KeyRange,
  prefixRange,
  type Right,
  type RightLevel,
  rightLevels,
} from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { keyDetails, keyShown, prefixDetails } from "../../formats/keys.ts";

/** A range with a first key. Without an end it goes on for ever. */
export type Span = KeyRange & { readonly start: string };

/** Rights on prefixes. Keys and prefixes have one character a byte. */
export class Rights {
  /** The rights of tokens from flag or file, and of everybody where the API is open. */
  static readonly all: Rights = new Rights([{ prefix: "", can: "admin" }]);

  /** The rights as they were granted. */
  readonly granted: readonly Right[];
  /** True with `admin` on all keys. */
  readonly isAll: boolean;
  readonly #spans: Readonly<Record<RightLevel, readonly Span[]>>;

  /** @param hidden Prefixes that may not be read, whatever is granted. */
  constructor(granted: readonly Right[], hidden: readonly string[] = []) {
    this.granted = granted;
    this.isAll = hidden.length === 0 &&
      granted.some(({ prefix, can }) => prefix === "" && can === "admin");
    this.#spans = {
      read: spansWithout(spansOf(granted, "read"), joinedSpans(hidden)),
      write: spansOf(granted, "write"),
      admin: spansOf(granted, "admin"),
    };
  }

  /** Tells whether a key may be used so. */
  has(level: RightLevel, key: string): boolean {
    if (this.isAll) return true;
    for (const { start, end } of this.#spans[level]) {
      if (end === undefined || key < end) return key >= start;
    }
    return false;
  }

  /** Tells whether all keys of a range may be used so. */
  covers(level: RightLevel, { start = "", end }: KeyRange): boolean {
    return this.#spans[level].some((span) =>
      start >= span.start && (span.end === undefined || (end !== undefined && end <= span.end))
    );
  }

  /** Returns the parts of a range that may be read, in order. */
  cut({ start = "", end }: KeyRange): readonly Span[] {
    return this.#spans.read.map((span): Span => ({
      start: start > span.start ? start : span.start,
      end: end === undefined || (span.end !== undefined && span.end < end) ? span.end : end,
    })).filter((part) => part.end === undefined || part.start < part.end);
  }

  /** Checks a key. @throws {RequestError} `forbidden` with `key` and `needs`. */
  checkKey(level: RightLevel, key: string): void {
    if (!this.has(level, key)) throw forbidden(level, keyShown(key), keyDetails(key));
  }

  /** Checks all keys of a range. @throws {RequestError} `forbidden` with `needs` and the first `key` outside. */
  checkRange(level: RightLevel, range: KeyRange): void {
    if (this.covers(level, range)) return;
    const { start = "" } = range;
    const first =
      this.#spans[level].find((span) =>
        span.start <= start && span.end !== undefined && start < span.end
      )?.end ?? start;
    throw forbidden(level, `the entire range, including ${keyShown(first)}`, keyDetails(first));
  }

  /** Checks all keys under a prefix. @throws {RequestError} `forbidden` with `prefix` and `needs`. */
  checkPrefix(level: RightLevel, prefix: string): void {
    if (this.isAll || this.covers(level, prefixRange(prefix))) return;
    const subject = prefix === "" ? "all keys" : `the prefix ${keyShown(prefix)}`;
    throw forbidden(level, subject, prefixDetails(prefix));
  }
}

/** Returns the error for a right that a token lacks. */
export function forbidden(needs: RightLevel, subject: string, details: object = {}): RequestError {
  const message = `Permission denied: the access token needs ${needs} permission on ${subject}`;
  return new RequestError("forbidden", message, { ...details, needs });
}

function spansOf(granted: readonly Right[], level: RightLevel): Span[] {
  const levels: readonly string[] = rightLevels.slice(rightLevels.indexOf(level));
  return joinedSpans(granted.filter(({ can }) => levels.includes(can)).map(({ prefix }) => prefix));
}

/** Subtracts gaps from spans. Each list is sorted and disjoint. */
function spansWithout(spans: Span[], gaps: readonly Span[]): Span[] {
  if (gaps.length === 0) return spans;
  return spans.flatMap((span) => {
    const parts: Span[] = [];
    let { start } = span;
    for (const gap of gaps) {
      if (span.end !== undefined && gap.start >= span.end) break;
      if (start < gap.start) parts.push({ start, end: gap.start });
      if (gap.end === undefined) return parts;
      if (start < gap.end) start = gap.end;
    }
    if (span.end === undefined || start < span.end) parts.push({ start, end: span.end });
    return parts;
  });
}

function joinedSpans(prefixes: readonly string[]): Span[] {
  const spans: Span[] = [];
  for (const start of prefixes.toSorted()) {
    const { end } = prefixRange(start);
    const last = spans.at(-1);
    if (last === undefined || (last.end !== undefined && last.end < start)) {
      spans.push({ start, end });
    } // It begins where the last one ends. One that begins before lies inside of it.
    else if (last.end === start) spans[spans.length - 1] = { start: last.start, end };
  }
  return spans;
}

/**
 * Computes which versions a set of segments can restore: exactly those to which `findRoute` finds a route.
 *
 * @module
 */
import { newestEndOf, type Segment, segmentEnd } from "./segment.ts";

/** The versions from `from` to `to`, both included. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** Returns the restorable versions as disjoint spans, oldest first. */
export function restorableSpansOf(segments: readonly Segment[]): readonly Span[] {
  // Version 0 is the empty state, to which base backups apply.
  let spans: Span[] = [{ from: 0, to: 0 }];
  // In this order, every segment comes after all those that could lead to it.
  for (const segment of segments.toSorted((left, right) => left.from - right.from)) {
    const to = segmentEnd(segment);
    const entry = spans.find((span) => span.to >= segment.from);
    // The earliest restorable version to which the segment can be applied.
    const start = Math.max(entry?.from ?? to, segment.from);
    if (start >= to) continue;
    // A log segment adds every version up to its end, and a backup only the last one.
    spans = withSpan(spans, { from: segment.job === undefined ? start : to, to });
  }
  return spans.filter((span) => span.to > 0);
}

/** Tells whether one of some spans contains a version. */
export function covers(spans: readonly Span[], version: number): boolean {
  return spans.some(({ from, to }) => from <= version && version <= to);
}

/**
 * Returns the intervals of a timeline's log that cannot be restored, each from the last restorable version before it.
 * The time before the first log segment is no gap, because expiry leaves single backups there.
 */
export function gapsOf(log: readonly Segment[], spans: readonly Span[]): readonly Span[] {
  if (log.length === 0) return [];
  const first = log.reduce((first, segment) => segment.from < first.from ? segment : first);
  return spans
    .map((span, index) => ({ from: span.to, to: spans.at(index + 1)?.from ?? newestEndOf(log) }))
    .filter(({ from, to }) => from < to && to >= first.to);
}

/** Returns the parts of `wanted` above a version that `spans` lack, each between the versions that bound it. */
export function uncoveredParts(
  wanted: readonly Span[],
  spans: readonly Span[],
  above: number,
): Span[] {
  const holes = [...spans, undefined].map((next, index) => ({
    from: index === 0 ? -Infinity : spans[index - 1].to,
    to: next?.from ?? Infinity,
  }));
  return wanted.flatMap((span) =>
    holes.map(({ from, to }) => ({
      from: Math.max(from, span.from, above),
      to: Math.min(to, span.to),
    })).filter(({ from, to }) => from < to || (from === to && !covers(spans, to)))
  );
}

/** Returns the union of disjoint spans and any others, as disjoint spans. */
export function unionOf(spans: readonly Span[], others: readonly Span[]): readonly Span[] {
  return others.reduce(withSpan, spans);
}

/** Adds a span, and merges it with those that it touches. */
function withSpan(spans: readonly Span[], added: Span): Span[] {
  const before = spans.filter(({ to }) => to < added.from);
  const after = spans.filter(({ from }) => from > added.to);
  const touching = [added, ...spans.slice(before.length, spans.length - after.length)];
  const from = Math.min(...touching.map((span) => span.from));
  return [...before, { from, to: Math.max(...touching.map((span) => span.to)) }, ...after];
}

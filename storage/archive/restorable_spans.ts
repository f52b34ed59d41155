/**
 * The reach of an archive: all moments that can be restored.
 *
 * @module
 */
import type { Segment } from "./segment.ts";

/** The versions from `from` to `to`, both included. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/**
 * Returns the gaps in the log: no version between the two of a span can be restored. Before the first piece, which
 * `expire` may have left, there are single backups.
 */
export function gapsOf(segments: readonly Segment[]): readonly Span[] {
  const log = segments.filter(({ job }) => job === undefined);
  const restorableSpans = restorableSpansOf(segments);
  if (log.length === 0 || restorableSpans.length === 0) return [];
  const first = log.reduce((first, segment) => segment.from < first.from ? segment : first);
  const logEnd = log.reduce((end, { to }) => Math.max(end, to), 0);
  const starts = [...restorableSpans.slice(1).map(({ from }) => from), logEnd];
  return restorableSpans.map(({ to }, index) => ({ from: to, to: starts[index] }))
    .filter(({ from, to }) => from < to && to >= first.to);
}

/**
 * Returns all versions to which a route leads (`findRoute` of `segment.ts`), as spans that do not touch, oldest
 * first.
 *
 * Taken in the order of their beginnings, each piece is looked at when all that could lead to it are there:
 * what can be used from a version can be used from every later one.
 */
export function restorableSpansOf(segments: readonly Segment[]): readonly Span[] {
  // The empty state, from which full backups lead on.
  let spans: Span[] = [{ from: 0, to: 0 }];
  for (const { from, to, job } of [...segments].sort((left, right) => left.from - right.from)) {
    // The first version from which the piece leads on.
    const before = spans.find((span) => span.to >= from);
    const start = Math.max(before?.from ?? to, from);
    if (start >= to) continue;
    const added = { from: job === undefined ? start : to, to };
    const isApart = (span: Span) => span.to < added.from || span.from > added.to;
    const joined = [added, ...spans.filter((span) => !isApart(span))];
    spans = [...spans.filter(isApart), {
      from: Math.min(...joined.map((span) => span.from)),
      to: Math.max(...joined.map((span) => span.to)),
    }].sort((left, right) => left.from - right.from);
  }
  return spans.filter((span) => span.to > 0);
}

/**
 * The reach of an archive: all moments that can be restored.
 *
 * @module
 */
import type { Piece } from "./piece.ts";

/** The versions from `from` to `to`, both included. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/**
 * Returns the gaps in the log: no version between the two of a span can be restored. Before the first piece, which
 * `expire` may have left, there are single backups.
 */
export function gapsOf(pieces: readonly Piece[]): readonly Span[] {
  const log = pieces.filter(({ job }) => job === undefined);
  const reach = reachOf(pieces);
  if (log.length === 0 || reach.length === 0) return [];
  const first = log.reduce((first, piece) => piece.from < first.from ? piece : first);
  const logEnd = log.reduce((end, { to }) => Math.max(end, to), 0);
  const starts = [...reach.slice(1).map(({ from }) => from), logEnd];
  return reach.map(({ to }, index) => ({ from: to, to: starts[index] }))
    .filter(({ from, to }) => from < to && to >= first.to);
}

/**
 * Returns all versions to which a route leads (`findRoute` of `piece.ts`), as spans that do not touch, oldest
 * first.
 *
 * Taken in the order of their beginnings, each piece is looked at when all that could lead to it are there:
 * what can be used from a version can be used from every later one.
 */
export function reachOf(pieces: readonly Piece[]): readonly Span[] {
  // The empty state, from which full backups lead on.
  let spans: Span[] = [{ from: 0, to: 0 }];
  for (const { from, to, job } of [...pieces].sort((left, right) => left.from - right.from)) {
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

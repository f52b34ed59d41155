/**
 * Pending logs: after a full restart, the archiver writes to a private log until it knows that no clone uses the
 * timeline. Readers combine the timeline up to the log's base with that one log.
 *
 * @module
 */
import { findRoute, type Segment } from "../../../storage/archive/segment.ts";
import type { Write } from "./cluster.ts";
import { has } from "./mistakes.ts";
import { type Content, folderOf, listPieces, readPiece, restore, unite } from "./repository.ts";
import type { Store } from "./store.ts";

/** The private log of one archiver. */
export interface PendingLog {
  readonly past: number;
  /** The timeline and the cluster agree up to this version. */
  readonly base: number;
  /** The commits of the cluster that wrote it. */
  readonly truth: readonly Write[];
  readonly pieces: Map<Segment, readonly Write[]>;
}

/**
 * Recovers a version through a pending log. Returns undefined if there is no route.
 *
 * @param options.from The position of a standby that has followed the timeline; 0 for a restore.
 */
export function recover(
  store: Store<Content>,
  log: PendingLog,
  { from, to }: { readonly from: number; readonly to: number },
): Map<number, Write> | undefined {
  if (from > log.base && !has("pending_joined_late")) return undefined;
  const listed = listPieces(store, folderOf(log.past), { isFresh: true });
  const state = restore(store, listed, from);
  if (typeof state === "number") return undefined;
  const shared = listed.filter((piece) =>
    (piece.to <= log.base || has("pending_uncut")) && readPiece(store, piece) !== undefined
  );
  const { steps, reached } = findRoute([...shared, ...log.pieces.keys()], { from, to });
  if (reached !== to) return undefined;
  const contents = steps.map((step) => log.pieces.get(step) ?? readPiece(store, step) ?? []);
  return new Map([...state, ...unite(contents, { from, to })]);
}

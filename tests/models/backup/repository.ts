/**
 * Reads pieces of the archive, and unites them to a state. Names and routes are those of `storage/archive/segment.ts`.
 *
 * @module
 */
import {
  findRoute,
  parseSegmentName,
  type Segment,
  segmentName,
} from "../../../storage/archive/segment.ts";
import { invariant } from "../../../storage/env/mod.ts";
import type { Write } from "./cluster.ts";
import { has } from "./mistakes.ts";
import type { Store } from "./store.ts";

/** An object of the archive: writes, or the names of a backup's tables. */
export type Content = readonly Write[] | readonly string[];

const manifest = "manifest.json";

/** Returns the folder of a past. */
export function folderOf(past: number): string {
  return `${past}/`;
}

/** Returns the name of an object of a backup. */
export function partName(piece: Segment, part = manifest): string {
  return segmentName(has("names_shared") ? { ...piece, job: "0" } : piece) + part;
}

const parsedNames = new Map<string, NonNullable<ReturnType<typeof parseSegmentName>>>();

/** Reads the name of an object of a piece. Histories have the same few names again and again. */
export function parseName(name: string): NonNullable<ReturnType<typeof parseSegmentName>> {
  const known = parsedNames.get(name) ?? parseSegmentName(name);
  invariant(known !== undefined, () => `${name} is the name of a piece`);
  parsedNames.set(name, known);
  return known;
}

/** Lists the pieces that are complete, as far as the listing shows them. @param options.mark Makes a backup count. */
export function listPieces(
  store: Store<Content>,
  folder: string,
  { isFresh, mark = manifest }: { readonly isFresh?: boolean; readonly mark?: string } = {},
): Segment[] {
  const pieces: Segment[] = [];
  for (const place of [`${folder}log/`, `${folder}backup/`]) {
    for (const name of store.list(place, { isFresh })) {
      const { segment: piece, part = mark } = parseName(name);
      if (part === mark) pieces.push(piece);
    }
  }
  return pieces;
}

/** Returns the writes of a piece; undefined where something of it is missing. */
export function readPiece(store: Store<Content>, piece: Segment): readonly Write[] | undefined {
  if (piece.job === undefined) return store.get(segmentName(piece)) as readonly Write[] | undefined;
  const tables = store.get(partName(piece)) as readonly string[] | undefined;
  if (tables === undefined) return undefined;
  const writes: Write[] = [];
  // The tables of a full backup are those of the trees, which went on meanwhile.
  const end = has("full_uncut") ? Infinity : piece.to;
  for (const table of tables) {
    const content = store.get(table) as readonly Write[] | undefined;
    if (content === undefined) return undefined;
    writes.push(...content.filter(({ version }) => version <= end));
  }
  return writes;
}

/** Unites pieces in the order of a route: the newest write in (from, to] of each key. */
export function unite(
  contents: readonly (readonly Write[])[],
  { from, to }: { readonly from: number; readonly to: number },
): Map<number, Write> {
  const newest = new Map<number, Write>();
  for (const write of contents.flat()) {
    const { key, version } = write;
    if (version <= from || version > to || (has("cut_below") && version === to)) continue;
    const before = newest.get(key);
    if (before !== undefined && before.version > version !== has("older_wins")) continue;
    newest.set(key, write);
  }
  return newest;
}

/** Returns the newest write of each key as of a version, deletes too, or how far one can get. */
export function restore(
  store: Store<Content>,
  listed: readonly Segment[],
  to: number,
): Map<number, Write> | number {
  let pieces = listed;
  for (;;) {
    const { steps, reached } = findRoute(pieces, { from: 0, to });
    if (reached !== to) return reached;
    const contents: (readonly Write[])[] = [];
    const missing = steps.filter((step) => {
      const writes = readPiece(store, step);
      if (writes !== undefined) contents.push(writes);
      return writes === undefined;
    });
    if (missing.length === 0) return unite(contents, { from: 0, to });
    // There may be another way.
    pieces = pieces.filter((piece) => !missing.includes(piece));
  }
}

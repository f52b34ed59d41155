/**
 * Lists of keys as folders: the keys directly below a prefix, and the folders there.
 *
 * It reads a few keys at a time, and leaps over the rest of a folder. So an answer costs by what it shows, however
 * many keys the folders have.
 *
 * @module
 */
import { Slices } from "../../../../storage/env/mod.ts";
import {
  type Database,
  type Freshness,
  type KeyRange,
  prefixRange,
  type StoredEntry,
} from "../../../node/mod.ts";
import { folderEnds } from "../../../formats/key_folders.js";
import { tupleOf } from "../../../formats/tuples.js";
import type { AppContext } from "../../../requests/context/context.ts";

/** The part of a range that folders hide. */
export interface FolderRequest {
  readonly range: KeyRange;
  /** Folders begin behind it. */
  readonly prefix: string;
  /** Ends the name of a folder. */
  readonly delimiter: string;
  /** Groups Deno KV keys by their next part, regardless of delimiters in it. */
  readonly groupsTuples?: boolean;
  /** Ends folders at slashes and colons, as `folderEnds` does. */
  readonly splitsAtColons?: boolean;
  /** Most folders and keys together. */
  readonly limit: number;
  readonly at?: number;
  readonly freshness?: Freshness;
  readonly deadlineMs: number;
  /** Called between two scans. An error that it throws ends the read. */
  onStep?(sizeBytes: number): void;
}

/** Folders and keys, both in order. */
export interface Folders {
  readonly folders: readonly string[];
  readonly entries: readonly StoredEntry[];
  /** The start of the rest; undefined if there is none. */
  readonly next: string | undefined;
  /** The highest version that was seen. */
  readonly version: number;
}

interface Folder {
  readonly name: string;
  /** The exclusive end of its keys. */
  readonly end: string | undefined;
}

const scanCountMax = 32;

/** Reads the folders and keys of a range. Without `at` they may be of several versions. @throws {ShardError} */
export async function readFolders(
  { clock, database }: Pick<AppContext, "clock"> & { readonly database: Pick<Database, "scan"> },
  { range, prefix, delimiter, groupsTuples, splitsAtColons, limit, ...options }: FolderRequest,
): Promise<Folders> {
  const folders: string[] = [];
  const entries: StoredEntry[] = [];
  let { start } = range;
  let version = 0;
  const slices = new Slices(clock);
  for (;;) {
    const scan = { ...options, limit: scanCountMax, keysOnly: true };
    const page = await database.scan({ start, end: range.end }, scan);
    version = Math.max(version, page.version);
    let folder: Folder | undefined;
    for (const entry of page.entries) {
      const { key } = entry;
      if (folder !== undefined && (folder.end === undefined || key < folder.end)) continue;
      if (folders.length + entries.length === limit) {
        return { folders, entries, next: key, version };
      }
      folder = folderOf(key, { prefix, delimiter, groupsTuples, splitsAtColons });
      if (folder === undefined) entries.push(entry);
      else folders.push(folder.name);
    }
    const last = page.entries.at(-1);
    start = folder === undefined ? last && `${last.key}\0` : folder.end;
    const isOver = start === undefined || (range.end !== undefined && start >= range.end);
    if (!page.hasMore || isOver) return { folders, entries, next: undefined, version };
    await slices.next();
    options.onStep?.(0);
  }
}

/** Returns the folder directly below the prefix that contains a key, if there is one. */
function folderOf(
  key: string,
  { prefix, delimiter, groupsTuples, splitsAtColons }: Pick<
    FolderRequest,
    "prefix" | "delimiter" | "groupsTuples" | "splitsAtColons"
  >,
): Folder | undefined {
  const tuple = groupsTuples ? tupleOf(key) : undefined;
  const text = tuple?.database ?? key;
  const end = splitsAtColons
    ? folderEnds(text).find((end) => end > prefix.length)
    : endOf(text, delimiter, prefix.length);
  if (end !== undefined) {
    const name = key.slice(0, end);
    return { name, end: prefixRange(name).end };
  }
  const part = tuple?.parts.find(({ end }) => end > prefix.length && end < key.length);
  if (part === undefined) return undefined;
  const name = key.slice(0, part.end);
  // No part starts with byte 255. After a string, it means that the string continues.
  return { name, end: `${name}\xff` };
}

/** Returns the offset after the first occurrence of a delimiter from `start` on. */
function endOf(text: string, delimiter: string, start: number): number | undefined {
  const place = text.indexOf(delimiter, start);
  return place < 0 ? undefined : place + delimiter.length;
}

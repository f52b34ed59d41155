/**
 * Reads every byte of every live file and reports problems as data: of a running engine, or of a folder
 * that is not open. Works in slices, so that a running engine goes on serving.
 *
 * @module
 */
import type { Clock, Disk } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { readManifest } from "./manifest.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { tableFileName } from "../sstable/table_footer.ts";
import type { LeveledTable } from "./version_edit.ts";
import { type ReadTask, runInSlices } from "../reads/read_task.ts";

/** A damaged or missing file. */
export interface CheckProblem {
  /** The file's name inside the folder. */
  readonly file: string;
  readonly message: string;
}

/** Result of a check. */
export interface CheckReport {
  /** Live tables, and the entries that the manifest counts in them. */
  readonly tableCount: number;
  readonly entryCount: number;
  /** Bytes that were read and found right. */
  readonly checkedBytes: number;
  /** Empty if all is well. */
  readonly problems: readonly CheckProblem[];
}

/** Progress of a check, in bytes of all live tables. */
export interface CheckProgress {
  /** Bytes that were read and found right. */
  readonly checkedBytes: number;
  readonly totalBytes: number;
}

/** Options of a check. */
export interface CheckRequest {
  readonly disk: Disk;
  readonly directory: string;
  readonly clock: Clock;
  /** Called now and then. */
  onProgress?(progress: CheckProgress): void;
}

/**
 * Checks the manifest and the tables in the folder of a tree. Writes nothing.
 *
 * @param held All live tables of an open tree, held by the caller; if not given, those of the manifest.
 */
export async function checkTree(
  { disk, directory, clock, onProgress }: CheckRequest,
  held?: readonly LeveledTable[],
): Promise<CheckReport> {
  const problems: CheckProblem[] = [];
  const note = (file: string, error: unknown) => {
    if (!(error instanceof StorageError)) throw error;
    problems.push({ file, message: error.message });
  };
  let listed: readonly LeveledTable[] = [];
  try {
    const found = readManifest({ disk, directory });
    if (found === undefined) problems.push({ file: "CURRENT", message: "There is no such file" });
    else listed = found.fold.tables();
  } catch (error) {
    note("CURRENT", error);
  }
  const tables = held ?? listed;
  for (const { number, message } of findOverlaps(tables)) {
    problems.push({ file: tableFileName(number), message });
  }
  const totalBytes = tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  let checkedBytes = 0;
  const onPause = () => onProgress?.({ checkedBytes, totalBytes });
  // The check must see the disk, and leave the blocks that others need in their cache.
  const cache = new BlockCache(0);
  for (const { meta } of tables) {
    const file = tableFileName(meta.number);
    try {
      const reader = await SstableReader.openAsync({
        disk,
        path: `${directory}/${file}`,
        meta,
        cache,
      });
      const steps = (task: ReadTask) =>
        reader.verify(task).map((sizeBytes) => checkedBytes += sizeBytes);
      await runInSlices(steps, { clock, onPause }).finally(() => reader.close());
    } catch (error) {
      note(file, error);
    }
  }
  const entryCount = tables.reduce((total, { meta }) => total + meta.entryCount, 0);
  return { tableCount: tables.length, entryCount, checkedBytes, problems };
}

/** Finds neighbouring tables of a deeper level that share keys, although none may. */
export function findOverlaps(
  tables: readonly LeveledTable[],
): { readonly number: number; readonly message: string }[] {
  const sorted = tables.filter(({ level }) => level > 0).sort((left, right) =>
    left.level - right.level || (left.meta.smallestKey < right.meta.smallestKey ? -1 : 1)
  );
  return sorted.slice(1).flatMap(({ level, meta }, slot) => {
    const before = sorted[slot];
    if (before.level !== level || before.meta.largestKey < meta.smallestKey) return [];
    const { number } = meta;
    const message = `Tables ${before.meta.number} and ${number} of level ${level} share keys`;
    return [{ number, message }];
  });
}

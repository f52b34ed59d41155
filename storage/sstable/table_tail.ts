/**
 * Reads the filter, index, properties and footer of a table asynchronously, so that opening it does not block.
 *
 * @module
 */
import { DiskError, type DiskFile } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { decodeFooter, footerSizeBytes, type TableMeta } from "./table_footer.ts";

/** The calls with which a table is opened. */
export type TableSource = Pick<DiskFile, "path" | "readSync" | "sizeBytes">;

/** One read of this size suffices for a small table. */
const firstReadSizeBytes = 16_384;

/**
 * Returns a view of a table that serves everything after the data blocks from memory. After any failure it returns
 * the file itself, whose synchronous reads then report the problem.
 */
export async function withTailLoaded(
  file: DiskFile,
  { seed, sizeBytes }: TableMeta,
): Promise<TableSource> {
  const { path } = file;
  if (sizeBytes < footerSizeBytes) return file;
  try {
    let tail = new Uint8Array(Math.min(sizeBytes, firstReadSizeBytes));
    let start = sizeBytes - tail.length;
    if (await file.read(tail, start) < tail.length) return file;
    const place = { tableNumber: seed, offset: sizeBytes - footerSizeBytes, path };
    const { filter } = decodeFooter(tail.subarray(-footerSizeBytes), place);
    if (filter.offset < start) {
      start = filter.offset;
      tail = new Uint8Array(sizeBytes - start);
      if (await file.read(tail, start) < tail.length) return file;
    }
    return withTail(file, tail, start);
  } catch (error) {
    if (error instanceof DiskError || error instanceof StorageError) return file;
    throw error;
  }
}

/** Returns a view of a file whose bytes from `start` on are in memory. */
export function withTail(file: DiskFile, tail: Uint8Array, start: number): TableSource {
  return {
    path: file.path,
    sizeBytes: () => file.sizeBytes(),
    readSync(target, position) {
      if (position < start) return file.readSync(target, position);
      const found = tail.subarray(position - start, position - start + target.length);
      target.set(found);
      return found.length;
    },
  };
}

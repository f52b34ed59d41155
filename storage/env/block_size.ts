/**
 * Interprets the block counts that `statfs` returns.
 *
 * @module
 */

const fuseType = 0x65735546;
/** 25 TiB in blocks of 1 MiB, or 100 GiB in blocks of 4 KiB. */
const suspectBlockCount = 25 * 2 ** 20;

/**
 * Returns the size of a counted block. That is `frsize`, which Deno omits; `bsize` nearly always equals it. But a macOS
 * directory shared through virtiofs reports a `bsize` of 1 MiB and counts blocks of 4 KiB. Another FUSE file system that
 * matches is understated, which is the safer error, and still appears to hold 100 GiB.
 */
export function countedBlockBytes({ type, bsize, blocks, frsize }: {
  readonly type: number;
  readonly bsize: number;
  readonly blocks: number;
  readonly frsize?: number;
}): number {
  return frsize ||
    (type === fuseType && bsize === 2 ** 20 && blocks >= suspectBlockCount ? 4_096 : bsize);
}

/** Returns the blocks that are used or available, which leaves out those that the file system reserves. */
export function usableBlockCount(
  { blocks, bfree, bavail }: Readonly<Record<"blocks" | "bfree" | "bavail", number>>,
): number {
  return blocks - bfree + bavail;
}

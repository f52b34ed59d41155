/**
 * The outline of a block that ends with a large value: the same entries, with only the first bytes of that value.
 *
 * A cursor finds its position and tests visibility in cached outlines, and reads only the values that it returns.
 *
 * @module
 */
import type { FoundEntry } from "../model/cursor.ts";
import { BlockBuilder } from "./block_builder.ts";
import { Block, BlockCursor } from "./block_reader.ts";

/** A value in a buffer. */
export type ValueSpan = Pick<FoundEntry, "source" | "valueStart" | "valueEnd">;

/** Includes the expiry time. Few values have this size, so it saves most others a lookup in `origins`. */
const keptBytes = 13;

/** The block that an outline stands for. */
interface Origin {
  /** The end of the shortened value in the outline. */
  readonly shortEnd: number;
  readonly valueStart: number;
  readonly valueEnd: number;
  load(): Block;
}

/** By the bytes of an outline. */
const origins = new WeakMap<Uint8Array, Origin>();

/**
 * Returns the outline of a block; undefined if its last value is less than half of it.
 *
 * @param load Reads the block again. @throws {StorageError} `corruption`
 */
export function outlineOf(block: Block, load: () => Block): Block | undefined {
  const cursor = new BlockCursor();
  cursor.setBlock(block);
  cursor.seekToLast();
  const { valueStart, valueEnd } = cursor;
  if (2 * (valueEnd - valueStart) < block.bytes.length) return undefined;
  const builder = new BlockBuilder({ restartInterval: 16, capacityBytes: valueStart + 64 });
  for (cursor.seekToFirst(); cursor.isValid; cursor.next()) {
    const end = cursor.valueEnd === valueEnd ? valueStart + keptBytes : cursor.valueEnd;
    builder.add(cursor.key, cursor.version, cursor.kind, cursor.source, cursor.valueStart, end);
  }
  const outline = new Block(builder.finish().slice(), block.place);
  origins.set(outline.bytes, { shortEnd: outline.entriesEnd, valueStart, valueEnd, load });
  return outline;
}

/** Returns true for the bytes of an outline. */
export function isOutline(source: Uint8Array): boolean {
  return origins.has(source);
}

/** Returns true for the shortened value of an outline. */
export function isShortened({ source, valueStart, valueEnd }: ValueSpan): boolean {
  return valueEnd - valueStart === keptBytes && origins.get(source)?.shortEnd === valueEnd;
}

/** Reads the whole of a shortened value. May miss in cache-only mode. @throws {StorageError} `corruption`, `io`. */
export function wholeValueOf({ source }: ValueSpan): ValueSpan {
  const { load, valueStart, valueEnd } = origins.get(source) as Origin;
  return { source: load().bytes, valueStart, valueEnd };
}

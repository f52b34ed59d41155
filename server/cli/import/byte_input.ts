/**
 * Streams the bytes of a file or stdin, decompressing gzip.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { pipeline, Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { type CliIo, givenPath } from "../cli_io.ts";
import { InputError } from "./input_error.ts";
import type { PipeCopies } from "./pipe_copies.ts";

export interface ByteInput {
  /** The first bytes of `chunks`. */
  readonly head: Buffer;
  readonly chunks: AsyncGenerator<Uint8Array>;
  /** Set for a regular, uncompressed file. */
  readonly path?: string;
  /** Set for a regular file, which can be opened again. */
  readonly filePath?: string;
  /** The size before decompression, or 0 if unknown. */
  readonly sizeBytes: number;
  readBytes(): number;
  close(): Promise<void>;
}

const headSizeBytesMin = 20;
/** Small, so that few of the records of a chunk outlive a garbage collection. */
const chunkSizeBytes = 16_384;

export async function openBytes(
  name: string,
  { io, signal, pipes }: {
    readonly io: CliIo;
    readonly signal: AbortSignal;
    readonly pipes?: PipeCopies;
  },
): Promise<ByteInput> {
  const path = name === "-" ? undefined : givenPath(io, name);
  const info = path === undefined ? undefined : await Deno.stat(path);
  if (info?.isDirectory) {
    throw new InputError("import_failed", `${name} is a directory, not a file`);
  }
  const isFile = await isRegularFile(name, io);
  const open = async (): Promise<ReadableStream<Uint8Array>> =>
    path === undefined ? io.stdin : (await Deno.open(path)).readable;
  const reader = (await (isFile || pipes === undefined ? open() : pipes.open(name, open)))
    .getReader();
  // Cancelling fails only if reading has failed, which is reported there.
  const close = () => {
    signal.removeEventListener("abort", close);
    return reader.cancel().catch(() => {});
  };
  signal.addEventListener("abort", close);
  let readBytes = 0;
  async function* read(): AsyncGenerator<Uint8Array> {
    for (;;) {
      const { value, done } = await reader.read();
      // A cancelled read must not look like the end, or half a record would be imported.
      signal.throwIfAborted();
      if (done) return;
      readBytes += value.length;
      for (let start = 0; start < value.length; start += chunkSizeBytes) {
        yield value.subarray(start, start + chunkSizeBytes);
      }
    }
  }
  const hasHead = (seen: readonly Uint8Array[]) => Buffer.concat(seen).length >= headSizeBytesMin;
  try {
    let [seen, chunks] = await peek(read(), hasHead);
    const isGzip = Buffer.concat(seen).toString("hex", 0, 2) === "1f8b";
    if (isGzip) [seen, chunks] = await peek(gunzip(chunks), hasHead);
    return {
      head: Buffer.concat(seen),
      chunks,
      path: info?.isFile && !isGzip ? path : undefined,
      filePath: isFile ? path : undefined,
      sizeBytes: info?.size ?? 0,
      readBytes: () => readBytes,
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Returns whether an input can be opened and read more than once. */
export async function isRegularFile(name: string, io: CliIo): Promise<boolean> {
  const path = name === "-" ? undefined : givenPath(io, name);
  // Opening /dev/stdin can share the position of the first reader.
  return path !== undefined && !/^\/dev\/(stdin|fd\/)/.test(path) && (await Deno.stat(path)).isFile;
}

/** Reads ahead until `isEnough` or the end. Returns the items seen, and a generator of all items. */
export async function peek<Item>(
  items: AsyncGenerator<Item>,
  isEnough: (seen: readonly Item[]) => boolean,
): Promise<[Item[], AsyncGenerator<Item>]> {
  const seen: Item[] = [];
  do {
    const { value, done } = await items.next();
    if (done) break;
    seen.push(value);
  } while (!isEnough(seen));
  async function* all(): AsyncGenerator<Item> {
    yield* seen;
    yield* items;
  }
  return [seen, all()];
}

/** Unlike `DecompressionStream`, zlib reads concatenated members and bounds the size of its output. */
async function* gunzip(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    // Errors reach the iterator, so the callback has nothing to do.
    yield* pipeline(
      Readable.from(chunks),
      createGunzip({ chunkSize: 4 * chunkSizeBytes }),
      () => {},
    );
  } catch (cause) {
    const message = `The gzip data is truncated or corrupt: ${(cause as Error).message}`;
    throw new InputError("import_failed", message, { cause });
  }
}

/**
 * The entry point of a reader thread. It serves a `ReadQueue` with blocking reads until the queue is closed.
 *
 * The runtime does not share descriptors between threads, so this one opens its own. It closes those that go unused
 * for a second or two, which also releases the space of deleted files.
 *
 * @module
 */
import { type QueuedRead, ReadQueue } from "./read_queue.ts";

/** The only message to the thread. It replies once it is running. */
export interface ReaderSetup {
  readonly memory: SharedArrayBuffer;
  readonly descriptorCountMax: number;
}

interface WorkerScope {
  onmessage: ((event: MessageEvent<ReaderSetup>) => void) | null;
  postMessage(message: "ready"): void;
  close(): void;
}

const sweepMs = 1_000;

const scope = globalThis as unknown as WorkerScope;
const decoder = new TextDecoder();
const files = new Map<number, { readonly handle: Deno.FsFile; usedAtMs: number }>();

scope.onmessage = ({ data: { memory, descriptorCountMax } }) => {
  const queue = new ReadQueue(memory);
  scope.postMessage("ready");
  for (let sweptAtMs = 0; !queue.isClosed;) {
    const read = queue.take(sweepMs);
    const nowMs = performance.now();
    if (read !== undefined) {
      queue.complete(read.slot, serve(read, nowMs), performance.now() - nowMs);
      if (files.size >= descriptorCountMax) closeFile(read.id);
    }
    if (nowMs - sweptAtMs < sweepMs) continue;
    for (const [id, { usedAtMs }] of files) if (usedAtMs <= sweptAtMs) closeFile(id);
    sweptAtMs = nowMs;
  }
  for (const id of files.keys()) closeFile(id);
  scope.close();
};

function serve({ id, path, target, position }: QueuedRead, nowMs: number): number {
  try {
    const file = files.getOrInsertComputed(
      id,
      () => ({ handle: Deno.openSync(decoder.decode(path.slice())), usedAtMs: nowMs }),
    );
    file.usedAtMs = nowMs;
    file.handle.seekSync(position, Deno.SeekMode.Start);
    return file.handle.readSync(target) ?? 0;
  } catch {
    // The data thread repeats an incomplete read, and reports the error.
    return 0;
  }
}

function closeFile(id: number): void {
  files.get(id)?.handle.close();
  files.delete(id);
}

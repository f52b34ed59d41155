import { deepEqual, equal, ok } from "node:assert/strict";
import { openSync } from "node:fs";
import { setTimeout as nextPoll } from "node:timers/promises";
import { FilePool, type PooledFile } from "../../../storage/env/file_pool_deno.ts";
import { slotSizeBytes } from "../../../storage/env/read_queue.ts";
import { type ReaderOptions, ReaderThreads } from "../../../storage/env/reader_threads_deno.ts";

const contents = Array.from({ length: 6 }, () => crypto.getRandomValues(new Uint8Array(40_000)));

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  for (let count = 0; !await holds(); await nextPoll(2)) ok(count++ < 30_000, String(holds));
}

/** Each thread has descriptors for half of the files. */
function fixture(options: Partial<ReaderOptions> = {}) {
  const root = Deno.makeTempDirSync();
  contents.forEach((bytes, id) => Deno.writeFileSync(`${root}/${id}`, bytes));
  const readers = new ReaderThreads({
    threadCountMax: 2,
    descriptorCount: 12,
    demandCount: 1,
    ...options,
  });
  const read = (id = 0, target = new Uint8Array(8), position = 0) =>
    readers.read({ id, path: new TextEncoder().encode(`${root}/${id}`) }, target, position);
  return {
    ...{ root, readers, read },
    started: () => until(async () => await read() === true),
    [Symbol.dispose]() {
      readers.stop();
      Deno.removeSync(root, { recursive: true });
    },
  };
}

Deno.test("ReaderThreads return the right bytes of concurrent reads, and report incomplete ones", async () => {
  using test = fixture();
  await test.started();
  let servedCount = 0;
  await until(async () => {
    await Promise.all(Array.from({ length: 200 }, async (_, at) => {
      const [id, position] = [at % contents.length, (servedCount + at * 131) % 7_000];
      const target = new Uint8Array(slotSizeBytes >> at % 12);
      if (await test.read(id, target, position) === undefined) return;
      deepEqual(target, contents[id].slice(position, position + target.length));
      servedCount++;
    }));
    return servedCount > 2_000;
  });
  ok(test.readers.descriptorCount <= 24);
  equal(await test.read(0, new Uint8Array(8), 39_996), false);
  equal(await test.read(contents.length), false);
  equal(test.read(0, new Uint8Array(slotSizeBytes + 1)), undefined);
});

Deno.test("ReaderThreads exit when idle, start again, and abandon reads when stopped", async () => {
  using test = fixture({ idleMs: 50 });
  await test.started();
  await until(() => test.readers.descriptorCount === 0);
  await test.started();
  const reading = test.read();
  test.readers.stop();
  equal(await reading, false);
});

Deno.test("ReaderThreads do not count a thread's start as idle time", async () => {
  using test = fixture({ idleMs: 1, entry: new URL("data:text/javascript,close()") });
  await until(() => test.read() === undefined && test.readers.descriptorCount > 0);
  await nextPoll(5);
  ok(test.readers.descriptorCount > 0);
});

Deno.test("ReaderThreads abandon the reads of a thread that dies, and start no other", async () => {
  const source = `onmessage = ({ data }) => {
    postMessage("ready");
    Atomics.wait(new Int32Array(data.memory), 0, 0);
    throw new Error("reader failure injected by a test");
  };`;
  using test = fixture({ entry: new URL(`data:text/javascript,${encodeURIComponent(source)}`) });
  await until(async () => await test.read() === false);
  equal(test.read(), undefined);
  equal(test.readers.descriptorCount, 0);
});

Deno.test("FilePool discards what a reader thread finds under a file's former name", async () => {
  using test = fixture();
  const { root } = test;
  const pool = new FilePool();
  pool.shareWith(4, 4_096, { demandCount: 1 });
  using stack = new DisposableStack();
  const [first, renamed, replaced] = [0, 1, 2].map((id) => {
    const file: PooledFile = {
      path: `${root}/${id}`,
      descriptor: undefined,
      isUsed: false,
      reopen: (path) => openSync(path, "r"),
    };
    pool.add(file, { isImmutable: true });
    return stack.adopt(file, () => pool.close(file));
  });
  await until(async () => {
    // Without a thread, the read leaves an idle handle.
    const other = { ...first };
    pool.add(other, { isImmutable: true });
    const { descriptorCount } = pool;
    await pool.read(other, new Uint8Array(8), 0);
    const isServed = pool.descriptorCount === descriptorCount;
    pool.close(other);
    return isServed;
  });
  const target = new Uint8Array(16);
  // The thread always accepts the first read, and the second unless the disk seems slow.
  const reads = [pool.read(replaced, new Uint8Array(16), 0), pool.read(renamed, target, 0)];
  pool.detach(`${root}/2`);
  Deno.renameSync(`${root}/1`, `${root}/2`);
  pool.renamed(`${root}/1`, `${root}/2`);
  Deno.renameSync(`${root}/3`, `${root}/1`);
  deepEqual(await Promise.all(reads), [undefined, 16]);
  deepEqual(target, contents[1].slice(0, 16));
});

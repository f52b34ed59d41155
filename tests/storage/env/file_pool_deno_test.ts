import { deepEqual, equal, ok } from "node:assert/strict";
import { DenoDisk, filePool } from "../../../storage/env/mod.ts";
import { FilePool, type PooledFile } from "../../../storage/env/file_pool_deno.ts";

Deno.test("Immutable files share few descriptors, and survive renames and removals", async () => {
  using stack = new DisposableStack();
  const root = stack.adopt(
    Deno.makeTempDirSync(),
    (path) => Deno.removeSync(path, { recursive: true }),
  );
  filePool.shareWith(1, 352);
  const disk = new DenoDisk();
  disk.createDirectory(`${root}/a`);
  const files = Array.from({ length: 400 }, (_, number) => {
    const path = `${root}/a/${number}`;
    Deno.writeTextFileSync(path, String(number));
    return stack.adopt(disk.open(path, "read", { isImmutable: true }), (file) => file.close());
  });
  disk.rename(`${root}/a`, `${root}/b`);
  disk.remove(`${root}/b/1`);
  Deno.writeTextFileSync(`${root}/b/1`, "other");
  disk.rename(`${root}/b/2`, `${root}/b/3`);
  await Promise.all(files.map(async (file, number) => {
    for (const method of ["readSync", "read"] as const) {
      const bytes = new Uint8Array(8);
      const count = await file[method](bytes, 0);
      equal(new TextDecoder().decode(bytes.subarray(0, count)), String(number));
      ok(filePool.descriptorCount <= 352, `${filePool.descriptorCount}`);
    }
  }));
});

Deno.test("FilePool bounds its idle handles, and gives them to the file that is read now", async () => {
  using stack = new DisposableStack();
  const root = stack.adopt(
    Deno.makeTempDirSync(),
    (path) => Deno.removeSync(path, { recursive: true }),
  );
  const pool = new FilePool();
  const idleCountMax = 8;
  pool.shareWith(1, 16 * idleCountMax);
  const [first, second] = [1, 2].map((byte): PooledFile => {
    Deno.writeFileSync(`${root}/${byte}`, Uint8Array.of(byte));
    const file = { path: `${root}/${byte}`, descriptor: undefined, isUsed: false, reopen: () => 0 };
    pool.add(file, { isImmutable: false });
    return stack.adopt(file, () => pool.close(file));
  });
  const read = (file: PooledFile, count: number) =>
    Promise.all(Array.from({ length: count }, async () => {
      const bytes = new Uint8Array(1);
      return await pool.read(file, bytes, 0) && bytes[0];
    }));

  deepEqual(await read(first, 20), Array(20).fill(1));
  equal(pool.descriptorCount, idleCountMax);
  deepEqual(await read(second, 5), Array(5).fill(2));
  equal(pool.descriptorCount, idleCountMax);

  // Only idle handles can still read the files.
  for (const name of ["1", "2"]) Deno.removeSync(`${root}/${name}`);
  deepEqual(await read(first, 4), [1, 1, 1, undefined]);
  deepEqual(await read(second, 6), [2, 2, 2, 2, 2, undefined]);
  pool.close(second);
  equal(pool.descriptorCount, 3);
  pool.close(first);
  equal(pool.descriptorCount, 0);
});

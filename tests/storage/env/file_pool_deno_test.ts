import { equal, ok } from "node:assert/strict";
import { DenoDisk, filePool } from "../../../storage/env/mod.ts";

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

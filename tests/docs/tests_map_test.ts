import { deepEqual } from "node:assert/strict";

Deno.test("the map of the tests names every folder, and no other", () => {
  const root = new URL("../", import.meta.url);
  const cells = Deno.readTextFileSync(new URL("README.md", root)).match(/^\| `[^|]+/gm) ?? [];
  const folders = [...Deno.readDirSync(root)].filter(({ isDirectory }) => isDirectory);
  deepEqual(cells.join().match(/\w+/g)?.sort(), folders.map(({ name }) => name).sort());
});

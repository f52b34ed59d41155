import { deepEqual, equal, match } from "node:assert/strict";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { putRestorePoint } from "../../../../storage/mod.ts";
import { a, b, BranchedArchive, start } from "../../backup/branched_archive.ts";
import { cli } from "../harness.ts";

Deno.test("archive find, backup keep and restore read the history of a promoted standby", async () => {
  await using opened = new AsyncDisposableStack();
  const directory = await Deno.makeTempDir({ prefix: "ankylo_history_" });
  opened.defer(() => Deno.remove(directory, { recursive: true }));
  const { store } = await BranchedArchive.afterFailover({ disk: new DenoDisk(), directory });
  const run = async (path: string, ...args: string[]) => {
    const result = await cli([
      ...args,
      "--from",
      `${directory}/archive${path}`,
      "--output",
      "json",
    ]);
    equal(result.exitCode, 0, result.stderr);
    return result;
  };
  const find = ["archive", "find", "--prefix", "k"];
  for (const path of ["", `/${b}`]) {
    deepEqual((await run(path, ...find)).stdout.match(/k\d+/g), ["k045", "k015"]);
  }
  match((await run("", ...find)).stderr, new RegExp(`abandoned .*${a}`));
  deepEqual((await run(`/${a}`, ...find)).stdout.match(/k\d+/g), ["k025", "k015"]);
  await putRestorePoint(store, `${a}/`, { name: "early", version: start + 15 });
  await run("", "backup", "keep", "year");
  for (const [to, keyCount] of [["early", 2], ["year", 3], ["latest", 3]] as const) {
    equal(
      JSON.parse((await run(`/${b}`, "restore", "--dry-run", "--to", to)).stdout).keyCount,
      keyCount,
    );
  }
  match(
    (await run(`/${a}`, "restore", "--dry-run", "--to", "latest")).stderr,
    new RegExp(`not restored: .*${b}`),
  );
});

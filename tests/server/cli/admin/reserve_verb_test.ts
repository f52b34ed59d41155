import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cli } from "../harness.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

Deno.test("reserve takes real room, changes its size, and gives it free", () =>
  withFolder(async (folder) => {
    const run = (...args: string[]) =>
      cli(["reserve", ...args], { environment: { ANKYLO_DATA_DIR: folder } });
    match((await run("make", "1MiB")).stderr, /file_not_found: .* is not an Ankylo data directory/);
    Deno.writeTextFileSync(`${folder}/NODE`, "");
    match((await run()).stdout, /^no reserve, .* free\n$/);
    for (const sizeBytes of [100_000, 1_200_000, 50_000]) {
      const { stdout } = await run("make", String(sizeBytes), "-o", "json");
      equal(JSON.parse(stdout).reserveBytes, sizeBytes);
      ok(new Set(Deno.readFileSync(`${folder}/RESERVE`).subarray(-1_000)).size > 100);
    }
    match((await run("make", "4000TiB")).stderr, /disk_full: .* more than half/);
    equal(Deno.statSync(`${folder}/RESERVE`).size, 50_000);
    for (let round = 0; round < 2; round++) match((await run("free")).stdout, /^no reserve/);
    deepEqual([...Deno.readDirSync(folder)].map(({ name }) => name), ["NODE"]);
  }));

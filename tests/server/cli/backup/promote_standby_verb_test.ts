import { equal, match } from "node:assert/strict";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { versionMax } from "../../../../storage/mod.ts";
import { writeArchive } from "../archive_folder.ts";
import { withNode } from "../harness.ts";

Deno.test("promote-standby ends `serve --follow`: writes are refused before, and taken after it", async () => {
  const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  try {
    const pairs = await writeArchive(archive);
    await withNode(async (run) => {
      match(
        (await run(["put", "x", "1"])).stderr,
        /^ankylo: standby: .*standby/,
      );
      const clock = new SystemClock();
      // It has to have something first.
      while (!(await run(["status", "-o", "json"])).stdout.includes('"standby":{')) {
        await clock.sleep(20);
      }
      match((await run(["promote-standby"])).stdout, /^promoted with data as of 2026-/);
      equal((await run(["put", "x", "1"])).exitCode, 0);
      const [first] = pairs.at(pairs.position, versionMax);
      equal((await run(["get", first.split("=")[0]])).stdout.trim(), first.split("=")[1]);
    }, { follow: `file://${archive}` });
  } finally {
    await Deno.remove(archive, { recursive: true });
  }
});

Deno.test("promote-standby says if the cluster follows no archive", async () => {
  await withNode(async (run) => {
    const { exitCode, stderr } = await run(["promote-standby"]);
    equal(exitCode, 1);
    match(stderr, /is not a standby/);
  });
});

import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { restoreIntoCluster } from "../../../../server/cli/backup/restore_into_cluster.ts";
import { timeText } from "../../../../server/formats/times.ts";
import { versionMax } from "../../../../storage/mod.ts";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { HandArchive, write } from "../../backup/hand_archive.ts";
import { writeArchive } from "../archive_folder.ts";
import { fakeIo, withNode } from "../harness.ts";

Deno.test("restoreIntoCluster() fills an empty cluster, which takes writes then", async () => {
  await withNode(async (run, { url }, folder) => {
    const pairs = await writeArchive(`${folder}/archive`);
    const { io, outcome } = fakeIo();
    const restore = { url, from: `file://${folder}/archive`, output: "table" } as const;
    await restoreIntoCluster(io, restore);
    match(outcome(0).stdout, /^restored to 2026-/);
    const [first] = pairs.at(pairs.position, versionMax);
    const [key, text] = first.split("=");
    equal((await run(["get", key])).stdout.trim(), text);
    equal((await run(["put", "x", "1"])).exitCode, 0);
    await rejects(restoreIntoCluster(io, restore), /has or had keys/);
  });
});

Deno.test("restore without a folder or a prefix fills the running cluster", async () => {
  await withNode(async (run, _server, folder) => {
    await writeArchive(`${folder}/archive`);
    const args = ["restore", "--from", `file://${folder}/archive`, "--to", "latest"];
    match((await run(args)).stdout, /^restored to 2026-/);
    match((await run(args)).stderr, /refused: .*has or had keys/);
  });
});

Deno.test("restore into a running cluster leaves out keys that have run out since, or renews them", async () => {
  const hour = 3_600_000_000;
  const then = Date.now() * 1_000 - 5 * hour;
  const hoursLeft = async (flags: readonly string[]) => {
    const left: Record<string, number | null> = {};
    await withNode(async (run, _server, folder) => {
      await new HandArchive({ disk: new DenoDisk(), directory: folder }).full([
        write("for ever", then - 9, "1"),
        write("gone before", then - 9, "1", { expiresAt: then }),
        write("gone since", then - 9, "1", { expiresAt: then + 2 * hour }),
        write("lives on", then - 9, "1", { expiresAt: then + 8 * hour }),
      ], then);
      const from = ["--from", `file://${folder}/archive`, "--to", "latest"];
      const restored = await run(["restore", ...from, ...flags]);
      equal(restored.exitCode, 0, restored.stderr);
      const readThen = (key: string) => run(["get", key, "--at", timeText(then)]);
      equal((await readThen("gone since")).stdout.trim(), "1");
      match((await readThen("gone before")).stderr, /key_not_found/);
      for (const line of (await run(["export", ""])).stdout.trim().split("\n")) {
        const { key, expiresAt } = JSON.parse(line);
        left[key] = expiresAt && Math.round((Date.parse(expiresAt) - Date.now()) * 1_000 / hour);
      }
    });
    return left;
  };
  const [kept, renewed] = await Promise.all([hoursLeft([]), hoursLeft(["--renew-ttl"])]);
  deepEqual(kept, { "for ever": null, "lives on": 3 });
  deepEqual(renewed, { "for ever": null, "gone since": 2, "lives on": 8 });
});

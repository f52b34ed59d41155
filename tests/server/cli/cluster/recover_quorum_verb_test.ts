import { deepEqual, equal, match, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import {
  heldShards,
  readIdentity,
  writeIdentity,
} from "../../../../sharding/cluster/directory/identity.ts";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { filesOf } from "../../node/folder_files.ts";
import { cli, withNode } from "../harness.ts";

Deno.test("recover-quorum tells what it would do, and does it with --yes", async () => {
  await withNode(async (run, server, folder) => {
    await run(["put", "a", "1"]);
    const before = JSON.parse((await run(["members", "-o", "json"])).stdout);
    const args = ["recover-quorum", "--data-dir", `${folder}/data`];
    equal((await cli(args)).exitCode, 1, "a node has the folder open");
    await server.stop();
    const asked = await cli(args);
    equal(asked.exitCode, 0);
    match(asked.stdout, /Nothing was changed\./);
    match(asked.stdout, /data +│ \d+ +│ \d+ +│ \d+ +│ 20\d\d-/);
    const told = JSON.parse((await cli([...args, "-o", "json"])).stdout);
    equal(told.clusterId, before.clusterId, "nothing was changed by asking");
    const done = JSON.parse((await cli([...args, "--yes", "-o", "json"])).stdout);
    deepEqual([done.lostMembers, done.fencingArchives, done.clusterId], [[], [], before.clusterId]);
    equal(/^[0-9a-f]{32}$/.test(done.newClusterId), true);
    const again = JSON.parse((await cli([...args, "-o", "json"])).stdout);
    equal(again.clusterId, done.newClusterId);
  });
});

Deno.test("recover-quorum without --yes neither repairs the log nor encrypts a file", async () => {
  await withNode(async (run, server, folder) => {
    await run(["put", "a", "1"]);
    await server.stop();
    const [disk, directory] = [new DenoDisk(), `${folder}/data`];
    const [{ name }] = disk.list(`${directory}/log`);
    const segment = Deno.readFileSync(`${directory}/log/${name}`);
    // The beginning of a frame, as a crash leaves it.
    const end = segment.findLastIndex((byte) => byte !== 0) + 64;
    Deno.writeFileSync(`${directory}/log/${name}`, segment.fill(1, end, end + 8));
    const keyFile = `${folder}/key`;
    Deno.writeTextFileSync(keyFile, `k1:${"5a".repeat(32)}\n`, { mode: 0o600 });
    const before = filesOf(disk, directory);
    for (const flags of [[], ["--encryption-key-file", keyFile]]) {
      const { exitCode, stderr } = await cli(["recover-quorum", "--data-dir", directory, ...flags]);
      deepEqual([exitCode, stderr], [0, ""]);
      ok(isDeepStrictEqual(filesOf(disk, directory), before), `changed with [${flags}]`);
    }
  });
});

Deno.test("recover-quorum wants a folder, with a node in it", async () => {
  equal((await cli(["recover-quorum"])).exitCode, 2);
  const folder = await Deno.makeTempDir({ prefix: "ankylo_recover_" });
  const { exitCode, stderr } = await cli(["recover-quorum", "--data-dir", folder]);
  await Deno.remove(folder, { recursive: true });
  equal(exitCode, 1);
  match(stderr, /it is not a node's data directory/);
});

Deno.test("recover-quorum tells that a folder lacks shards, and refuses it even by force", async () => {
  await withNode(async (run, server, folder) => {
    await run(["put", "a", "1"]);
    await server.stop();
    const [disk, directory] = [new DenoDisk(), `${folder}/data`];
    const identity = readIdentity(disk, directory);
    ok(identity !== undefined);
    const held = heldShards(identity);
    const shards = { ...held, placed: [{ groupId: 3, start: 0, end: 1 }] };
    await writeIdentity(disk, directory, { ...identity, shards });
    const args = ["recover-quorum", "--data-dir", directory];
    match((await cli(args)).stdout, /This directory lacks 1 of the shards and cannot be recovered/);
    const { exitCode, stderr } = await cli([...args, "--yes", "--force"]);
    equal(exitCode, 1);
    match(stderr, /it lacks the shards 2;/);
  });
});

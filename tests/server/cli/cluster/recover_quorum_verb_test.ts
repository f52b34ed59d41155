import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { groupDirectory, metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import {
  heldShards,
  readIdentity,
  writeIdentity,
} from "../../../../sharding/cluster/directory/identity.ts";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { filesOf } from "../../node/folder_files.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { cli, type RunVerb, withNode } from "../harness.ts";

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

async function passes(result: ReturnType<RunVerb>): Promise<string> {
  const { exitCode, stdout, stderr } = await result;
  equal(exitCode, 0, stdout + stderr);
  return stdout;
}

/** Restores the archive into a directory, and returns the ID of the new cluster. */
async function restoreInto(directory: string, from: string): Promise<string> {
  const args = ["restore", "--to", "latest", "--from", from, "--data-dir", directory, "-o", "json"];
  return JSON.parse(await passes(cli(args))).clusterId;
}

Deno.test("recover-quorum needs --force for a restored copy that was not dismissed", async () => {
  await withFolder(async (base) => {
    const archive = `file://${base}/archive`;
    await withNode(async (run, server, folder) => {
      for (const words of ["put a 1", "backup full", "backup drill", "backup verify"]) {
        await passes(run(words.split(" ")));
      }
      doesNotMatch(await passes(run(["status", "--strict"])), /takeover/, "a drill leaves nothing");
      const ids: string[] = [];
      for (const name of ["first", "second", "third"]) {
        ids.push(await restoreInto(`${base}/${name}`, archive));
      }
      const commandsIn = (text: string): string[][] =>
        [...text.matchAll(/`ankylo (fencing dismiss[^`]+)`/g)].map((found) => found[1].split(" "));
      const shown = commandsIn(await passes(run(["status", "--strict"])));
      deepEqual(shown.map((words) => words[3]).sort(), ids.toSorted());
      await passes(run(["backup", "verify"]));
      await passes(cli(shown[0]));
      await passes(run(["backup", "verify"]));
      equal((await cli(shown[0])).exitCode, 1, "its trace is gone");
      await server.stop();

      const [disk, directory] = [new DenoDisk(), `${folder}/data`];
      const args = ["recover-quorum", "--data-dir", directory];
      match(await passes(cli(args)), /Not fenced, so the recovery needs --force: the cluster/);
      match(await passes(cli([...args, "--archive", `${base}/archive/`])), /Not fenced, so/);
      const before = readIdentity(disk, directory);
      const { exitCode, stderr } = await cli([...args, "--yes"]);
      equal(exitCode, 1);
      match(stderr, /Two clusters could accept writes: .*--force/);
      deepEqual(readIdentity(disk, directory), before);
      const named = commandsIn(stderr);
      equal(named.length, 2);
      await passes(cli(named[0]));
      const done = JSON.parse(await passes(cli([...args, "--yes", "--force", "-o", "json"])));
      deepEqual(commandsIn(done.unfencedClusters.join()), [named[1]]);
      await passes(cli([...args, "--yes"]));

      Deno.renameSync(`${base}/archive`, `${base}/moved`);
      const unread = await cli([...args, "--yes"]);
      equal(unread.exitCode, 1);
      match(unread.stderr, /it is unknown which clusters are fenced through file:/);
      equal((await cli([...args, "--archive", `${base}/moved`])).exitCode, 2);
      await passes(cli([...args, "--yes", "--force"]));
    }, { archive });
  });
});

Deno.test("recover-quorum needs --force if no archive can fence the lost members", async () => {
  await withNode(async (_run, server, folder) => {
    await server.stop();
    const [disk, directory] = [new DenoDisk(), `${folder}/data`];
    const identity = readIdentity(disk, directory);
    ok(identity !== undefined);
    // Without a meta file, the founders are the members.
    const meta = groupDirectory(directory, metaGroupId);
    for (const { name } of disk.list(meta)) Deno.removeSync(`${meta}/${name}`, { recursive: true });
    const founders = [...identity.founders, { ...identity.founders[0], nodeId: 2, name: "lost" }];
    await writeIdentity(disk, directory, { ...identity, founders });
    const args = ["recover-quorum", "--data-dir", directory, "--yes"];
    const { exitCode, stderr } = await cli(args);
    equal(exitCode, 1);
    match(stderr, /to fence lost, .*--force/);
    match(await passes(cli([...args, "--force"])), /Not fenced: lost\./);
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

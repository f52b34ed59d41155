import { deepEqual, equal, match } from "node:assert/strict";
import { indexCheckObject } from "../../../../server/api/routes/admin/indexes.ts";
import type { DeclaredIndex } from "../../../../server/node/mod.ts";
import { cli, withNode, withStub } from "../harness.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

Deno.test("check finds a running node sound, and its folder taken", async () => {
  await withNode(async (run, _server, folder) => {
    await run(["put", "a", "1"]);
    const live = await run(["check", "-o", "json"]);
    equal(live.exitCode, 0);
    equal(JSON.parse(live.stdout).isSound, true);
    const taken = await cli(["check", "--data-dir", `${folder}/data`]);
    equal(taken.exitCode, 1);
    match(taken.stderr, /another process/);
    equal((await run(["check", "--data-dir", "x"])).exitCode, 2);
  });
});

Deno.test("check finds damage in a folder and exits 1", async () => {
  await withFolder(async (folder) => {
    const serve = await spawnServe(folder);
    for (let index = 0; index < 20; index++) {
      const init = { method: "PUT", body: "x".repeat(1_000) };
      await (await fetch(`${serve.url}/v1/kv/${index}`, init)).body?.cancel();
    }
    await serve.stop();
    const directory = `${folder}/data`;
    equal((await cli(["check", "--data-dir", directory])).exitCode, 0);
    const [segment] = [...Deno.readDirSync(`${directory}/log`)].map(({ name }) => name).sort();
    using file = await Deno.open(`${directory}/log/${segment}`, { read: true, write: true });
    await file.seek(2_000, Deno.SeekMode.Start);
    await file.write(new Uint8Array([1, 2, 3, 4]));
    const damaged = await cli(["check", "--data-dir", directory, "-o", "json"]);
    deepEqual([damaged.exitCode, JSON.parse(damaged.stdout).isSound], [1, false]);
    match(damaged.stderr, /^ankylo: damage_found: /);
  });
});

Deno.test("check --indexes names the keys and exits 1, and confirms no node without shards", async () => {
  const index = { prefix: "kc/", fields: "a,b" } as DeclaredIndex;
  const faults = [
    { kind: "missing", key: "c/1", index },
    { kind: "surplus", key: "\xff", index: undefined },
  ] as const;
  let report = { shardCount: 1, keyCount: 5, entryCount: 5, faultCount: 2, faults: [...faults] };
  const job = () => Response.json({ state: "done", result: indexCheckObject(report) });
  await withStub(job, async (run) => {
    const { exitCode, stdout, stderr } = await run(["check", "--indexes"]);
    equal(exitCode, 1);
    match(
      stdout,
      /isSound +│ false[^]*c\/1 +│ c\/ a,b │ missing[^]*base64:\/w== │ none +│ surplus/,
    );
    match(stderr, /^ankylo: damage_found: .* 2 inconsistencies/);
    report = { ...report, shardCount: 0, faultCount: 0, faults: [] };
    match((await run(["check", "--indexes"])).stderr, /^ankylo: refused: .*holds no shard/);
  });
});

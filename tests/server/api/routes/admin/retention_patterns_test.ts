import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { reshard } from "../../../../sharding/resharding/resharded_cluster.ts";
import { commit } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { putText } from "../../../../support/sharding/entry_building.ts";
import { withNode as withOldNode } from "../../../../support/server/real_node.ts";
import { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { assertFollow, scenario, write } from "../../../backup/switchover/pair.ts";
import { withNode } from "../../../cli/harness.ts";

const day = { kind: "duration", retentionMicros: 86_400_000_000, isPattern: true } as const;

Deno.test("a pattern keeps what its instances' literal rules keep, through a vacuum, a split and a restart", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 5_000 });
  const send = (line: string, body?: unknown) => {
    const [method, path] = line.split(" ");
    const headers = { "content-type": "application/json" };
    return clientOf(cluster)(method, path, { body: JSON.stringify(body), headers });
  };
  const terms = { audit: { retention: "1d" }, doc: { versions: 2 }, tmp: { retention: "0s" } };
  const folders = [...Object.keys(terms), "other"];
  // Under `p/` a pattern applies to both tenants, and under `l/` each has its own rule.
  for (const [folder, term] of Object.entries(terms)) {
    for (const head of ["p/*", "l/a", "l/b"]) {
      equal((await send(`PUT /v1/admin/retention?prefix=${head}/${folder}/`, term)).status, 200);
    }
  }
  const versions = new Map<string, string>();
  for (const root of ["p", "l"]) {
    await send(`PUT /v1/admin/retention?prefix=${root}/b/tmp/`, { retention: "1d" });
    await send(`PUT /v1/admin/indexes?prefix=${root}/&fields=n`, {});
  }
  await cluster.run(2_000);
  const keysOf = (root: string) =>
    ["a", "b"].flatMap((name) => folders.map((folder) => `${root}/${name}/${folder}/`));
  for (const n of [1, 2, 3]) {
    for (const prefix of [...keysOf("p"), ...keysOf("l")]) {
      const { body } = await send(`PUT /v1/kv/${prefix}1`, { n });
      if (n === 2) versions.set(prefix, body.versionstamp);
    }
  }
  const readable = async (root: string): Promise<string[]> => {
    const lines = [];
    for (const prefix of keysOf(root)) {
      const at = versions.get(prefix);
      const history = (await send(`GET /v1/history/${prefix}1`)).body.versions.length;
      const value = (await send(`GET /v1/kv/${prefix}1?at=${at}`)).body.n;
      const list = await send(`GET /v1/kv?prefix=${prefix}&at=${at}&order=n`);
      lines.push(`${prefix.slice(2)} ${history} ${value} ${list.body.entries?.[0].value.n}`);
    }
    return lines;
  };
  const check = async () => {
    await cluster.run(10_000);
    await cluster.put("later", "1");
    await cluster.run(3_000);
    await cluster.world.scheduler.until(cluster.member().node.vacuum());
    const found = await readable("p");
    deepEqual(found, await readable("l"));
    deepEqual(found.filter((line) => !line.endsWith("1 undefined undefined")), [
      "a/audit/ 3 2 2",
      "a/doc/ 2 2 undefined",
      "b/audit/ 3 2 2",
      "b/doc/ 2 2 undefined",
      "b/tmp/ 3 2 2",
    ]);
  };
  await check();
  await reshard(cluster, { kind: "split", shard: 1 });
  await check();
  await cluster.start([["a", cluster.kill("a")]]);
  await check();
});

Deno.test("a removed tenant leaves no rule under a pattern by count, and its neighbor keeps its versions", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 5_000 });
  const send = (line: string, body?: unknown) => {
    const [method, path] = line.split(" ");
    const headers = { "content-type": "application/json" };
    return clientOf(cluster)(method, path, { body: JSON.stringify(body), headers });
  };
  const pass = async () => {
    await cluster.run(10_000);
    await cluster.put("later", "1");
    await cluster.run(3_000);
  };
  await send("PUT /v1/admin/retention?prefix=t/*/", { versions: 3 });
  const versions = new Map<string, string>();
  for (const name of ["gone", "stays"]) {
    await send(`PUT /v1/admin/retention?prefix=t/${name}/`, { retention: "0s" });
  }
  for (const name of ["gone", "stays", "neighbor"]) {
    versions.set(name, (await send(`PUT /v1/kv/t/${name}/1`, { n: 1 })).body.versionstamp);
    await send(`PUT /v1/kv/t/${name}/1`, { n: 2 });
  }
  await pass();
  for (const name of ["gone", "stays"]) await send(`DELETE /v1/admin/retention?prefix=t/${name}/`);
  await commit(cluster, { kind: "declare", declaration: { action: "drop", prefix: "t/gone/" } });
  await cluster.start([["a", cluster.kill("a")]]);
  // The horizons stand still for a while after a restart.
  for (let count = 0; count < 12; count++) await pass();
  for (const { replica } of cluster.member().node.parts.shards) {
    deepEqual(replica.horizons.rules.map(({ prefix }) => prefix), ["kt/*/", "kt/stays/"]);
  }
  const found = [];
  for (const [name, at] of versions) {
    const { body } = await send(`GET /v1/kv/t/${name}/1?at=${at}`);
    found.push(body.n ?? body.code);
  }
  deepEqual(found, ["version_vacuumed", "version_vacuumed", 1]);
});

scenario(
  "a standby gets a retention rule on a pattern, and keeps it as the successor",
  {},
  async (pair) => {
    const { sites, east, west } = pair;
    equal(await write(east, { kind: "retention", prefix: "t/*/", rule: day }), "committed");
    await write(east, putText("t/a/1", "1"));
    await assertFollow(sites, [east, west]);
    await pair.switchOver();
    const [{ node }] = west.members.values();
    deepEqual(node.database.retention().rules.map(({ prefix, term }) => [prefix, term]), [
      ["t/*/", day],
    ]);
  },
);

Deno.test("a pattern is refused before the upgrade, and a literal * stays literal", () =>
  withOldNode(
    async ({ node: { cluster, database }, clock }) => {
      await cluster.created;
      const options = { deadlineMs: clock.monotonicMs() + 60_000 };
      const command = { kind: "retention", prefix: "t/*/", rule: day } as const;
      await rejects(database.run(command, options), { code: "upgrading" });
      await database.run({ ...command, rule: { kind: "versions", versionCount: 2 } }, options);
      deepEqual(database.retention().rules.map(({ pattern }) => pattern), [undefined]);
    },
    undefined,
    1,
    19,
  ));

Deno.test("retention set takes one wildcard, and asks before a pattern shortens any tenant's history", () =>
  withNode(async (run) => {
    const ankylo = (line: string) => run(`retention ${line}`.split(" "));
    match((await ankylo("set t/*/*/ 1d")).stderr, /only one segment/);
    equal((await ankylo("set t/a/ 30d")).exitCode, 0);
    match((await ankylo("set t/*/audit/ 7d")).stderr, /the rule for t\/a\/ has kept/);
    equal((await ankylo("set t/*/audit/ 90d")).exitCode, 0);
    ok(JSON.parse((await ankylo("list -o json")).stdout).rules[0].pattern);
    for (const line of ["set t/b/audit/ 7d", "remove t/*/audit/"]) {
      match((await ankylo(line)).stderr, /the rule for t\/\*\/audit\/ has kept/);
    }
    equal((await ankylo("remove t/*/audit/ --yes")).stdout, "removed\n");
  }));

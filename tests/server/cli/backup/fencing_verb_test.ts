import { deepEqual, equal, match } from "node:assert/strict";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { cli, type RunVerb, withNode, withStub } from "../harness.ts";

async function until(run: RunVerb, args: string[], pattern: RegExp): Promise<void> {
  while (!pattern.test((await run(args)).stdout)) await new SystemClock().sleep(100);
}

async function metricsOf({ url }: { readonly url: string }): Promise<string> {
  return await (await fetch(`${url}/metrics`)).text();
}

Deno.test("fencing shows, exports and overrides the fence of a returning primary", {
  ignore: !isLongRun,
}, async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_fencing_" });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(folder, { recursive: true }));
  await Deno.mkdir(`${folder}/archive`);
  const follow = `file://${folder}/archive`;
  const primary = { archive: [follow], dataDir: `${folder}/primary` };
  await withNode(async (standby, successor) => {
    await withNode(async (run) => {
      await run(["partition", "set", "tenant/", "--by", "segment"]);
      await run(["put", "tenant/acme/a", "1"]);
      await run(["put", "old", "1"]);
      await until(standby, ["get", "old", "--max-staleness", "any"], /1/);
      await withNode(async (spare) => {
        await until(spare, ["get", "old", "--max-staleness", "any"], /1/);
        match((await spare(["promote-standby", "--rehearsal"])).stdout, /rehearsal/);
      }, { follow, archive: [follow] });
      for (const step of ["export", "override", "dismiss"]) {
        match((await run(["fencing", step])).stderr, /^ankylo: refused/);
      }
      await standby(["standby", "pause"]);
      await until(
        run,
        ["status"],
        /^standby http\S+ \(\w+\): replayed up to 20.*or paused, last seen/m,
      );
      const { standbys } = JSON.parse((await run(["status", "-o", "json"])).stdout);
      equal(standbys.find(({ held }: { held: boolean }) => held).url, successor.url);
      await run(["put", "lost", "9007199254740993"]);
      equal((await run(["del", "old"])).exitCode, 0);
      equal((await run(["partition", "drop", "tenant/", "acme", "--yes"])).exitCode, 0);
    }, primary);
    equal((await standby(["promote-standby", "--force"])).exitCode, 0);
    await withNode(async (run, server) => {
      match((await run(["put", "x", "1"])).stderr, new RegExp(`read_only.*${successor.url}`));
      match((await run(["fencing"])).stdout, /state\W+fenced/);
      match(await metricsOf(server), /^ankylo_fenced 1$/m);
      const lines = (await run(["fencing", "export"])).stdout.trim().split("\n");
      const writes = lines.map((line) => JSON.parse(line));
      deepEqual(writes.map(({ op, key }) => `${op} ${key}`), [
        "put lost",
        "delete old",
        "drop tenant/acme/",
      ]);
      match(lines[0], /9007199254740993/);
      const rest = await run(["fencing", "export", "--after", writes[0].versionstamp]);
      equal(rest.stdout.trim(), lines.slice(1).join("\n"));
      await Deno.writeTextFile(`${folder}/lost.ndjson`, lines.join("\n"));
      const imported = await standby(["import", `${folder}/lost.ndjson`]);
      deepEqual([imported.exitCode, imported.stdout], [1, "imported 1 entries, deleted 1\n"]);
      match(imported.stderr, /partition drop.*--skip-lines 3.*tenant\/acme/);
      match((await standby(["get", "lost"])).stdout, /9007199254740993/);
      match((await standby(["get", "old"])).stderr, /not_found/);
      match((await run(["fencing", "override"])).stdout, /overridden/);
      equal((await run(["put", "x", "1"])).exitCode, 0);
      await until(standby, ["status", "-o", "json"], /"split_brain","severity":"critical"/);
      match(await metricsOf(successor), /^ankylo_split_brain 1$/m);
      match((await standby(["fencing", "dismiss"])).stdout, /other primaries\W+none/);
    }, primary);
  }, { follow });
});

Deno.test("fencing export prints all pages, and fails if the log has a gap", async () => {
  const pages = [
    { lines: [], declarationCount: 0, gap: { from: "a", to: "b" }, next: "01" },
    { lines: ["{}"], declarationCount: 0, gap: null, next: null },
  ];
  await withStub(
    ({ path }) => Response.json(pages[Number(path.includes("after=01"))]),
    async (run) => {
      const { exitCode, stdout, stderr } = await run(["fencing", "export"]);
      deepEqual([exitCode, stdout], [1, "{}\n"]);
      match(stderr, /not_covered.*from a to b/);
    },
  );
});

Deno.test("a promotion names a restored directory that has never used the archive", {
  ignore: !isLongRun,
}, async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_fencing_" });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(folder, { recursive: true }));
  await Deno.mkdir(`${folder}/archive`);
  const follow = `file://${folder}/archive`;
  await withNode(async (standby) => {
    await withNode(async (run) => {
      await run(["put", "old", "1"]);
      await until(standby, ["get", "old", "--max-staleness", "any"], /1/);
    }, { archive: [follow] });
    const target = ["--to", "latest", "--data-dir", `${folder}/copy`, "-o", "json"];
    const { clusterId } = JSON.parse((await cli(["restore", "--from", follow, ...target])).stdout);
    const named = new RegExp(`cluster ${clusterId}, which was restored.*may not be fenced`);
    const refused = await standby(["promote-standby"]);
    equal(refused.exitCode, 1);
    match(refused.stderr, named);
    const forced = await standby(["promote-standby", "--force"]);
    equal(forced.exitCode, 0);
    match(forced.stderr, named);
  }, { follow, archive: [follow] });
});

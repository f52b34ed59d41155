import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { connect } from "../../../../client/mod.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { isSweep } from "../../../support/share.ts";
import { cli, withNode } from "../harness.ts";

async function call(url: string, method = "GET", body?: unknown) {
  const headers = { "content-type": "application/json" };
  return await (await fetch(url, { method, headers, body: JSON.stringify(body) })).json();
}

async function keysAt(url: string): Promise<string[]> {
  return (await call(`${url}/v1/kv?consistency=eventual`)).entries?.map((
    { key }: { key: string },
  ) => key) ?? [];
}

async function until(isMet: () => Promise<boolean>): Promise<void> {
  const clock = new SystemClock();
  while (!await isMet()) await clock.sleep(20);
}

Deno.test("leases come back with a restore or a promotion, but not with an export or a prefix", {
  ignore: !isSweep,
}, async () => {
  const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(archive, { recursive: true }));
  const from = ["restore", "--from", `file://${archive}/a`, "--to", "point"];
  const attached = ["s/1", "s/2", "s/3", "s/4"];
  let lease = "";
  await withNode(async (run, { url }) => {
    await until(async () => (await call(`${url}/v1/admin/archive`)).archives[0]?.protected);
    lease = (await call(`${url}/v1/leases`, "POST", { ttl: "1h" })).id;
    await run(["put", "s/plain", "1"]);
    for (const key of attached) {
      // Some are in the full backup, and the others in the log.
      if (key === "s/3") equal((await run(["backup"])).exitCode, 0);
      await call(`${url}/v1/kv/${key}?lease=${lease}${key === "s/2" ? "&ttl=1h" : ""}`, "PUT", {
        lease: "abc",
      });
    }
    await call(`${url}/v1/admin/indexes?prefix=s/&fields=lease`, "PUT");
    const point = await run(["restore-point", "create", "point"]);
    equal(point.exitCode, 0, point.stderr);
    await withNode(async (run, standby) => {
      await until(async () => (await keysAt(standby.url)).length === 5);
      equal((await call(`${standby.url}/v1/leases/${lease}`, "DELETE")).code, "standby");
      match(await (await fetch(`${standby.url}/metrics`)).text(), /leases_active 0/);
      equal((await run(["promote-standby", "--rehearsal"])).exitCode, 0);
      equal((await call(`${standby.url}/v1/leases/${lease}`, "DELETE")).revoked, true);
      deepEqual(await keysAt(standby.url), ["s/plain"]);
    }, { follow: `file://${archive}/a`, shards: "2" });

    const kept = await run(["backup", "keep", "kept"]);
    equal(kept.exitCode, 0, kept.stderr);

    const exported = await run(["export", "s/"]);
    equal(JSON.parse(exported.stdout).key, "s/plain");
    match(exported.stderr, /left out 4 keys/);
    await call(`${url}/v1/leases/${lease}`, "DELETE");
    const { id } = await call(`${url}/v1/leases`, "POST", { ttl: "1h" });
    await call(`${url}/v1/kv/s/new?lease=${id}`, "PUT", 1);
    const diff = await run([...from, "--prefix", "s/", "--diff", "--output", "json"]);
    deepEqual([diff.exitCode, diff.stdout], [0, ""]);
    match(diff.stderr, /skipped 5 keys attached to leases/);
    match((await run([...from, "--prefix", "s/", "--dry-run"])).stderr, /4 keys attached/);
    await run([...from, "--prefix", "s/", "--into-prefix", "t/", "--renew-ttl"]);
    deepEqual(await keysAt(url), ["s/new", "s/plain", "t/plain"]);
  }, { archive: `file://${archive}/a`, shards: "3" });

  const holdsLease = async (url: string) => {
    deepEqual((await call(`${url}/v1/leases/${lease}`)).keys, attached);
    await call(`${url}/v1/leases/${lease}`, "DELETE");
    deepEqual(await keysAt(url), ["s/plain"]);
  };
  const restore = async (args: string[], name: string, check: (url: string) => Promise<void>) => {
    const dataDir = `${archive}/${name}`;
    const { exitCode, stderr } = await cli([...args, "--data-dir", dataDir]);
    equal(exitCode, 0, stderr);
    await withNode((_, { url }) => check(url), { dataDir });
    return stderr;
  };
  await restore([...from, "--shards", "5"], "resharded", holdsLease);
  await restore([...from.slice(0, -1), "kept", "--renew-ttl"], "renewed", holdsLease);
  await withNode(async (run, { url }) => {
    equal((await run([...from, "--renew-ttl"])).exitCode, 0);
    await holdsLease(url);
  });
  for (const flags of [[], ["--renew-ttl", "--shards", "1"]]) {
    const args = [...from, "--prefix", "s/", ...flags];
    const stderr = await restore(args, `prefix${flags.length}`, async (url) => {
      deepEqual(await keysAt(url), ["s/plain"]);
      equal((await call(`${url}/v1/kv?prefix=s/&where=lease=abc&count_only`)).count, 0);
    });
    match(stderr, /skipped 4 keys attached to leases/);
  }
  const stderr = await restore([...from, "--key", "s/1"], "key", async (url) => {
    deepEqual(await keysAt(url), []);
  });
  match(stderr, /skipped 1 key attached/);
});

Deno.test("undelete, revert and import never make a leased key permanent unnoticed", async () => {
  await withNode(async (run, { url }) => {
    const { id } = await call(`${url}/v1/leases`, "POST", { ttl: "1h" });
    const { versionstamp } = await call(`${url}/v1/kv/s/1?lease=${id}`, "PUT", { n: 1 });
    await run(["put", "s/plain", "1"]);
    const listed = await run(["list", "s/", "--output", "json"]);
    const imported = await run(["import", "-", "--records", "entries", "--key-prefix", "copy/"], {
      stdin: listed.stdout,
    });
    equal(imported.exitCode, 1, imported.stderr);
    match(imported.stderr, /attached to leases: 1.*--ignore leases/s);
    match((await run(["export", "s/", "--columns", "n"])).stderr, /included 1 key attached/);

    await run(["del", "s/1"]);
    match((await run(["undelete", "s/1"])).stderr, /attached to lease \w+ again/);
    deepEqual(await call(`${url}/v1/kv/s/1`), { n: 1 });
    await call(`${url}/v1/leases/${id}`, "DELETE");
    for (const flags of [[], ["--to", versionstamp]]) {
      const { exitCode, stderr } = await run(["undelete", "s/1", ...flags]);
      equal(exitCode, 1);
      match(stderr, /lease_not_found: .*--no-ttl/);
    }
    await rejects(connect(url).revert("s/1", versionstamp, { keepLease: true }), { code: "gone" });
    deepEqual(await keysAt(url), ["s/plain"]);
    equal((await run(["undelete", "s/1", "--no-ttl"])).exitCode, 0);
    deepEqual(await keysAt(url), ["s/1", "s/plain"]);
  });
});

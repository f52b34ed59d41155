import { deepEqual, equal, match } from "node:assert/strict";
import { readConfig } from "../../../../server/config/config.ts";
import { createServer } from "../../../../server/mod.ts";
import { silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { cli, smallNode, withNode } from "../harness.ts";

async function call(url: string, method = "GET", body?: unknown) {
  const headers = { "content-type": "application/json" };
  return await (await fetch(url, { method, headers, body: JSON.stringify(body) })).json();
}

async function keysAt(url: string): Promise<string[]> {
  return (await call(`${url}/v1/kv?prefix=`)).entries?.map(({ key }: { key: string }) => key) ?? [];
}

async function until(isMet: () => Promise<boolean>): Promise<void> {
  const clock = new SystemClock();
  while (!await isMet()) await clock.sleep(20);
}

Deno.test("leases come back with a restore or a promotion, but not with an export or a prefix", {
  ignore: !isLongRun,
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
      await call(`${url}/v1/kv/${key}?lease=${lease}`, "PUT", { lease: "abc" });
    }
    const point = await run(["restore-point", "create", "point"]);
    equal(point.exitCode, 0, point.stderr);
    await withNode(async (run, standby) => {
      await until(async () => (await keysAt(standby.url)).length === 5);
      equal((await call(`${standby.url}/v1/leases/${lease}`, "DELETE")).code, "standby");
      match(await (await fetch(`${standby.url}/metrics`)).text(), /leases_active 0/);
      equal((await run(["promote-standby"])).exitCode, 0);
      equal((await call(`${standby.url}/v1/leases/${lease}`, "DELETE")).revoked, true);
      deepEqual(await keysAt(standby.url), ["s/plain"]);
    }, { follow: `file://${archive}/a`, shards: "2" });

    const exported = await run(["export", "s/"]);
    equal(JSON.parse(exported.stdout).key, "s/plain");
    match(exported.stderr, /left out 4 keys/);
    await call(`${url}/v1/leases/${lease}`, "DELETE");
    const { id } = await call(`${url}/v1/leases`, "POST", { ttl: "1h" });
    await call(`${url}/v1/kv/s/new?lease=${id}`, "PUT", 1);
    const diff = await run([...from, "--prefix", "s/", "--diff", "--output", "json"]);
    deepEqual([diff.exitCode, diff.stdout], [0, ""]);
    match((await run(["undelete", "s/1"])).stderr, /detached/);
  }, { archive: `file://${archive}/a`, shards: "3" });

  const dataDir = `${archive}/restored`;
  const restored = await cli([...from, "--data-dir", dataDir, "--shards", "5"]);
  equal(restored.exitCode, 0, restored.stderr);
  const config = readConfig({ flags: { dataDir, listen: "127.0.0.1:0", ...smallNode } });
  const server = createServer({ config, parts: { logger: silentLogger } });
  await server.start();
  cleanup.defer(() => server.stop());
  deepEqual((await call(`${server.url}/v1/leases/${lease}`)).keys, attached);
  await call(`${server.url}/v1/leases/${lease}`, "DELETE");
  deepEqual(await keysAt(server.url), ["s/plain"]);
});

import { deepEqual, equal } from "node:assert/strict";
import { errorOf, rootToken, until } from "../../conformance/caller.ts";
import { Nodes, type TestNode } from "../../conformance/nodes.ts";

const key = "lock/a";

/** Acquires the lock, whoever has it, and renews it once. Returns its check. */
async function hold({ root }: TestNode): Promise<object> {
  const mutations = [{ op: "set", key, value: "held", ttl: "1h" }];
  const { versionstamp: token } = await root.http("POST /v1/txn", { body: { mutations } });
  await root.http("POST /v1/txn", { body: { mutations, label: `lock ${token}` } });
  return { key, token };
}

/** Returns for each check whether it lets a write commit. */
function areHeld({ root }: TestNode, checks: readonly object[]): Promise<boolean[]> {
  return Promise.all(checks.map(async (check) => {
    const body = { checks: [check], mutations: [{ op: "set", key: "out", value: 1 }] };
    const error = await errorOf(root.http("POST /v1/txn", { body }));
    if (error !== undefined) equal(error, "lock_lost");
    return error === undefined;
  }));
}

Deno.test("after a restore or a promotion, the holders of the restored state can write", async () => {
  await using nodes = new Nodes();
  const archive = nodes.newPath();
  const primary = await nodes.start({ archive });
  const standby = await nodes.start({ follow: archive, shards: "2" });
  const first = await hold(primary);
  await primary.root.cli(["restore-point", "create", "first"]);
  const { id: lease } = await primary.root.http("POST /v1/leases", { body: { ttl: "1h" } });
  const checks = [first, await hold(primary), { lease }];
  await primary.root.cli(["restore-point", "create", "second"]);

  const dataDir = nodes.newPath();
  const to = ["--to", "first", "--renew-ttl", "--data-dir", dataDir];
  await primary.root.cli(["restore", "--from", archive, ...to]);
  deepEqual(await areHeld(await nodes.start({ dataDir }), checks), [true, false, false]);

  await until(async () =>
    await errorOf(standby.root.http("GET /v1/kv?consistency=eventual")) === undefined
  );
  await primary.stop();
  // The primary may have archived nothing since the restore, which then counts as its replacement.
  await standby.root.cli(["promote-standby", "--force"]);
  deepEqual(await areHeld(standby, checks), [false, true, true]);
});

Deno.test("a linked lock fences writes only in the cluster that granted it", async () => {
  await using nodes = new Nodes();
  const [east, west] = [await nodes.start(), await nodes.start()];
  const body = { url: west.root.url, as: "east", token: rootToken, prefixes: ["lock/"] };
  await east.root.http("PUT /v1/admin/links/west", { body });
  await until(async () => (await east.root.http("GET /v1/admin/links/west")).state === "running");
  const check = await hold(east);
  await east.root.http("PUT /v1/kv/lock/marker", { body: 0 });
  await until(async () => await errorOf(west.root.http("GET /v1/kv/lock/marker")) === undefined);
  deepEqual([await areHeld(east, [check]), await areHeld(west, [check])], [[true], [false]]);
});

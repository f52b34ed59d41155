import { deepEqual, equal, match, ok } from "node:assert/strict";
import { parseVersionstamp } from "../../../../../server/formats/times.ts";
import { reshard } from "../../../../sharding/resharding/resharded_cluster.ts";
import { foundersOf, SimMember } from "../../../../sharding/cluster/sim_members.ts";
import { commit, join, placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { ArchivedCluster, target } from "../../../backup/archive_fixture.ts";
import { setLinks } from "../../../backup/linked_history.ts";
import { done, ended, standbyOf } from "../../../backup/pair_archive.ts";
import { name, open, serve, value } from "./tenant_cluster.ts";

const erasePath = "/v1/admin/tenant/erase?prefix=t/a/";

Deno.test("a repeated erasure succeeds although every run meets a newer pin", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, must, erase, files } = all;
  await must("PUT /v1/admin/retention?prefix=t/*/", { retention: "90d" });
  await must("PUT /v1/kv/t/a/1", value);
  for (const key of ["1", "2"]) await must(`PUT /v1/kv/t/b/${key}`, 1);
  await must("GET /v1/kv?prefix=t/&limit=1");
  deepEqual((await erase()).values, ["a"]);
  await cluster.run(700_000);
  const { cursor } = (await must("GET /v1/kv?prefix=t/&limit=1")).body;
  deepEqual(await erase(), {});
  deepEqual(files(value), []);
  equal((await must(`GET /v1/kv?prefix=t/&limit=1&cursor=${cursor}`)).body.entries.length, 1);
});

Deno.test("an erasure names the copies that a split has left", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, must, erase, files } = all;
  for (let key = 0; key < 8; key++) await must(`PUT /v1/kv/t/a/${key}`, value);
  await cluster.world.scheduler.until(cluster.member().node.flush());
  await reshard(cluster, { kind: "split", shard: 1 });
  const { shardCopies } = await erase();
  ok(files(value).length > 0);
  deepEqual(shardCopies, ["a"]);
  await cluster.run(10_000);
  equal((await erase()).shardCopies, undefined);
  deepEqual(files(value), []);
});

Deno.test("an erasure reaches placed shards and a witness, and keeps a neighbor's history", async () => {
  const cluster = await placedCluster({ retentionMs: 120_000 });
  await join(cluster, "w", "witness");
  await cluster.run(10_000);
  await using all = serve(cluster);
  const { must, erase, files } = all;
  await must("PUT /v1/admin/retention?prefix=t/*/", { retention: "90d" });
  for (let key = 0; key < 8; key++) await must(`PUT /v1/kv/t/a/${key}`, value);
  const at = (await must("PUT /v1/kv/t/b/1", "old")).body.versionstamp;
  await must("PUT /v1/kv/t/b/1", "new");
  deepEqual(await erase(), { changeLog: ["b", "c"] });
  deepEqual(files(value), []);
  match((await must(`GET /v1/kv?prefix=t/b/&at=${at}`)).text, /old/);
});

Deno.test("an erasure replaces the log of a witness that votes in the shards", async () => {
  const cluster = ArchivedCluster.closed(["a"], { shardCount: 2 });
  await cluster.start([["a", undefined]], { isArchiving: false });
  await join(cluster, "b", "data");
  await join(cluster, "w", "witness");
  await using all = serve(cluster);
  await all.must("PUT /v1/kv/t/a/1", value);
  deepEqual(await all.erase(), { changeLog: ["a", "b"] });
  deepEqual(all.files(value), []);
});

Deno.test("an erasure names a node whose disk is full, and succeeds once it has space", async () => {
  await using all = await open();
  const { cluster, must, erase, files } = all;
  await must("PUT /v1/kv/t/a/1", value);
  await cluster.run(1_000);
  const { disk } = cluster.member("c");
  disk.capacityBytes = disk.usedBytes();
  const { node = [], raftLog = [] } = await erase();
  ok(files(value).length > 0);
  match([...node, ...raftLog].join(), /\bc\b/);
  disk.capacityBytes = Infinity;
  await cluster.run(30_000);
  deepEqual(Object.keys(await erase()), ["changeLog"]);
  deepEqual(files(value), []);
});

Deno.test("an erasure names a former link and a failed index", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, must, erase } = all;
  const before = await commit(cluster, setLinks(0, { prefixes: ["t/a/l/"], policies: [] }));
  await must(`PUT /v1/kv/t/a/l/${name}`, value);
  const former = { prefixes: [], formerPrefixes: ["t/a/l/"], policies: [] };
  await commit(cluster, setLinks(before, former));
  for (const tenant of ["a", "b"]) await must(`PUT /v1/kv/t/${tenant}/1`, { mail: 1 });
  await must("PUT /v1/admin/indexes?prefix=t/&fields=mail", { unique: true });
  await cluster.run(10_000);
  const { link, failedIndex } = await erase();
  deepEqual([link, failedIndex], [['"t/a/l/"'], ['"t/"']]);
});

Deno.test("an erasure is refused before an upgrade is finalized, and changes nothing", async () => {
  const cluster = ArchivedCluster.closed(["a"], { protocolVersion: 19 });
  await cluster.start([["a", undefined]], { isArchiving: false });
  await using all = serve(cluster);
  await all.must("PUT /v1/kv/t/a/1", value);
  equal(
    (await all.served.send("root", { method: "POST", path: erasePath })).body.code,
    "upgrading",
  );
  await all.must("GET /v1/kv/t/a/1");
  await all.must("DELETE /v1/admin/tenant?prefix=t/a/");
});

Deno.test("an erasure names a node that missed the revocation, even if it erases its data", async () => {
  await using all = await open();
  const { cluster, erase } = all;
  const { cluster: access } = cluster.member("c").node;
  const refresh = access.refreshAccess.bind(access);
  access.refreshAccess = async (options) => {
    await cluster.member("c").clock.sleep(3_000);
    await refresh(options);
  };
  deepEqual(await erase(), { node: ["c"] });
});

/** Opens another cluster that can read the archive of a primary. */
async function openReader({ store }: ArchivedCluster, { isStandby = false } = {}) {
  const cluster = ArchivedCluster.closed(["a"]);
  await cluster.run(100_000);
  // Otherwise it would draw the primary's cluster ID.
  cluster.world.startCount = 100;
  const standby = {
    openArchive: () => Promise.resolve({ store }),
    ...isStandby && { follow: { url: target, delayMs: 0 } },
  };
  const given = { founders: foundersOf(["a"]), shardCount: 2, segmentSizeBytes: 262_144, standby };
  const opening = SimMember.open(cluster.world, "a", undefined, given);
  cluster.members.set("a", await cluster.world.scheduler.until(opening));
  await cluster.run(10_000);
  return serve(cluster);
}

Deno.test("a standby refuses a removal, replays the primary's, and is named by an erasure", async () => {
  await using primary = await open({ names: ["a"], isArchiving: true });
  await primary.cluster.shipping();
  for (const tenant of ["a", "b"]) await primary.must(`PUT /v1/kv/t/${tenant}/1`, value);
  await primary.cluster.run(3_000);
  await using standby = await openReader(primary.cluster, { isStandby: true });
  for (const [method, path] of [["POST", erasePath], ["DELETE", erasePath.replace("/erase", "")]]) {
    equal((await standby.served.send("root", { method, path })).body.code, "standby");
  }
  await standby.must("GET /v1/kv/t/a/1?consistency=eventual");
  const remnants = await primary.erase();
  deepEqual(Object.keys(remnants), ["changeLog", "archive", "standby"]);
  await primary.cluster.run(3_000);
  await standby.cluster.run(10_000);
  const { entries } = (await standby.must("GET /v1/kv?prefix=t/&consistency=eventual")).body;
  deepEqual(entries.map(({ key }: { key: string }) => key), ["t/b/1"]);
});

Deno.test("a restore has an erased tenant only at an earlier target, and a later backup lacks it", async () => {
  await using primary = await open({ names: ["a"], isArchiving: true });
  const { cluster, must, erase, finish } = primary;
  await cluster.shipping();
  await must("PUT /v1/admin/retention?prefix=t/*/", { retention: "90d" });
  const before = (await must("PUT /v1/kv/t/a/1", value)).body.versionstamp;
  await erase();
  const after = (await must("PUT /v1/kv/t/b/1", 1)).body.versionstamp;
  await cluster.run(3_000);
  const restore = async (versionstamp: string) => {
    await using restored = await openReader(cluster);
    const member = restored.cluster.member();
    const request = { from: target, until: parseVersionstamp(versionstamp) };
    done(await member.scheduler.until(standbyOf(member).follow(request, member.soon)));
    await ended(member);
    const { entries } = (await restored.must("GET /v1/kv?prefix=t/")).body;
    const past = await restored.served.send("root", { path: `/v1/kv/t/a/1?at=${before}` });
    return {
      keys: entries.map(({ key }: { key: string }) => key),
      isReadable: past.status === 200,
      isStored: restored.files(value).length > 0,
    };
  };
  deepEqual(await restore(before), { keys: ["t/a/1"], isReadable: true, isStored: true });
  const replayed = await restore(after);
  deepEqual([replayed.keys, replayed.isReadable], [["t/b/1"], false]);
  await finish("POST /v1/admin/backups?type=full");
  const last = (await must("PUT /v1/kv/t/b/1", 2)).body.versionstamp;
  await cluster.run(3_000);
  deepEqual(await restore(last), { keys: ["t/b/1"], isReadable: false, isStored: false });
});

Deno.test("the erasure of an earlier removal spares the next tenant of that name", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, served, must, finish, files } = all;
  await finish("PUT /v1/admin/indexes?prefix=t/*/&fields=mail", { unique: true });
  await must("PUT /v1/admin/retention?prefix=t/*/", { retention: "90d" });
  await must("PUT /v1/kv/t/a/1", { mail: "same", value });
  const { versionstamp: removal } = (await must("DELETE /v1/admin/tenant?prefix=t/a/")).body;
  await served.grant("next", { "t/a/": "write" });
  await must("PUT /v1/kv/t/a/1", { mail: "first" }, "next");
  const { versionstamp } = (await must("PUT /v1/kv/t/a/1", { mail: "same" }, "next")).body;
  await cluster.run(700_000);
  const path = "/v1/admin/tenant/erase-removed?prefix=t/a/&removal=";
  const refused = await served.send("root", { method: "POST", path: path + versionstamp });
  equal(refused.body.reason, "unknown_removal");
  // Nothing is left from before an earlier time, so its erasure would report success.
  const aged = await served.send("root", { method: "POST", path: `${path}2000-01-01T00:00:00Z` });
  deepEqual([aged.status, aged.body.parameter], [400, "removal"]);
  ok(files(value).length > 0);
  deepEqual((await finish(`POST ${path}${removal}`)).remnants, []);
  deepEqual(files(value), []);
  match((await must("GET /v1/history/t/a/1", undefined, "next")).text, /same.*first/s);
  const duplicate = { method: "PUT", path: "/v1/kv/t/a/2", body: { mail: "same" } };
  equal((await served.send("next", duplicate)).body.code, "not_unique");
});

Deno.test("after the retention period, an erasure still accepts only the versionstamp of a removal", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, served, must, finish, files } = all;
  const stampOf = async (line: string, body?: unknown): Promise<string> =>
    (await must(line, body)).body.versionstamp;
  const wrong = [await stampOf("DELETE /v1/admin/tenant?prefix=t/b/")];
  wrong.push(await stampOf(`PUT /v1/kv/t/a/${name}`, value));
  const removal = await stampOf("DELETE /v1/admin/tenant?prefix=t/a/");
  wrong.push(await stampOf("PUT /v1/kv/t/a/1", "next"));
  const { node: { database }, scheduler } = cluster.member("a");
  await cluster.run(700_000);
  await finish("POST /v1/admin/vacuum");
  await stampOf("DELETE /v1/admin/tenant?prefix=t/c/");
  const { drops } = await scheduler.until(database.catalog({ deadlineMs: Infinity }));
  deepEqual(drops.filter(({ prefix }) => prefix.endsWith("t/a/")), []);
  const path = "/v1/admin/tenant/erase-removed?prefix=t/a/&removal=";
  for (const versionstamp of wrong) {
    const { body } = await served.send("root", { method: "POST", path: path + versionstamp });
    equal(body.reason, "unknown_removal");
  }
  deepEqual((await finish(`POST ${path}${removal}`)).remnants, []);
  deepEqual([...files(value), ...files(name)], []);
  equal((await must("GET /v1/kv/t/a/1")).body, "next");
});

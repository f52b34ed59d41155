import { deepEqual, equal, rejects } from "node:assert/strict";
import { ArchiveError } from "../../../../storage/mod.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";

Deno.test("Archives.forget() refuses while a node ships, and then lets VACUUM go on", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 0 });
  await cluster.shipping();
  const forget = () => {
    const { node, soon, scheduler } = cluster.member();
    return scheduler.until(node.archives.forget(target, soon));
  };
  const refused = await forget();
  equal(!refused.isDone && refused.code, "in_use");
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  equal((await forget()).isDone, true);
  deepEqual(cluster.member().node.archives.states(), []);
  deepEqual(cluster.events(), ["archive_forgotten"]);
  const { position } = (await forget()) as { position?: number };
  equal(position, undefined);
});

Deno.test("Archives forgets an archive by itself where nobody ships and the disk is full", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  await cluster.put("a", "1");
  await cluster.run(20_000);
  deepEqual(cluster.events(), []);
  cluster.member().disk.freeSpaceBytes = () => 0;
  await cluster.run(20_000);
  deepEqual(cluster.events(), ["archive_forgotten"]);
});

Deno.test("Archives answers for the archives of other nodes that they are not its own", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node, soon, scheduler } = await cluster.shipping();
  const wrong = { code: "not_archiver" };
  await rejects(scheduler.until(node.archives.archived("s3://other", soon)), wrong);
  await rejects(scheduler.until(node.archives.run("s3://other", "full")), wrong);
  equal(node.archives.store("s3://other"), undefined);
  equal(node.archives.store(target), cluster.store);
});

Deno.test("Archives lets go what a broken-off backup has kept for an archive that its node does not know any more", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  const stalled = Promise.withResolvers<void>();
  cluster.store.beforePut = (name) => {
    if (!name.endsWith(".sst") || !name.includes("/backup/")) return;
    stalled.resolve();
    return new Promise(() => {});
  };
  await cluster.start([["a", undefined]]);
  await cluster.put("a", "1");
  await cluster.world.scheduler.until(stalled.promise);
  const folders = () => cluster.member().disk.list(`${dataDirectory}/archives`);
  for (const isArchiving of [true, false]) {
    await cluster.start([["a", cluster.kill("a")]], { isArchiving });
    await cluster.run(1_000);
    equal(folders().length, isArchiving ? 1 : 0);
  }
});

Deno.test("Archives.archived() waits for each answered write, though the caller's time is behind", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node, scheduler } = await cluster.shipping();
  const { past, position: version } = cluster.state();
  const written = [await cluster.put("a", "1"), await cluster.put("b", "2")];
  await scheduler.until(node.archives.archived(target, { ...cluster.member().soon, version }));
  deepEqual(await cluster.store.writes(past), written);
});

Deno.test("Archives runs a backup that is asked for right after a first start, and after a start of all nodes", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  for (const isFirst of [true, false]) {
    await cluster.start([["a", isFirst ? undefined : cluster.kill("a")]]);
    const { node: { archives }, scheduler, soon } = cluster.member();
    await scheduler.until(archives.claimed(soon));
    if (!isFirst) equal(cluster.figures().phase, "watching");
    await scheduler.until(archives.run(target, "full"), 200_000);
    equal(cluster.figures().isProtected, true);
    await cluster.put("a", "1");
  }
});

Deno.test("Archives.run() says so if the store is away before the archive is compared", async () => {
  await using cluster = ArchivedCluster.closed(["a"]);
  cluster.store.beforePut = () =>
    Promise.reject(new ArchiveError("store_unavailable", "unplugged"));
  await cluster.start([["a", undefined]]);
  const { node: { archives }, scheduler, soon } = cluster.member();
  await scheduler.until(archives.claimed(soon));
  await rejects(
    scheduler.until(archives.run(target, "full"), 30_000),
    /writes to the archive are failing.*unplugged/,
  );
});

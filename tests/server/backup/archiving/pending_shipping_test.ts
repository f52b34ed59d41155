import { deepEqual, equal, ok } from "node:assert/strict";
import { selectPendingLogs, withPendingLog, withSelectedLogs } from "../../../../storage/mod.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { ArchivedCluster, target, TestStore } from "../archive_fixture.ts";

/** Returns the writes that a restore would find now. */
async function restorable({ store }: ArchivedCluster, past: string): Promise<string[]> {
  return await new TestStore(await withSelectedLogs(store)).writes(past);
}

for (const names of [["a"], ["a", "b", "c"]]) {
  Deno.test(`PendingShipping archives each write within 3 s after full restarts of ${names.length}`, async () => {
    await using cluster = await ArchivedCluster.open(names, {
      shardCount: names.length,
      retentionMs: 0,
    });
    await cluster.shipping();
    await cluster.run(2_000);
    const { past } = cluster.state();
    const written: string[] = [];
    for (let round = 0; round < 3; round++) {
      await cluster.start(names.map((name) => [name, cluster.kill(name)]));
      for (const key of ["x", "y"]) {
        written.push(await cluster.put(key, "1"));
        await cluster.run(3_000);
        deepEqual(await restorable(cluster, past), written);
      }
    }
    const [status] = names.flatMap((name) => cluster.status(name) ?? []);
    deepEqual([status.phase, status.isProtected, status.rpoMs], ["watching", true, 0]);
    deepEqual(await cluster.store.writes(past), []);
  });
}

Deno.test("PendingShipping keeps the writes of two clones apart", async () => {
  await using first = await ArchivedCluster.open(["a"]);
  await first.shipping();
  const shared = await first.put("shared", "1");
  await first.run(2_000);
  const { store } = first;
  const { past } = first.state();
  const image = first.kill("a");
  await using second = ArchivedCluster.closed(["a"], { store });
  await second.run(first.world.scheduler.nowMs + 300);
  const clones = [first, second];
  const written = [[shared], [shared]];
  for (const clone of clones) await clone.start([["a", image.fork()]]);
  for (let round = 0; round < 3; round++) {
    for (const [index, clone] of clones.entries()) {
      written[index].push(await clone.put(`k${index}`, "1"));
      await clone.run(1_500);
    }
  }
  deepEqual(await restorable(first, past), [shared]);
  const { ambiguous } = await selectPendingLogs(store);
  const found = ambiguous.map((log) => new TestStore(withPendingLog(store, log)).writes(past));
  deepEqual((await Promise.all(found)).sort(), written);
  // Neither has a piece in the timeline when the other one decides.
  const blocked = Promise.withResolvers<void>();
  store.beforePut = (name) => name.startsWith(`${past}/log/`) ? blocked.promise : undefined;
  for (let count = 0; count < 16; count++) for (const clone of clones) await clone.run(5_000);
  blocked.resolve();
  for (const clone of clones) await clone.run(2_000);
  deepEqual(clones.map((clone) => clone.state().began.reason), ["new", "cloned"]);
  deepEqual(await store.writes(past), written[0]);
});

Deno.test(
  "PendingShipping goes on while the timeline catches up with a backlog of several pieces",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const _ of share.of(numbersTo(1))) {
      await using cluster = await ArchivedCluster.open(["a"], { segmentSizeBytes: 4_194_304 });
      await cluster.shipping();
      await cluster.run(2_000);
      const { past } = cluster.state();
      await cluster.start([["a", cluster.kill("a")]]);
      const written: string[] = [];
      for (let count = 0; count < 100; count++) {
        written.push(await cluster.put("k", "x".repeat(200_000)));
        await cluster.run(130);
      }
      const blocked = Promise.withResolvers<void>();
      let putCount = 0;
      cluster.store.beforePut = (name) =>
        name.includes("/log/") && ++putCount === 2 ? blocked.promise : undefined;
      await cluster.until(() => putCount === 2);
      written.push(await cluster.put("k", "last"));
      await cluster.run(2_000);
      deepEqual(await restorable(cluster, past), written);
      blocked.resolve();
      const { node, scheduler, soon } = cluster.member();
      ok(await scheduler.until(node.archives.archived(target, soon)) > 0);
      deepEqual(await cluster.store.writes(past), written);
      equal(await withSelectedLogs(cluster.store), cluster.store);
    }
  }),
);

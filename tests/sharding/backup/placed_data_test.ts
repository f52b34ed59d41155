import { deepEqual, equal, rejects } from "node:assert/strict";
import { readLog } from "../../../sharding/backup/log_reader.ts";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import type { SimMember } from "../cluster/sim_members.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { all, keys, servingAt, setAll } from "../resharding/resharded_cluster.ts";
import { commit, moveTo, place, settle, unplacedCluster } from "../router/placed_cluster.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { type ArchivedCluster, target, TestStore } from "../../server/backup/archive_fixture.ts";
import type { DrillReport } from "../../../server/backup/archiving/archive_admin.ts";
import { isSweep } from "../../support/share.ts";

/** Opens a cluster that is protected. @returns It, its archiver, and the names of the other nodes. */
async function protectedCluster(): Promise<[ArchivedCluster, SimMember, string[]]> {
  const cluster = await unplacedCluster({ store: new TestStore() });
  const archiver = await cluster.shipping();
  await cluster.until(() => cluster.figures(archiver.name).isProtected);
  return [cluster, archiver, cluster.names.filter((name) => name !== archiver.name)];
}

function job({ node, scheduler }: SimMember, kind: "full" | "drill"): Promise<object> {
  return scheduler.until(node.archives.run(target, kind), 200_000);
}

async function archived({ node, scheduler, soon }: SimMember): Promise<void> {
  await scheduler.until(node.archives.archived(target, soon));
}

/** Returns the texts of all keys that the archive gives back for a version. */
async function restored(cluster: ArchivedCluster, to: number): Promise<(string | undefined)[]> {
  const disk = new MemoryDisk();
  await restoreFolder({
    ...{ store: cluster.store, folder: `${cluster.state().past}/`, to, disk, dataDirectory },
    ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
    nodeName: "node1",
  });
  await using node = await TestNode.openOn(disk, {});
  return await Promise.all(keys.map((key) => node.text(key)));
}

// Guarantee: AVL-3
Deno.test("An archiver that holds no shard, or some, ships, backs up and drills all", async () => {
  const [opened, archiver, others] = await protectedCluster();
  await using cluster = opened;
  const versions = [await setAll(cluster, "0")];
  const backUp = async (shards: readonly number[]) => {
    deepEqual(servingAt(cluster, archiver.name), shards);
    versions.push(await setAll(cluster, String(versions.length)));
    await job(archiver, "full");
    versions.push(await setAll(cluster, String(versions.length)));
    const { isPassed, reason, keyCount } = await job(archiver, "drill") as DrillReport;
    deepEqual([isPassed, reason, keyCount], [true, undefined, keys.length]);
  };
  await place(cluster, others);
  await backUp([]);
  await settle(cluster, { kind: "split", shard: 1 });
  await moveTo(cluster, 4, archiver.name);
  await backUp([4]);
  deepEqual(
    await cluster.store.writes(cluster.state().past),
    versions.flatMap((version) => keys.map((key) => `${key}@${version}`)),
  );
  for (const [at, to] of versions.entries()) {
    deepEqual(await restored(cluster, to), all(String(at)));
  }
});

Deno.test("readLog() of placed shards ends where the first shard does, and has nothing if one has nothing", async () => {
  const read = async (...parts: ([through: number, ...versions: number[]] | undefined)[]) => {
    const shards = parts.map((part) => ({
      ask: () =>
        Promise.resolve(
          part && { through: part[0], writes: part.slice(1).map((version) => ({ version })) },
        ),
    }));
    const retry = (_: unknown, attempt: () => unknown) => attempt();
    const placed = { reads: { isPlaced: true, shardsOf: () => shards, retry } };
    const reading = { placed, clock: new SystemClock(), owner: "test" } as never;
    const found = await readLog(reading, { after: 0, through: 9 });
    return found && [found.through, ...found.writes.map(({ version }) => version).sort()];
  };
  deepEqual(await read([9, 2, 5, 6], [5, 1, 5]), [5, 1, 2, 5, 5]);
  equal(await read([9, 2], undefined), undefined);
});

Deno.test(
  "A lease outlasts a slow store. If it is lost the backup fails, and the next one is whole",
  { ignore: !isSweep },
  async () => {
    const [opened, archiver, others] = await protectedCluster();
    await using cluster = opened;
    await place(cluster, others);
    await setAll(cluster, "0");
    /** Begins a full backup, and lets something happen before the store takes its first table. */
    const backUpDuring = async (happen: () => Promise<void>) => {
      // Each tree has tables that are read only afterwards.
      await setAll(cluster, "0");
      for (const name of others) await archiver.scheduler.until(cluster.member(name).node.flush());
      await setAll(cluster, "1");
      const gate = Promise.withResolvers<void>();
      let isWaiting = false;
      cluster.store.beforePut = (name) => {
        if (!name.includes("/backup/")) return;
        isWaiting = true;
        return gate.promise;
      };
      const running = archiver.node.archives.run(target, "full");
      running.catch(() => {});
      await cluster.until(() => isWaiting);
      await happen();
      gate.resolve();
      await archiver.scheduler.until(running, 200_000);
    };
    await backUpDuring(() => cluster.run(65_000));
    const restart = () => cluster.start([[others[1], cluster.kill(others[1])]]);
    await rejects(backUpDuring(restart), /has released its tables/);
    await rejects(backUpDuring(() => moveTo(cluster, 2, others[0])), { code: "no_leader" });
    await job(archiver, "full");
    const version = await commit(cluster, putText(keys[0], "1"));
    await archived(archiver);
    deepEqual(await restored(cluster, version), all("1"));
    equal(cluster.figures(archiver.name).isProtected, true);
  },
);

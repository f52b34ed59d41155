import { deepEqual, equal } from "node:assert/strict";
import type { Command } from "../../../../server/node/mod.ts";
import type { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { run } from "../../resharding/resharded_cluster.ts";
import {
  drop,
  inEachLayout,
  keysAt,
  loneCluster,
  putAll,
} from "../../../support/sharding/partitioned_cluster.ts";
import { commit, unplacedCluster } from "../../router/placed_cluster.ts";
import { withShare } from "../../../support/share.ts";

/** A little more than the time between two looks. */
const lookMs = 5_500;

function keepDays(keepMs: number): Command {
  const rule = { prefix: "e/", unit: "day", keepMicros: keepMs * 1_000 } as const;
  return { kind: "declare", declaration: { action: "set_partitions", ...rule } };
}

async function dropsAt(cluster: ArchivedCluster, name = "a"): Promise<string[]> {
  const { node, soon } = cluster.member(name);
  const { drops } = await cluster.world.scheduler.until(node.database.catalog(soon));
  return drops.map(({ prefix }) => prefix.slice("ke/".length));
}

Deno.test(
  "PartitionKeeper drops each old partition once, and again for keys that come late",
  inEachLayout(async (cluster) => {
    const kept = ["e/2026-10-31/a", "e/2026-11-01/a", "e/other", "f/2020-01-01"];
    await putAll(cluster, ["e/1999-01-01", "e/2026-10-30/a", "e/2026-10-30/b", ...kept]);
    await commit(cluster, keepDays(3_600_000));
    await cluster.run(2 * lookMs);
    deepEqual(await keysAt(cluster), kept);
    deepEqual(await dropsAt(cluster), ["1999-01-01", "2026-10-30"]);
    await putAll(cluster, ["e/2026-10-30/late"]);
    await cluster.run(lookMs);
    deepEqual(await keysAt(cluster), kept);
  }),
);

Deno.test("PartitionKeeper drops a partition ever more rarely while late keys keep coming", async () => {
  await using cluster = await loneCluster();
  await commit(cluster, keepDays(1));
  for (let count = 0; count < 20; count++) {
    await putAll(cluster, ["e/1999-01-01/late", `e/2000-01-${10 + count}`]);
    await cluster.run(lookMs);
  }
  const drops = await dropsAt(cluster);
  deepEqual([drops.filter((name) => name < "2").length, drops.length], [5, 25]);
  await cluster.run(20 * lookMs);
  deepEqual(await keysAt(cluster), []);
});

Deno.test("PartitionKeeper waits until a partition has ended so long ago", async () => {
  await using cluster = await loneCluster();
  await putAll(cluster, ["e/2026-10-31/a"]);
  await commit(cluster, keepDays(12_000));
  await cluster.run(11_000);
  deepEqual(await dropsAt(cluster), []);
  await cluster.run(lookMs);
  deepEqual(await keysAt(cluster), []);
});

Deno.test(
  "PartitionKeeper goes on at the next leader",
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    for (const lost of share.of([0, 1, 2])) {
      await using cluster = await unplacedCluster();
      await putAll(cluster, ["e/2026-10-31/a"]);
      await commit(cluster, keepDays(6_000));
      cluster.kill(cluster.names[lost]);
      await cluster.run(2 * lookMs);
      deepEqual(await dropsAt(cluster, cluster.names[(lost + 1) % 3]), ["2026-10-31"]);
    }
  }),
);

Deno.test("a drop by age that is not due changes no shard", async () => {
  await using cluster = await loneCluster(3);
  const keys = ["a", "b", "c", "d", "e", "f"].map((rest) => `e/2026-10-31/${rest}`);
  const foundAt = await putAll(cluster, keys);
  await commit(cluster, keepDays(3_600_000));
  equal((await run(cluster, drop("e/2026-10-31", foundAt))).outcome, "condition_failed");
  deepEqual(await keysAt(cluster), keys);
  await commit(cluster, keepDays(1));
  await commit(cluster, drop("e/2026-10-31", foundAt));
  await putAll(cluster, keys);
  equal((await run(cluster, drop("e/2026-10-31", foundAt))).outcome, "condition_failed");
  deepEqual(await keysAt(cluster), keys);
});

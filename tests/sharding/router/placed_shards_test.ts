import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { all, keys, servingAt, setAll, textsAt } from "../resharding/resharded_cluster.ts";
import { drop } from "../../support/sharding/partitioned_cluster.ts";
import {
  commit,
  eventsThrough,
  holdersOf,
  join,
  moveTo,
  placedCluster,
  restart,
  settle,
  textOf,
  watchAt,
} from "./placed_cluster.ts";
import { compareWithMembers, shardProgress } from "../../support/server/node_inspection.ts";

Deno.test("A node without shards tells its figures, checks its folder, and refuses VACUUM, also after a restart", async () => {
  await using cluster = await placedCluster();
  for (const value of ["0", "1"]) {
    const version = await setAll(cluster, value);
    const { node, scheduler, soon } = cluster.member();
    deepEqual(await textsAt(cluster), all(value));
    const { shards, tree, commands, time } = node.statistics();
    deepEqual([shards.heldCount, tree, commands], [0, undefined, undefined]);
    ok(time.closedVersion >= version);
    const { problems, tableCount } = await scheduler.until(node.check());
    deepEqual([problems, tableCount], [[], 0]);
    equal((await scheduler.until(compareWithMembers(node, soon))).comparedCount, 0);
    throws(() => node.checkVacuum(), { code: "no_shard" });
    await rejects(node.vacuum(), { code: "no_shard" });
    await rejects(node.vacuumReport(), { code: "no_shard" });
    if (value === "0") await restart(cluster, "a");
  }
});

Deno.test("PlacedShards.applied() tells of a retention rule before its client is answered", async () => {
  await using cluster = await placedCluster();
  const { database } = cluster.member().node;
  const rules = () => database.retention().rules.map(({ prefix, term }) => [prefix, term]);
  const rule = { kind: "duration", retentionMicros: 3_600_000_000 } as const;
  await commit(cluster, { kind: "retention", prefix: "kept", rule });
  deepEqual(rules(), [["kept", rule]]);
  const longer = { ...rule, retentionMicros: 7_200_000_000 };
  await commit(cluster, { kind: "retention", prefix: "kept", rule: longer });
  deepEqual(rules(), [["kept", longer]]);
});

Deno.test("A data node that joins placed shards serves at once, and can take one", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  await join(cluster, "d", "data");
  deepEqual([servingAt(cluster, "d"), await textsAt(cluster, "d")], [[], all("0")]);
  const watch = await watchAt(cluster, "d");
  await moveTo(cluster, 1, "d");
  const version = await setAll(cluster, "1");
  deepEqual([holdersOf(cluster, 1), await textsAt(cluster)], [["d"], all("1")]);
  equal((await eventsThrough(cluster, watch, version)).length, keys.length);
  watch.close();
});

Deno.test("A learner has all placed shards, and gives them up once it is promoted", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  await join(cluster, "d", "learner");
  deepEqual([servingAt(cluster, "d"), await textsAt(cluster, "d")], [[1, 2], all("0")]);
  await settle(cluster, { kind: "promote", name: "d" });
  await cluster.until(() => [1, 2].every((shard) => holdersOf(cluster, shard).length === 1));
  await setAll(cluster, "1");
  deepEqual(await textsAt(cluster, "d"), all("1"));
});

Deno.test("A witness is asked for no data, and keeps VACUUM from no placed shard", async () => {
  await using cluster = await placedCluster({ retentionMs: 100 });
  await join(cluster, "d", "witness");
  await moveTo(cluster, 1, "c");
  const version = await setAll(cluster, "0");
  const { node: { database }, scheduler, soon } = cluster.member();
  const freshness = { kind: "eventual", sessionVersion: version } as const;
  for (const key of keys.slice(0, 6)) {
    equal(textOf((await scheduler.until(database.get(key, { ...soon, freshness }))).value), "0");
  }
  for (let count = 0; count < 3; count++) {
    await cluster.run(2_000);
    await setAll(cluster, "1");
  }
  equal(cluster.member("d").node.cluster.holdsData, false);
  await rejects(textsAt(cluster, "a", version), { code: "version_vacuumed" });
});

Deno.test("A node without shards goes on with the other replicas once a leader is lost", async () => {
  await using cluster = await placedCluster();
  await join(cluster, "d", "data");
  await settle(cluster, { kind: "drain", name: "a" });
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  deepEqual(holdersOf(cluster, 1), ["b", "c", "d"]);
  const watch = await watchAt(cluster, "a");
  await setAll(cluster, "0");
  const [leader] = [...cluster.members.values()]
    .filter(({ node }) => shardProgress(node).some(({ isLeader }) => isLeader));
  cluster.kill(leader.name);
  deepEqual(await textsAt(cluster), all("0"));
  const events = await eventsThrough(cluster, watch, await setAll(cluster, "1"));
  equal(events.length, 2 * keys.length);
  watch.close();
});

Deno.test("Nodes tell each other of their shards without the drops", async () => {
  await using cluster = await placedCluster();
  const transport = cluster.world.hub.nodes.get("b");
  ok(transport !== undefined);
  const send = transport.send.bind(transport);
  // A settled node sends its full report once in two seconds.
  const sentInTwoSeconds = async () => {
    await cluster.run(3_000);
    let sizeBytes = 0;
    transport.send = (target, frame, lane) => {
      sizeBytes += frame.length;
      return send(target, frame, lane);
    };
    await cluster.run(2_000);
    return sizeBytes;
  };
  const before = await sentInTwoSeconds();
  await commit(cluster, drop("x".repeat(2_000)));
  const after = await sentInTwoSeconds();
  ok(before > 0 && after < before + 2_000, `${before}, then ${after}`);
});

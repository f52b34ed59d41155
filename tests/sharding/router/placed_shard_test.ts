import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import type { ShardReport } from "../../../sharding/router/neighbours.ts";
import {
  PlacedShard,
  type PlacedShardConfig,
  reachKind,
} from "../../../sharding/router/placed_shard.ts";
import { identity, putText, transaction } from "../../support/sharding/entry_building.ts";
import {
  all,
  keys,
  run,
  servingAt,
  setAll,
  text,
  textsAt,
} from "../resharding/resharded_cluster.ts";
import {
  commit,
  holdersOf,
  keysIn,
  moveTo,
  place,
  placedCluster,
  settle,
  textOf,
  unplacedCluster,
} from "./placed_cluster.ts";

/** A shard on the nodes 2, 3 and 4, as node 1 knows it. */
function distant(
  isThere: (nodeId: number) => boolean = () => true,
  response?: unknown,
): PlacedShard {
  const config = {
    nodeId: 1,
    neighbours: { isThere, whileThere: (_, answer) => answer },
    holders: { ask: (_node, _call, _options) => Promise.resolve(response) },
    following: new Set(),
  } as PlacedShardConfig;
  const placement = { nodes: [2, 3, 4], holders: [2, 3, 4], revision: 1 };
  return new PlacedShard(config, { groupId: 2, start: 0, end: 9, placement }, 10);
}

const report = (term: number, closedVersion: number) => ({ term, closedVersion }) as ShardReport;

Deno.test("PlacedShard.hear() believes the leader of the newest term, and never closes less", () => {
  const shard = distant();
  let changeCount = 0;
  shard.observe({ roleChanged: () => changeCount++ });
  const heard = (nodeId: number, told: ShardReport | undefined) => {
    shard.hear(nodeId, told);
    return [shard.leaderId, shard.closedVersion];
  };
  deepEqual(heard(2, report(1, 20)), [2, 20]);
  deepEqual(heard(3, report(2, 15)), [3, 20]);
  deepEqual(heard(2, report(1, 20)), [3, 20]);
  deepEqual(heard(2, undefined), [3, 20]);
  deepEqual(heard(3, undefined), [undefined, 20]);
  equal(changeCount, 2);
});

Deno.test("PlacedShard discards what was closed behind a fence once the shard follows", async () => {
  const fenced = { ...report(1, 90), stage: { id: 7, phase: "fenced" } } as const;
  const following = { ...report(1, 20), stage: { id: 7, phase: "following" } } as const;
  const shard = distant(undefined, fenced);
  const heard = (told: ShardReport): unknown => {
    shard.hear(2, told);
    return [shard.closedVersion, shard.isFollowing];
  };
  await shard.ask(reachKind, 50, { deadlineMs: 0 });
  deepEqual([fenced, following, fenced].map(heard), [[90, false], [20, true], [20, true]]);
  await rejects(shard.ask(reachKind, 50, { deadlineMs: 0 }), { code: "not_leader" });
  const open = { ...report(1, 99), stage: { id: 7, phase: "open" } } as const;
  deepEqual([open, following].map(heard), [[99, false], [99, false]]);
});

Deno.test("PlacedShard.holderFor() names the leader, or for stale reads each holder that is there", () => {
  const there = new Set([2, 3]);
  const shard = distant((nodeId) => there.has(nodeId));
  shard.hear(3, report(1, 0));
  const asked = (kind: "linearizable" | "eventual") =>
    [1, 2].map(() => shard.holderFor({ freshness: { kind } })).sort();
  deepEqual([asked("linearizable"), asked("eventual")], [[3, 3], [2, 3]]);
  there.delete(3);
  deepEqual(asked("linearizable"), [2, 2]);
  there.clear();
  throws(() => asked("eventual"), { code: "not_leader" });
});

Deno.test("PlacedShard.run() takes every kind of write from a node without shards", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, soon, scheduler } = cluster.member();
  const [[first], [second]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const version = await setAll(cluster, "1");
  const adding = transaction({ mutations: keys.map((key) => ({ op: "add", key, operand: 1 })) });
  await commit(cluster, { kind: "delete_range", range: {}, keyCountMax: 99 });
  const answer = await run(cluster, adding, identity(1, 1));
  deepEqual(await run(cluster, adding, identity(1, 1)), answer);
  const failing = await run(cluster, { ...adding, checks: [{ key: second, version }] });
  deepEqual([failing.outcome, await textsAt(cluster)], ["check_failed", all("1")]);
  await commit(cluster, putText(first, "other"));
  await commit(cluster, { kind: "revert", key: first, toVersion: version });
  const results = await scheduler.until(database.batch([
    { op: "get", key: first },
    ...["x", "y", "z"].map((value) => ({ op: "set" as const, key: second, value: text(value) })),
    { op: "get", key: second },
    { op: "delete", key: first },
  ], soon));
  deepEqual(
    results.map((one) => one.kind === "read" ? textOf(one.result.value) : one.kind),
    ["1", "write", "write", "write", "z", "write"],
  );
  const removed = await run(cluster, { kind: "delete_range", range: {}, keyCountMax: 99 });
  ok(removed.outcome === "committed");
  deepEqual([removed.deletedCount, await textsAt(cluster)], [keys.length - 1, []]);
});

// Guarantee: AVL-3
Deno.test("Clients of all nodes see no error while shards are placed, leave, come back, split and merge", async () => {
  await using cluster = await unplacedCluster();
  let isOver = false;
  const add = async (name: string, some: readonly string[]) => {
    const command = transaction({ mutations: some.map((key) => ({ op: "add", key, operand: 1 })) });
    let count = 0;
    for (const member = cluster.member(name); !isOver; await member.clock.sleep(150)) {
      const { database } = member.node;
      equal((await database.run(command, member.soon)).outcome, "committed");
      equal(textOf((await database.get(some[0], member.soon)).value), String(++count));
      const { values } = await database.getMany(some, member.soon);
      deepEqual(values.map(textOf), some.map(() => String(count)));
    }
    return some.map(() => String(count));
  };
  const adding = Promise.all(
    cluster.names.map((name, at) => add(name, keys.slice(at * at, (at + 1) ** 2))),
  );
  // It fails once the nodes close, if the test has failed before.
  adding.catch(() => {});
  await place(cluster, ["b", "c"]);
  await moveTo(cluster, 1, "a");
  await moveTo(cluster, 1, "b");
  deepEqual(cluster.names.map((name) => servingAt(cluster, name)), [[], [1], [2]]);
  await settle(cluster, { kind: "split", shard: 1 });
  await settle(cluster, { kind: "merge", shards: [4, 2] });
  isOver = true;
  const counts = await cluster.world.scheduler.until(adding);
  deepEqual([3, 5].map((shard) => holdersOf(cluster, shard).length), [1, 1]);
  for (const name of cluster.names) deepEqual(await textsAt(cluster, name), counts.flat());
});

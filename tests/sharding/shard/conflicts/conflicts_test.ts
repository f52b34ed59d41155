import { deepEqual, equal, ok } from "node:assert/strict";
import type { Conflict } from "../../../../server/node/mod.ts";
import type { Watch } from "../../../../sharding/shard/api/database.ts";
import { ConflictingCluster, lateRank } from "../../../support/sharding/conflicting_cluster.ts";
import {
  eventsThrough,
  placedCluster,
  textOf,
  unplacedCluster,
  watchAt,
} from "../../router/placed_cluster.ts";

/** Of two shards, one has the first two and the last. */
const keys = ["k1", "k2", "k3", "k4", "k5", "ka"];
const layouts = {
  "one shard": () => unplacedCluster({ shardCount: 1 }),
  "several shards": unplacedCluster,
  "placed shards": placedCluster,
};

for (const [layout, open] of Object.entries(layouts)) {
  Deno.test(`Conflicts are listed, marked, watched and decided on ${layout}`, async () => {
    await using cluster = await open();
    const member = cluster.member("a");
    const { database } = member.node;
    const until = <Answer>(call: Promise<Answer>) => member.scheduler.until(call);
    const east = new ConflictingCluster(database, () => member.soon);
    deepEqual(await until(east.conflicts()), []);
    await until(east.link());
    let from = 0;
    for (const key of ["other", ...keys]) from = await until(east.put(key, "mine"));
    const watches = async () => [
      await watchAt(cluster, "a", { from, withConflicts: true }),
      await watchAt(cluster, "a", { from }),
    ];
    const live = await watches();
    await until(east.arrive(keys, "first"));
    await until(east.arrive("k2", "second"));
    await until(east.arrive(["k3", "k4", "ka"], null, { rank: lateRank }));
    await until(east.arrive("k5", "late", { rank: lateRank }));

    const all = await until(east.conflicts());
    const lineOf = ({ key, shown, lost }: Conflict) =>
      `${key} ${shown.cluster} ${textOf(shown.value)} > ${lost.cluster} ${textOf(lost.value)}`;
    const beaten = (key: string, text?: string) =>
      ["east mine", "west first"].map((lost) => `${key} west ${text} > ${lost}`);
    deepEqual(all.map(lineOf), [
      "k1 east mine > west first",
      "k2 east mine > west first",
      "k2 east mine > west second",
      ...beaten("k3"),
      ...beaten("k4"),
      ...beaten("k5", "late"),
      ...beaten("ka"),
    ]);
    for (const [limit, sizeBytesMax, longest] of [[2, 1e6, 2], [9, 1, 2]]) {
      const paged: Conflict[] = [];
      for (let hasMore = true; hasMore;) {
        const question = {
          range: { start: "k2", end: "ka" },
          after: paged.at(-1),
          limit,
          sizeBytesMax,
        };
        const page = await until(database.read("conflicts", question, member.soon));
        ok(page.conflicts.length >= 1 && page.conflicts.length <= longest);
        paged.push(...page.conflicts);
        hasMore = page.hasMore;
      }
      deepEqual(paged.map(lineOf), all.slice(1, -2).map(lineOf));
    }

    // The marker of k2 changes, but has nothing new.
    for (const { key, name } of all.slice(0, 2)) {
      await until(east.commit({ kind: "resolve", key, name, take: "shown" }));
    }
    const marks = [];
    for (const key of ["k1", "k2", "k3", "other"]) {
      marks.push((await until(database.get(key, member.soon))).hasConflicts);
    }
    deepEqual(marks, [false, true, true, undefined]);
    const { versions } = await until(database.history("k3", { ...member.soon, limit: 9 }));
    deepEqual(versions.map(({ kind, cluster }) => [kind, cluster]), [
      ["delete", "west"],
      ["set", undefined],
    ]);

    const last = await until(east.put("k1", "last"));
    const told = async (watch: Watch) => {
      const events = await eventsThrough(cluster, watch, last);
      watch.close();
      return events.map(({ kind, key, cluster = "" }) => `${kind} ${key} ${cluster}`.trim()).sort();
    };
    const changes = ["delete k3 west", "delete k4 west", "delete ka west", "set k1", "set k5 west"];
    const conflicts = [...keys, ...keys.slice(1)].sort().map((key) => `conflict ${key}`);
    for (const pair of [live, await watches()]) {
      deepEqual(await Promise.all(pair.map(told)), [[...conflicts, ...changes], changes]);
    }
    equal((await until(east.conflicts())).length, all.length - 2);
  });
}

Deno.test("A conflict on a placed shard has its merged document, even beyond the size of a page", async () => {
  await using cluster = await placedCluster();
  const member = cluster.member("a");
  const until = <Answer>(call: Promise<Answer>) => member.scheduler.until(call);
  const { database } = member.node;
  const east = new ConflictingCluster(database, () => member.soon);
  await until(east.link({ kind: "merge" }));
  for (const key of keys) await until(east.put(key, '{"a":1,"b":1}'));
  await until(east.arrive(keys, '{"a":2}', { kind: "fields" }));
  for (const sizeBytesMax of [1e6, 1]) {
    const found: Conflict[] = [];
    for (let hasMore = true; hasMore;) {
      const question = { range: {}, after: found.at(-1), limit: 9, sizeBytesMax, withMerged: true };
      const page = await until(database.read("conflicts", question, member.soon));
      found.push(...page.conflicts);
      hasMore = page.hasMore;
    }
    deepEqual(found.map(({ merged }) => textOf(merged)), keys.map(() => '{"a":2,"b":1}'));
  }
});

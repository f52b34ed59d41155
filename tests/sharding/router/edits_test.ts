/**
 * Patches and the other edits on the commit paths of a cluster, and together with other features.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import type { Command, CommandResult } from "../../../sharding/shard/api/database.ts";
import type { Mutation } from "../../../sharding/shard/commands/mutation.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { ArchivedCluster, target, TestStore } from "../../server/backup/archive_fixture.ts";
import { LinkedClusters } from "../../server/links/linked_clusters.ts";
import { PatchClient } from "../../server/api/routes/keys/patch_client.ts";
import { application } from "../../support/server/application.ts";
import { harness, idleNode } from "../../support/server/harness.ts";
import { putJson, transaction } from "../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import {
  buildUnique,
  checkClaims,
  putUser,
  told,
  user,
} from "../../support/sharding/unique_users.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { reshard, run } from "../resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  keysIn,
  placedCluster,
  textOf,
  unplacedCluster,
  watchAt,
} from "./placed_cluster.ts";

const hourMicros = 3_600_000_000;

function merge(key: string, patch: unknown, rest: object = {}): Mutation {
  return { op: "merge", key, patch: new TextEncoder().encode(JSON.stringify(patch)), ...rest };
}

function increment(key: string): Mutation {
  return { op: "field_add", key, field: ["v"], digits: "1" };
}

function mutate(...mutations: Mutation[]): Command {
  return transaction({ mutations });
}

/** Runs commands at once, on all nodes in turn. */
function race(cluster: ArchivedCluster, commands: readonly Command[]): Promise<CommandResult[]> {
  const members = [...cluster.members.values()];
  return cluster.world.scheduler.until(Promise.all(commands.map((command, at) => {
    const { node, soon } = members[at % members.length];
    return node.database.run(command, soon);
  })));
}

async function valueOf(cluster: ArchivedCluster, key: string) {
  const { node, soon, scheduler } = cluster.member();
  return (await scheduler.until(node.database.get(key, soon))).value;
}

for (const open of [unplacedCluster, placedCluster]) {
  // Guarantee: PAT-1
  Deno.test(`Contended edits of two shards lose no update and keep the TTL: ${open.name}`, async () => {
    await using cluster = await open();
    const keys = [0, 1].map((place) => keysIn(cluster, place)[0]);
    await commit(
      cluster,
      mutate(...keys.map((key): Mutation => ({ op: "set", key, value: user(0, hourMicros) }))),
    );
    const expiry = (await valueOf(cluster, keys[0]))?.expiresAt;
    const results = await race(
      cluster,
      Array.from({ length: 12 }, (_, at) => {
        const [one, other] = at % 2 === 0 ? keys : keys.toReversed();
        const mutations = [
          increment(one),
          increment(other),
          merge(other, { [at]: 1 }, { isReturned: true }),
        ];
        if (at % 4 === 3) mutations.push(merge("absent", {}));
        return transaction({ mutations, reads: [one] });
      }),
    );
    ok(
      [...cluster.members.values()].some(({ node }) =>
        (node.statistics().commands?.decide_member ?? 0) > 1
      ),
    );
    deepEqual(
      results.map(({ outcome }) => outcome === "patch_failed"),
      results.map((_, at) => at % 4 === 3),
    );
    const committed = results.filter((one) => one.outcome === "committed")
      .sort((left, right) => left.version - right.version);
    deepEqual(
      committed.map((
        { numbers = [], reads },
      ) => [...numbers, ...reads.map((read) => JSON.parse(textOf(read) ?? "").v)]),
      committed.map((_, at) => [at + 1, at + 1, at + 1, at]),
    );
    const values = [await valueOf(cluster, keys[0]), await valueOf(cluster, keys[1])];
    deepEqual(values.map((value) => value?.expiresAt), [expiry, expiry]);
    equal(
      Object.keys(Object.assign({}, ...values.map((value) => JSON.parse(textOf(value) ?? ""))))
        .length,
      10,
    );
  });

  Deno.test(`Edits maintain a unique index: ${open.name}`, async () => {
    await using cluster = await open();
    await buildUnique(cluster);
    const keys = ["a", "b", "c", "d", "e", "f"].map((name) => `u/${name}`);
    for (const [at, key] of keys.entries()) await commit(cluster, putUser(key.slice(2), at));
    for (
      const edit of [
        increment("u/a"),
        merge("u/a", { v: 1 }),
        { op: "overwrite", key: "u/a", value: user(1) } as const,
      ]
    ) {
      equal(told(await run(cluster, mutate(edit))), "u/b");
    }
    const results = await race(
      cluster,
      keys.map((key) => mutate(merge(key, { v: "x" }, { isReturned: true }))),
    );
    deepEqual(results.flatMap((one) => one.outcome === "committed" ? one.reads.map(textOf) : []), [
      '{"v":"x"}',
    ]);
    const condition = { kind: "version", versions: [(await valueOf(cluster, "u/a"))?.version] };
    const swaps = await race(cluster, keys.map((v) => mutate(merge("u/a", { v }, { condition }))));
    deepEqual(swaps.map(told).sort(), [
      "committed",
      ...keys.slice(1).map(() => "condition_failed"),
    ]);
    await checkClaims(cluster);
  });
}

Deno.test("Watches, history and restores have the whole document after each edit, across a split", async () => {
  await using cluster = await unplacedCluster({ store: new TestStore(), shardCount: 1 });
  const archiver = await cluster.shipping();
  await cluster.until(() => cluster.figures(archiver.name).isProtected);
  const { node: { database }, scheduler } = cluster.member();
  const watch = await watchAt(cluster, "a");
  const versions = [await commit(cluster, putJson("k", { v: 1 }))];
  const request = { id: new Uint8Array(16).fill(1), fingerprint: new Uint8Array(16) };
  const returning = mutate(merge("k", { w: 2 }, { isReturned: true }));
  const first = await run(cluster, returning, request);
  ok(first.outcome === "committed");
  await reshard(cluster, { kind: "split", shard: 1 });
  versions.push(first.version, await commit(cluster, mutate(increment("k"))));
  const again = await run(cluster, returning, request);
  const texts = ['{"v":1}', '{"v":1,"w":2}', '{"v":2,"w":2}'];
  deepEqual(again.outcome === "committed" && [again.version, textOf(again.reads[0])], [
    first.version,
    texts[1],
  ]);
  deepEqual(
    (await eventsThrough(cluster, watch, versions[2])).map(({ value }) => textOf(value)),
    texts,
  );
  watch.close();
  const history = await scheduler.until(
    database.history("k", { ...cluster.member().soon, limit: 9 }),
  );
  deepEqual(history.versions.map(({ value }) => textOf(value)).reverse(), texts);
  await scheduler.until(archiver.node.archives.archived(target, archiver.soon));
  for (const [at, to] of versions.entries()) {
    const disk = new MemoryDisk();
    await restoreFolder({
      ...{ store: cluster.store, folder: `${cluster.state().past}/`, to, disk, dataDirectory },
      ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
      nodeName: "node1",
    });
    await using node = await TestNode.openOn(disk, {});
    equal(await node.text("k"), texts[at]);
  }
});

Deno.test("Concurrent edits in linked clusters follow the conflict policy of their prefix", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const sites = [all.site("east"), all.site("west")];
  const [east, west] = sites.map(({ database, links }) => {
    const context = {
      ...harness().server.context,
      database,
      clock: all.clock,
      node: idleNode({ links }),
    };
    const { app } = application(context);
    return new PatchClient((url, init) => app.request(url, init));
  });
  await all.link("east", "west");
  await all.settled();
  const policies = ["last", "both", "merge", "home"];
  for (const policy of policies) {
    const body = JSON.stringify({ policy, home: policy === "home" ? "east" : undefined });
    const headers = { "content-type": "application/json" };
    const set = await east.send("PUT", `admin/conflicts?prefix=${policy}`, { body, headers });
    equal(set.status, 200, set.text);
    await east.put(policy, '{"n":1,"p":1.10}');
  }
  await all.settled();
  all.cut("east", "west");
  for (const key of policies) {
    const added = await east.mutate({ op: "add", key, field: "n", value: 1 });
    equal(added.json.reason, key === "home" ? undefined : "linked_field_add");
    if (key !== "home") equal((await east.merge(key, '{"n":2}')).status, 200);
    await all.clock.sleep(10);
    equal((await west.merge(key, '{"w":1}')).json.code, key === "home" ? "not_home" : undefined);
  }
  all.heal();
  await all.settled();
  const later = '{"n":1,"p":1.10,"w":1}';
  for (const site of sites) {
    deepEqual(await site.texts(), {
      last: later,
      both: later,
      merge: '{"n":2,"p":1.10,"w":1}',
      home: '{"n":2,"p":1.10}',
    });
  }
  ok((await east.get("both")).headers.has("ankylo-conflicts"));
  const add = { op: "add", key: "counter", value: 1 };
  // Equal results conflict too.
  all.cut("east", "west");
  for (const client of [east, west]) {
    equal((await client.merge("merge", '{"n":3}')).status, 200);
  }
  all.heal();
  await all.settled();
  const { json, headers } = await east.get("merge");
  deepEqual([json.n, headers.has("ankylo-conflicts")], [3, true]);
  const operations = [add, { ...add, key: "last", field: "n" }];
  const { results } = JSON.parse((await west.post("batch", { operations })).text);
  deepEqual([results[0].status, results[1].reason], [200, "linked_field_add"]);
});

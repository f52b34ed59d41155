import { deepEqual, equal, ok } from "node:assert/strict";
import { Leader } from "../../../../sharding/shard/replica/leader.ts";
import { fewOf } from "../../../support/share.ts";
import { isResharded } from "../resharding_operator.ts";
import {
  checkedEntryCount,
  deletionCommitCount,
  keysOf,
  LeaseCluster,
  withLoadLimit,
} from "./lease_cluster.ts";

const keys = keysOf("k/", 150);
/** Every fifth key has no lease. */
const leased = keys.filter((_, at) => at % 5 !== 0);
const queries = [
  "index=tags&where=tags=2&count_only",
  "index=tags&where=tags>=1&order=-tags&limit=40",
  "index=tags&group=tags",
  "index=a,b&group=a,b",
  "index=a,b&where=a=1&order=-b&limit=15&select=b",
  "index=a,b&where=a>0&limit=60&reverse&keys_only",
  "index=id&where=id=7",
];
const upsets = [
  { kind: "split", shard: 1 },
  { kind: "failover" },
  { kind: "merge", shards: [1, 2] },
  { kind: "rebalance", replicaCount: 1 },
] as const;

/** Holds each command that collapses a key until the next `pass`. */
function gateOfCollapses() {
  const { run: original } = Leader.prototype;
  const waiting: (() => void)[] = [];
  const pass = () => waiting.splice(0).map((resolve) => resolve()).length;
  Leader.prototype.run = function (offer, options) {
    const { entries, writes } = offer.touched;
    const run = () => original.call(this, offer, options);
    if (entries?.length !== 0 || writes.length > 1 || !keys.includes(writes[0])) return run();
    return new Promise<void>((resolve) => waiting.push(resolve)).then(run);
  };
  return { pass, [Symbol.dispose]: () => void (Leader.prototype.run = original) };
}

/** Returns all pages of a query, and its version. */
async function pagesOf(cluster: LeaseCluster, query: string) {
  let page = await cluster.ok(`GET kv?prefix=k/&${query}`);
  const { versionstamp, count, groups, entries = [] } = page;
  while (page.cursor) {
    page = await cluster.ok(`GET kv?cursor=${page.cursor}`);
    entries.push(...page.entries);
  }
  return { versionstamp, count, groups, entries };
}

/** Compares the results of indexes with those of scans. Returns the version of the last. */
async function compareQueries(cluster: LeaseCluster, suffix = ""): Promise<string> {
  let version = "";
  for (const query of queries) {
    const found = await pagesOf(cluster, query + suffix);
    version = found.versionstamp;
    const scan = `${query.replace(/^index=[^&]+/, "index=none")}&at=${version}`;
    deepEqual(found, await pagesOf(cluster, scan), query);
  }
  return version;
}

for (const upset of fewOf(1, upsets)) {
  Deno.test(`queries stay right through a ${upset.kind} while a lease is collapsing`, async () => {
    using _ = withLoadLimit(4_096);
    using gate = gateOfCollapses();
    using cluster = await LeaseCluster.open({ shardCount: upset.kind === "split" ? 1 : 2 });
    const { scheduler, members } = cluster;
    const lease = await cluster.grant("1h");
    await cluster.ok("POST txn", {
      mutations: keys.map((key, id) => ({
        op: "set",
        key,
        value: { id, a: id % 3, b: id % 7, tags: [id % 4, id % 11] },
        ...leased.includes(key) && { lease },
      })),
    });
    for (const fields of ["tags", "a,b", "id"]) {
      await cluster.ok(`PUT admin/indexes?prefix=k/&fields=${fields}`, { unique: fields === "id" });
    }
    await scheduler.run(3_000);
    const expandedCount = await checkedEntryCount(cluster);
    const { keeper } = cluster;
    const via = members.find((member) => member !== keeper) ?? keeper;
    const advance = async (ms: number) => {
      gate.pass();
      await scheduler.run(ms);
    };
    void cluster.send(`DELETE leases/${lease}`, { via });
    for (let count = 0; count < 4; count++) await advance(50);
    ok(await checkedEntryCount(cluster) < expandedCount);
    const midway = await compareQueries(cluster);
    equal((await cluster.call("PUT kv/k/new", { body: { id: 1 } })).status, 409);

    if (upset.kind === "failover") {
      gate.pass();
      await scheduler.run(1);
      keeper.kill();
      await scheduler.run(3_000);
      keeper.start();
    } else {
      const ordered = via.node?.cluster.run(upset, via.deadline(5_000));
      ok((await scheduler.until(Promise.resolve(ordered)))?.isDone);
      for (let count = 0; count < 2; count++) await advance(100);
      while (!await scheduler.until(isResharded(members))) await scheduler.run(200);
    }
    await scheduler.run(2_000);
    equal((await cluster.keys()).length, keys.length);
    // Both are collapsed. The first leaves its lease.
    await cluster.ok(`PUT kv/${leased[0]}`, { id: 1, a: 1, tags: [2, 3] });
    await cluster.ok(
      `PATCH kv/${leased[1]}`,
      { a: 1, tags: [2, 50] },
      { headers: { "content-type": "application/merge-patch+json" } },
    );
    await checkedEntryCount(cluster);
    await compareQueries(cluster);

    for (let count = 0; count < 200 && (await cluster.keys()).length === keys.length; count++) {
      await advance(100);
    }
    const gone = leased.slice(1);
    deepEqual(await cluster.keys(), keys.filter((key) => !gone.includes(key)));
    equal(await deletionCommitCount(cluster, gone), 1);
    await checkedEntryCount(cluster);
    await compareQueries(cluster);
    await compareQueries(cluster, `&at=${midway}`);
    await cluster.ok("PUT kv/k/new", { id: 2 });
    equal((await cluster.call("PUT kv/k/newer", { body: { id: 1 } })).status, 409);
  });
}

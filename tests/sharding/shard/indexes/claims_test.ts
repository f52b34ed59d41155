import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { createHash } from "node:crypto";
import { type Command, ShardError } from "../../../../server/node/mod.ts";
import { checkFolderIndexes } from "../../../../server/node/index_check.ts";
import { decodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { Leader } from "../../../../sharding/shard/replica/leader.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { ByteWriter, SeededRandom } from "../../../../storage/env/mod.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { createIndex, identity, transaction } from "../../../support/sharding/entry_building.ts";
import { order, reshard, run, text } from "../../resharding/resharded_cluster.ts";
import { drop, keysAt, loneCluster } from "../../../support/sharding/partitioned_cluster.ts";
import { commit, place, placedCluster, restart, settled } from "../../router/placed_cluster.ts";
import { dataDirectory } from "../../../support/sharding/test_node.ts";
import {
  buildUnique,
  builtIndex,
  checkClaims,
  createUnique,
  expectAll,
  putUser,
  setUsers,
  told,
  user,
} from "../../../support/sharding/unique_users.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { temporaryOn } from "../../../server/node/folder_files.ts";

const names = [..."abcdefgh"];

async function writesInEveryWay(cluster: ArchivedCluster): Promise<void> {
  const first = await commit(cluster, putUser("a", 1));
  await buildUnique(cluster);
  const revert = { kind: "revert", key: "u/a", toVersion: first } as const;
  const open = { ...text('{"v":2'), contentType: "application/json" };
  const append = (rest: string) =>
    transaction({ mutations: [{ op: "append", key: "u/open", value: text(rest) }] });
  const stamp = (v: number, key = "u/s") => ({ op: "set_stamped", key, value: user(v) } as const);
  await expectAll(cluster, [
    ...names.slice(1).map((name) => [putUser(name, 1), "u/a"] as const),
    [{ ...putUser("b", 1), condition: { kind: "exists" } }, "condition_failed"],
    ...names.map((name) =>
      [{ ...setUsers({ z: 1 }), checks: [{ key: name, version: 1 }] }, "check_failed"] as const
    ),
    [{ ...putUser("b", 2), condition: { kind: "absent" } }],
    [{ kind: "put", key: "outside", value: user(1) }],
    [setUsers({ a: 2, b: 1 })],
    [revert, "u/b"],
    [setUsers({ a: 2, c: 2 }), "u/a"],
    [setUsers({ b: undefined, c: 1 })],
    [{ kind: "delete", key: "u/c" }],
    [revert],
    [putUser("b", 1), "u/a"],
    [putUser("b", 2)],
    [{ kind: "put", key: "u/open", value: open }],
    [append("}"), "u/b"],
    [append("0}")],
    [putUser("c", 20), "u/open"],
    [transaction({ mutations: [stamp(1)] }), "u/a"],
  ]);
  for (const name of names) {
    equal((await run(cluster, setUsers({ x: 3, [`${name}2`]: 3 }))).outcome, "not_unique");
    const stamps = [stamp(3), stamp(3, `u/${name}`)];
    equal((await run(cluster, transaction({ mutations: stamps }))).outcome, "not_unique");
  }
  deepEqual(await keysAt(cluster), ["outside", "u/a", "u/b", "u/open"]);
  const mutations = [
    ...setUsers({ d: 4 }).mutations,
    ...names.map((name, n) => stamp(30 + n, `u/${name}`)),
  ];
  const stamped = await commit(cluster, transaction({ mutations }));
  await expectAll(cluster, [
    ...names.map((name, n) => [putUser("x", 30 + n), stampedKey(`u/${name}`, stamped)] as const),
    [putUser("e", 5, 1_000_000)],
    [putUser("f", 5), "u/e"],
    [putUser("day/1", 6)],
    [putUser("g", 6), "u/day/1"],
    [drop("u/day/")],
    [putUser("g", 6)],
  ]);
  await cluster.run(1_100);
  await expectAll(cluster, [[putUser("f", 5)], [putUser("e", 5), "u/f"]]);
  await checkClaims(cluster);
}

async function remembers(cluster: ArchivedCluster): Promise<void> {
  const taken = await run(cluster, putUser("r", 7), identity(1, 1));
  const refused = await run(cluster, putUser("t", 7), identity(2, 1));
  deepEqual(refused, { outcome: "not_unique", key: "u/r", field: "v" });
  await commit(cluster, { kind: "delete", key: "u/r" });
  deepEqual(await run(cluster, putUser("t", 7), identity(2, 1)), refused);
  await commit(cluster, putUser("t", 7));
  deepEqual(await run(cluster, putUser("r", 7), identity(1, 1)), taken);
  equal(taken.outcome, "committed");
  const { node, soon, scheduler } = cluster.member();
  const operations = [["t", 8], ["t", 9], ["t", 9], ["t", 1], ["t", 10], ["t", 10]] as const;
  const results = await scheduler.until(node.database.batch(
    operations.map(([name, v]) => ({ op: "set", key: `u/${name}`, value: user(v) })),
    soon,
  ));
  const outcomes = results.map((one) => one.kind === "write" && told(one.result));
  deepEqual(outcomes, ["committed", "committed", "committed", "u/a", "committed", "committed"]);
  await expectAll(cluster, [[putUser("r", 10), "u/t"], [putUser("r", 9)]]);
}

const layouts = {
  "one shard": loneCluster,
  "three": () => loneCluster(3),
  "placed ones": placedCluster,
};

for (const [about, open] of Object.entries(layouts)) {
  Deno.test(`No way of writing leaves two holders, in ${about}`, async () => {
    await using cluster = await open();
    await writesInEveryWay(cluster);
    await remembers(cluster);
  });
}

Deno.test("A value that stays needs no other shard, and one that has changed meanwhile takes its claim", async () => {
  await using cluster = await loneCluster(3);
  await buildUnique(cluster);
  const { node, soon, scheduler } = cluster.member();
  await commit(cluster, putUser("a", 1));
  const counts = () => node.statistics().shards.transactions;
  const before = { ...counts() };
  await commit(cluster, putUser("a", 1, 60_000_000));
  await commit(cluster, transaction({ mutations: [{ op: "touch", key: "u/a", ttlMicros: 1e8 }] }));
  deepEqual(counts(), before);
  // Both are in one entry. The leader has taken the second for unchanged.
  const results = await scheduler.until(Promise.all(
    [putUser("a", null), putUser("a", 1)].map((put) => node.database.run(put, soon)),
  ));
  deepEqual(results.map(told), ["committed", "committed"]);
  equal(counts()?.committedCount, (before.committedCount ?? 0) + 1);
  await rejects(run(cluster, putUser("b", numbersTo(22_001))), { code: "request_too_large" });
});

// Guarantee: QRY-2
Deno.test("Of takers at the same time one gets the value", async () => {
  await using cluster = await loneCluster(3);
  await buildUnique(cluster);
  const { node, soon, scheduler } = cluster.member();
  for (const v of numbersTo(6)) {
    const taking = names.map((name) => node.database.run(putUser(name, v), soon));
    const answers = (await scheduler.until(Promise.all(taking))).map(told);
    const winner = `u/${names[answers.indexOf("committed")]}`;
    equal(answers.filter((answer) => answer === winner).length, names.length - 1);
  }
});

Deno.test("A build fails at two holders and names them, and refuses no write", async () => {
  await using cluster = await loneCluster(3);
  await expectAll(cluster, [[setUsers({ a: 1, b: 2, c: 3, d: 1 })], [createUnique]]);
  const { clash, wholeVersion } = await builtIndex(cluster);
  deepEqual([clash?.toSorted(), wholeVersion], [["u/a", "u/d"], 0]);
  await expectAll(cluster, [[putUser("e", 2)], [putUser("f", 2)]]);
  await cluster.member().scheduler.until(cluster.member().node.flush());
  await restart(cluster, "a");
  deepEqual((await builtIndex(cluster)).clash, clash);
  await checkClaims(cluster);
});

/** Loses the first settle of each attempt in each shard. So shards ask for the outcome. */
function withLostSettles(): Disposable {
  const { runStep } = Leader.prototype;
  const lost = new Map<Leader, Set<string>>();
  Leader.prototype.runStep = function (offer, options) {
    const out = new ByteWriter();
    offer.encode(out);
    const { command } = decodeCommand(out.view(), 0, out.length);
    const own = lost.get(this) ?? new Set();
    if (command.kind !== "settle" || own.has(command.name)) {
      return runStep.call(this, offer, options);
    }
    lost.set(this, own.add(command.name));
    return Promise.reject(new ShardError("no_leader", "The settle is lost"));
  };
  return { [Symbol.dispose]: () => void (Leader.prototype.runStep = runStep) };
}

// Guarantee: QRY-2
Deno.test("The claims of a build count though their settles are lost", async () => {
  for (const isLosing of [false, true]) {
    await using cluster = await loneCluster(3);
    const values = numbersTo(12);
    await commit(cluster, setUsers(Object.fromEntries(values.map((n) => [n, n]))));
    {
      using _ = isLosing ? withLostSettles() : undefined;
      await buildUnique(cluster);
    }
    await expectAll(cluster, values.map((n) => [putUser("x", n), `u/${n}`] as const));
  }
});

const longName = "k".repeat(2_000);
const roomy = { segmentSizeBytes: 1_048_576 };

Deno.test("A repeat gets the first answer, though its write could not take its claims now", async () => {
  await using cluster = await loneNode(3, roomy);
  const put = putUser(longName, numbersTo(4_300));
  const first = await run(cluster, put, identity(1, 1));
  await commit(cluster, putUser(longName, 0));
  await buildUnique(cluster);
  await rejects(run(cluster, put, identity(2, 1)), { code: "request_too_large" });
  deepEqual(await run(cluster, put, identity(1, 1)), first);
});

Deno.test("A write is told when its key is too long for so many new values", async () => {
  await using cluster = await loneNode(3, roomy);
  await buildUnique(cluster);
  await commit(cluster, putUser(longName, numbersTo(50)));
  await rejects(run(cluster, putUser(longName, numbersTo(4_300))), {
    code: "request_too_large",
    message: /too long for so many new values/,
  });
});

/** Returns the number of calls of a method during some work. */
async function countCalls<Name extends string>(
  [owner, name]: readonly [Record<Name, (...all: never[]) => unknown>, Name],
  work: () => Promise<unknown>,
): Promise<number> {
  const method = owner[name];
  let count = 0;
  owner[name] = function (this: unknown, ...all) {
    count++;
    return method.apply(this, all);
  };
  await work().finally(() => owner[name] = method);
  return count;
}

for (const shardCount of [1, 3]) {
  Deno.test(`A build does not hash a large array for each of its commands, in ${shardCount}`, async () => {
    await using cluster = await loneNode(shardCount, roomy);
    const values = numbersTo(4_100);
    await commit(cluster, putUser("a", values));
    const hash = Object.getPrototypeOf(createHash("sha256"));
    const count = await countCalls([hash, "digest"], () => buildUnique(cluster));
    // The builder, the leader in front of the log, and the replica.
    ok(count >= values.length && count < 4 * values.length, `${count} hashes`);
    await expectAll(cluster, [
      [putUser("b", 4_099), "u/a"],
      [putUser("a", values.with(-1, 0))],
      [putUser("b", values.at(-1))],
    ]);
  });
}

Deno.test("A leader spreads writes with many claims over entries of the log", async () => {
  await using cluster = await loneNode(1, roomy);
  await buildUnique(cluster);
  const { node, soon, scheduler } = cluster.member();
  const puts = ["a", "b"].map((name) => putUser(name, numbersTo(2_100).map((n) => name + n)));
  const entryCount = () =>
    countCalls(
      [Replica.prototype, "applyInSlices"],
      () => scheduler.until(Promise.all(puts.map((put) => node.database.run(put, soon)))),
    );
  equal(await entryCount(), 2);
  // Values that stay take none.
  equal(await entryCount(), 1);
});

Deno.test("The steps of a build do not count as transactions of clients", async () => {
  const cluster = ArchivedCluster.closed(["a"], { shardCount: 3, indexWork: { buildKeyCount: 1 } });
  await using _ = cluster;
  await cluster.start([["a", undefined]], { isArchiving: false });
  await commit(cluster, setUsers(Object.fromEntries(numbersTo(30).map((n) => [n, n]))));
  await commit(cluster, createUnique);
  const decided = () => cluster.member().node.statistics().commands?.decide ?? NaN;
  const before = decided();
  await builtIndex(cluster);
  // Its end.
  equal(decided(), before + 1);
  await commit(cluster, putUser("a", names));
  equal(decided(), before + 2);
});

Deno.test("A transaction over shards takes no claims for values that stay", async () => {
  await using cluster = await loneCluster(3);
  await buildUnique(cluster);
  const values = Object.fromEntries(names.map((name) => [name, [...names].map((n) => name + n)]));
  const counts = () => cluster.member().node.statistics().commands;
  const stepCount = () => (counts()?.prepare ?? NaN) + (counts()?.claim ?? NaN);
  await commit(cluster, setUsers(values));
  await cluster.run(100);
  const before = stepCount();
  await commit(cluster, setUsers(values));
  // One attempt, with a part in each of the other shards.
  equal(stepCount(), before + 2);
  await expectAll(cluster, names.map((name) => [putUser("x", `${name}a`), `u/${name}`] as const));
});

Deno.test("A write that brings a second holder ends the build, and one that fails does not", async () => {
  const cluster = ArchivedCluster.closed(["a"], { shardCount: 3, indexWork: { buildKeyCount: 1 } });
  await using _ = cluster;
  await cluster.start([["a", undefined]], { isArchiving: false });
  // The shard that ends the build has nothing to build.
  const { shardMap } = cluster.member().node.cluster;
  const far = numbersTo(200).filter((n) => shardMap.shardOf(`u/z${n}`) !== shardMap.shardOf(""));
  await commit(cluster, setUsers(Object.fromEntries(far.map((n) => [`z${n}`, n]))));
  await expectAll(cluster, [
    [createUnique],
    [putUser("a", ["x", ...names])],
    ...names.map((key) => {
      const mutations = [
        ...setUsers({ b: names }).mutations,
        { op: "add", key, operand: 1 } as const,
      ];
      const spoiling = { op: "set", key, value: text("no number") } as const;
      return [transaction({ mutations: [spoiling, ...mutations] }), "invalid"] as const;
    }),
    [putUser("c", "x")],
  ]);
  deepEqual((await builtIndex(cluster)).clash, ["u/a", "u/c"]);
});

Deno.test("Claims move with the first split and with a merge, and are swept", async () => {
  const cluster = ArchivedCluster.closed(["a"], { indexWork: { sweepEveryMs: 1_000 } });
  await using _ = cluster;
  await cluster.start([["a", undefined]], { isArchiving: false });
  await buildUnique(cluster);
  await commit(cluster, createIndex("u/", "/2", true));
  await commit(cluster, setUsers(Object.fromEntries(names.map((name) => [name, name]))));
  const taken = names.map((name) => [putUser("z", name), `u/${name}`] as const);
  await reshard(cluster, { kind: "split", shard: 1 });
  await expectAll(cluster, [...taken, [putUser("a/b", 0), "u/a"], [putUser("y", 0)]]);
  await commit(cluster, { kind: "delete", key: "u/y" });
  const committed = () =>
    cluster.member().node.statistics().shards.transactions?.committedCount ?? 0;
  const before = committed();
  await cluster.run(1_500);
  const swept = committed();
  await cluster.run(2_500);
  ok(swept > before && committed() === swept);
  await reshard(cluster, { kind: "merge", shards: [2, 3] });
  await expectAll(cluster, taken);
  await checkClaims(cluster);
});

/** Has writers fight for few values while the index is built, nodes die, and shards are split or placed. */
async function fight(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const indexWork = { buildKeyCount: 2, sweepEveryMs: 700 };
  const options = { shardCount: 1 + seed % 3, indexWork, memtableSizeBytesMax: 8_192 };
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], options);
  await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving: false });
  await cluster.run(1_500);
  await commit(cluster, setUsers(Object.fromEntries(names.map((name) => [name, name]))));
  const { node, scheduler } = cluster.member();
  const seen = { isOver: false, isWhole: false, refusedCount: 0 };
  const pick = () => names[random.below(names.length)];
  const draw = (): Command => {
    const [one, other] = [pick(), pick()];
    // While it is being built, each key has values of its own.
    const value = (name: string) => seen.isWhole ? pick() : name.repeat(1 + random.below(2));
    return [
      putUser(one, value(one)),
      putUser(one, [value(one), value(one)], 1_000 + random.below(100_000)),
      setUsers({ [one]: value(one), [other]: value(other) }),
      setUsers({ [one]: undefined, [other]: value(other) }),
      random.below(4) === 0 ? drop(`u/${one}`) : { kind: "delete", key: `u/${one}` } as const,
    ][random.below(5)];
  };
  const look = async () => {
    const { entries } = await node.database.scan({}, { ...cluster.member().soon, limit: 100 });
    const values = entries.flatMap((
      { bytes },
    ) => [...new Set([JSON.parse(new TextDecoder().decode(bytes)).v].flat())]);
    equal(new Set(values).size, values.length, `Two holders among ${values}`);
  };
  const writers = numbersTo(4).map(async () => {
    while (!seen.isOver) {
      try {
        const { outcome } = await node.database.run(draw(), cluster.member().soon);
        if (outcome === "not_unique") seen.refusedCount++;
        else equal(outcome, "committed");
        await look();
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
      }
      await cluster.member().clock.sleep(1 + random.below(150));
    }
  });
  const ended = Promise.all(writers).finally(() => seen.isOver = true);
  ended.catch(() => {});
  if (seed % 2 === 0) await order(cluster, { kind: "split", shard: 1 });
  await commit(cluster, createUnique);
  await cluster.run(random.below(30));
  await restart(cluster, "b");
  equal((await builtIndex(cluster)).clash, undefined);
  equal(seen.refusedCount, 0);
  seen.isWhole = true;
  await settled(cluster);
  if (seed % 2 === 1) await order(cluster, { kind: "split", shard: 1 });
  await cluster.run(random.below(300));
  await restart(cluster, "c");
  await settled(cluster);
  await checkClaims(cluster);
  if (seed % 4 === 0) await place(cluster, []);
  await cluster.run(1_000);
  seen.isOver = true;
  await scheduler.until(ended);
  ok(seen.refusedCount > 0);
  await checkClaims(cluster);
  const disk = new SimDisk(cluster.kill("b"));
  const { clock } = cluster.member();
  const checking = checkFolderIndexes({ disk, clock, dataDirectory, ...temporaryOn(disk) });
  deepEqual((await scheduler.until(checking)).faults, []);
}

// Guarantee: QRY-2
Deno.test(
  "Writers at the same time leave no two holders, through a build, failovers and a split",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(300))) await fight(seed);
  }),
);

import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import {
  type Command,
  leaseKeyOf,
  type LeaseRequest,
  type Mutation,
} from "../../../server/node/mod.ts";
import { onLease } from "../../../sharding/shard/commands/lease_mutation.ts";
import type { Declaration } from "../../../sharding/shard/model/declarations.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { fewOf, numbersTo } from "../../support/share.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import type { ArchivedCluster } from "../backup/archive_fixture.ts";
import { createIndex, putText } from "../../support/sharding/entry_building.ts";
import { commit, unplacedCluster } from "../../sharding/router/placed_cluster.ts";
import {
  buildUnique,
  builtIndex,
  checkClaims,
  expectAll,
  putUser,
  setUsers,
} from "../../support/sharding/unique_users.ts";
import { staleSurvivor } from "./stale_survivor.ts";

const declare = (declaration: Declaration): Command => ({ kind: "declare", declaration });
const rule = { kind: "versions", versionCount: 3 } as const;

async function recover(...given: Parameters<typeof staleSurvivor>): Promise<void> {
  const [cluster] = given;
  const folder = await staleSurvivor(...given);
  await cluster.world.scheduler.until(
    recoverQuorum({ ...folder, random: new SeededRandom(9), isConfirmed: true }),
  );
  await cluster.start([["a", folder.image]], { isArchiving: false });
}

async function report(cluster: ArchivedCluster): Promise<string[]> {
  const lines = () =>
    cluster.member().node.cluster.events({ limit: 100 }).filter(({ kind }) => kind === "reconciled")
      .map(({ reason }) => reason);
  await cluster.until(() => lines().at(-1)?.startsWith("finished") === true);
  return lines().slice(0, -1);
}

function usersIn(cluster: ArchivedCluster, place: number): string[] {
  const { shardMap } = cluster.member().node.cluster;
  return numbersTo(16).map(String).filter((name) => shardMap.shardOf(`u/${name}`) === place);
}

Deno.test("After recover-quorum a stale shard gets the additions and removals that it has missed", async () => {
  for (const place of fewOf(1, [0, 1])) {
    await using cluster = await unplacedCluster();
    const [name] = usersIn(cluster, place);
    const unit = { unit: "day", keepMicros: 0 } as const;
    await expectAll(cluster, [
      [putUser(name, 1)],
      [createIndex("old/", "x")],
      [declare({ action: "set_partitions", prefix: "old/", ...unit })],
      [{ kind: "retention", prefix: "old/", rule }],
    ]);
    await recover(cluster, {
      place,
      missed: [
        declare({ action: "drop", prefix: "u/" }),
        putUser(usersIn(cluster, 1 - place)[0], 2),
        declare({ action: "drop_index", prefix: "old/", fields: "x" }),
        declare({ action: "unset_partitions", prefix: "old/" }),
        { kind: "retention", prefix: "old/", rule: undefined },
        createIndex("new/", "x"),
        declare({ action: "set_partitions", prefix: "new/", ...unit }),
        { kind: "retention", prefix: "new/", rule },
      ],
    });
    equal((await report(cluster)).length, 7);
    await builtIndex(cluster);
    const { node: { database }, soon, scheduler } = cluster.member();
    const { indexes, partitionings } = await scheduler.until(database.catalog(soon));
    deepEqual([...indexes, ...partitionings].map(({ prefix }) => prefix), ["knew/", "knew/"]);
    deepEqual(database.retention().rules.map(({ prefix }) => prefix), ["new/"]);
    equal(await cluster.member().text(`u/${name}`), undefined);
    equal(await cluster.member().text(`u/${usersIn(cluster, 1 - place)[0]}`), '{"v":2}');
  }
});

Deno.test("A unique index admits no duplicate while its lost claims are rebuilt", async () => {
  await using cluster = await unplacedCluster({ indexWork: { buildKeyCount: 1 } });
  await buildUnique(cluster);
  const names = usersIn(cluster, 0).sort().reverse();
  await recover(cluster, { place: 1, missed: names.map((name) => putUser(name, name)) });
  const { node, scheduler, clock } = cluster.member();
  const hurried = node.database.run(putUser("copy", "new"), {
    deadlineMs: clock.monotonicMs() + 100,
  });
  await rejects(scheduler.until(hurried), { code: "contended", message: /forced recovery/ });
  await commit(cluster, putText("other", "x"));
  await expectAll(cluster, names.map((name) => [putUser("copy", name), `u/${name}`]));
  match((await report(cluster)).join(), /rebuilding,unique index "v" of "u\/": valid$/);
  await checkClaims(cluster);
});

Deno.test("A unique index fails, and names the keys, if a lost delete has left a duplicate", async () => {
  await using cluster = await unplacedCluster();
  await buildUnique(cluster);
  const [[taker], [former]] = [0, 1].map((place) => usersIn(cluster, place));
  await commit(cluster, putUser(former, "x"));
  await recover(cluster, {
    place: 1,
    missed: [setUsers({ [former]: undefined }), putUser(taker, "x")],
  });
  match((await report(cluster)).join(), /FAILED and not enforced, because "u\/\d+" and "u\/\d+"/);
  deepEqual((await builtIndex(cluster)).clash?.toSorted(), [`u/${taker}`, `u/${former}`].sort());
  await commit(cluster, putUser(former, "y"));
});

Deno.test("After recover-quorum no key outlives its lease", async () => {
  await using cluster = await unplacedCluster();
  const lease = (request: LeaseRequest) => {
    const { node, scheduler, soon } = cluster.member();
    return scheduler.until(node.database.lease(request, soon));
  };
  const grantIn = async (place: number, skippedCount: number) => {
    const { shardMap } = cluster.member().node.cluster;
    const digits = numbersTo(32).map((at) => String(at).padStart(8, "0"))
      .filter((one) => shardMap.shardOf(leaseKeyOf(one)) === place)[skippedCount];
    const request = { id: digits.repeat(4), fingerprint: digits.repeat(4) };
    const granted = await lease({ op: "grant", lease: digits, token: "", ttlMs: 3.6e6, request });
    ok(granted.outcome === "done");
    return granted.id;
  };
  const attach = (key: string, lease: string): Command => (
    { kind: "put", key, value: { bytes: Uint8Array.of(49), contentType: "text/plain", lease } }
  );
  const [[current, other], [stale, healthy]] = [0, 1].map((place) =>
    usersIn(cluster, place).map((name) => `u/${name}`)
  );
  const [ended, kept, forgetful] = [await grantIn(0, 0), await grantIn(0, 1), await grantIn(1, 0)];
  await expectAll(cluster, [
    [attach(stale, ended)],
    [attach(healthy, kept)],
    [putText(other, "x")],
  ]);
  const end: Mutation[] = [
    onLease({ action: "end", lease: ended }),
    { op: "lease", action: "release", key: stale, lease: ended },
  ];
  await recover(cluster, {
    place: 1,
    missed: [
      { kind: "transaction", checks: [], mutations: end, reads: [] },
      attach(current, forgetful),
    ],
  });
  const lines = await report(cluster);
  const texts = async () => {
    const found = [];
    for (const key of [stale, current, healthy, other]) {
      found.push(await cluster.member().text(key));
    }
    return found;
  };
  deepEqual(await texts(), [undefined, "1", "1", "x"]);
  deepEqual(lines, ["keys whose lease is gone: 1 deleted"]);
  await lease({ op: "revoke", lease: forgetful, token: "" });
  deepEqual(await texts(), [undefined, undefined, "1", "x"]);
});

Deno.test("A recovered node opens even if all its timers fire late", async () => {
  await using cluster = await unplacedCluster();
  const { setTimer } = SimClock.prototype;
  const folder = await staleSurvivor(cluster, { place: 1, missed: [] });
  await cluster.world.scheduler.until(
    recoverQuorum({ ...folder, random: new SeededRandom(9), isConfirmed: true }),
  );
  SimClock.prototype.setTimer = function (delayMs, fire) {
    return setTimer.call(this, delayMs + 40, fire);
  };
  try {
    await cluster.start([["a", folder.image]], { isArchiving: false });
  } finally {
    SimClock.prototype.setTimer = setTimer;
  }
  deepEqual(await report(cluster), []);
});

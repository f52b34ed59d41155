import { deepEqual, equal, ok } from "node:assert/strict";
import type { CommittedEntry } from "../../../../consensus/mod.ts";
import { onLease } from "../../../../sharding/shard/commands/lease_mutation.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import {
  encodeLeaseRecord,
  leaseIdOfEtcd,
  recordEntryOf,
} from "../../../../sharding/shard/model/lease.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { type Engine, EntryKind, linkedKeyOf, VersionClock } from "../../../../storage/mod.ts";
import { buildEntry, transaction } from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";
import { memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";

type Logged = Parameters<typeof buildEntry>[1][number]["command"];

function grant(id: number, countMax: number): ReturnType<typeof transaction> {
  const lease = leaseIdOfEtcd(BigInt(id));
  const limit = { countMax, isShared: false };
  return transaction({ mutations: [onLease({ action: "grant_id", lease, ttlMs: 9, limit })] });
}

function change(id: number, ...actions: ("close" | "end")[]): ReturnType<typeof transaction> {
  const lease = leaseIdOfEtcd(BigInt(id));
  return transaction({ mutations: actions.map((action) => onLease({ action, lease })) });
}

async function disposableEngine(): Promise<Engine & AsyncDisposable> {
  const engine = await openEngine({ disk: memoryDisk() });
  return Object.assign(engine, { [Symbol.asyncDispose]: () => engine.close() });
}

function replicaOf(engine: Engine, isTarget = false): Replica {
  const versions = new VersionClock(new SystemClock());
  return new Replica({ engine, versions, retentionMs: 0, isTarget });
}

function nextEntry({ appliedIndex }: Replica, commands: readonly Logged[]): CommittedEntry {
  const index = appliedIndex + 1;
  const payload = buildEntry({ base: 10_000 * index }, commands.map((command) => ({ command })));
  return { index, term: 1, payload };
}

function outcomeOf(result: AppliedResult): string {
  return result.outcome === "refused" ? result.reason : result.outcome;
}

function run(replica: Replica, ...commands: Logged[]): string[] {
  return replica.apply(nextEntry(replica, commands)).map(outcomeOf);
}

/** Asserts the number of leases that the next grant sees. */
function assertCount(replica: Replica, count: number): void {
  deepEqual(
    run(replica, grant(-1, count), grant(-1, count + 1), change(-1, "end")),
    ["too_many_leases", "committed", "committed"],
  );
}

const copied = {
  entry: recordEntryOf(leaseIdOfEtcd(7n)),
  version: 5,
  kind: EntryKind.value,
  value: encodeLeaseRecord({
    ...{ ttlMs: 9, owner: "", tenant: "", isClosed: false },
    ...{ memberCount: 0, memberSizeBytes: 0, valueSizeKib: 0 },
  }),
};

Deno.test("LeaseTally agrees with a recount after repeated grants, closes and ends", async () => {
  await using engine = await disposableEngine();
  const replica = replicaOf(engine);
  run(replica, grant(1, 9), grant(1, 9), grant(2, 9), grant(3, 9), change(1, "close"));
  run(replica, change(2, "end", "end"), change(2, "end"), change(3, "end"), grant(3, 9));
  assertCount(replica, 2);
  assertCount(replicaOf(engine), 2);
});

Deno.test("LeaseTally counts the writes of a transaction over shards when they settle", () => {
  const shard = new IndexedShard();
  shard.run(grant(1, 9), grant(2, 9));
  shard.prepare("aborted", change(1, "end"));
  shard.prepare("committed", change(2, "end"));
  const version = shard.elsewhere();
  equal(outcomeOf(shard.step(grant(3, 2))), "too_many_leases");
  shard.settle("aborted", 0);
  shard.settle("committed", version);
  deepEqual(shard.run(grant(3, 2), grant(4, 2)).map(outcomeOf), ["committed", "too_many_leases"]);
});

Deno.test("LeaseTally forgets the grants of an entry that is rolled back", async () => {
  await using engine = await disposableEngine();
  const replica = replicaOf(engine);
  run(replica, grant(0, 9));
  const grants = Array.from({ length: 1_000 }, (_, at) => grant(at + 1, 9_999));
  const slices = replica.applyInSlices(nextEntry(replica, grants), {
    isSliceOver: () => true,
    wantsResults: false,
  });
  for (let count = 0; count < 5; count++) ok(!slices.next().done);
  slices.return([]);
  assertCount(replica, 1);
});

Deno.test("LeaseTally counts the leases of an installed snapshot", async () => {
  await using leaderEngine = await disposableEngine();
  await using followerEngine = await disposableEngine();
  const [leader, follower] = [replicaOf(leaderEngine), replicaOf(followerEngine)];
  for (const replica of [leader, follower]) run(replica, grant(1, 9));
  run(leader, grant(2, 9));
  await leader.flush();
  const source = leader.snapshot();
  const sink = follower.receive(source.head);
  for (const [part, sizeBytes] of source.parts.entries()) {
    await sink.write(part, await source.read(part, 0, sizeBytes));
  }
  await sink.install();
  source.release();
  assertCount(follower, 2);
});

Deno.test("LeaseTally counts the leases that a split has copied", async () => {
  await using engine = await disposableEngine();
  const replica = replicaOf(engine, true);
  run(replica, grant(1, 0), { kind: "reshard", step: "open", number: 1 });
  const entries = [{ ...copied, key: copied.entry }];
  run(replica, { kind: "reshard", step: "copy", number: 2, entries });
  assertCount(replica, 1);
});

Deno.test("LeaseTally counts the leases that an archive has brought", async () => {
  await using engine = await disposableEngine();
  const replica = replicaOf(engine);
  const step = { kind: "import", worker: 1, from: 0, to: 5 } as const;
  const writes = [{ ...copied, key: linkedKeyOf(copied.entry) }];
  deepEqual(run(replica, grant(1, 0)), ["too_many_leases"]);
  run(replica, { ...step, number: 1, end: "step", writes });
  run(replica, { ...step, number: 2, end: "release", writes: [] });
  assertCount(replica, 1);
});

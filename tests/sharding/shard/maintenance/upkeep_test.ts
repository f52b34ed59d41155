import { deepEqual, equal } from "node:assert/strict";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { type Horizons, StorageError } from "../../../../storage/mod.ts";
import { putLiving } from "../../../support/sharding/applied_store.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { KeptReplica, upkeepMs } from "./kept_replica.ts";

Deno.test("Upkeep has an entry pass the expiry of a key, and proposes nothing before", async () => {
  const kept = await KeptReplica.started();
  const [put] = kept.run(putLiving("a", "", 700_000));
  const expiry = put.outcome === "committed" ? put.version + 700_000 : NaN;
  await kept.pass(699);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(1);
  deepEqual(kept.takeKinds(), ["advance"]);
  equal(kept.replica.lastVersion >= expiry, true);
  equal(kept.engine.dump("k").length, 1);
  await kept.pass(2_000);
  deepEqual(kept.takeKinds(), []);
  await kept.upkeep.stop();
});

Deno.test("Upkeep waits for what expires first, whatever was written first", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 900_000));
  kept.run(putLiving("b", "", 300_000), putLiving("c", "", 600_000));
  await kept.pass(299);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(3);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.pass(297);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(3);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep looks at the clock every second, which may have jumped", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 60_000_000));
  equal(kept.clock.timerCount, 2);
  await kept.pass(3_000);
  deepEqual(kept.takeKinds(), []);
  const wallMicros = kept.clock.wallMicros.bind(kept.clock);
  kept.clock.wallMicros = () => wallMicros() + 100_000_000;
  await kept.pass(1_000);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep finds what expires first in the tree that it begins with", async () => {
  const before = new KeptReplica();
  before.run(putLiving("a", "", 500_000), putLiving("b", "", 300_000));
  await before.upkeep.stop();
  const kept = new KeptReplica(before.clock, before.engine);
  kept.upkeep.start();
  await kept.pass(299);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(3);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep passes many expiries with one entry, and pauses before the next", async () => {
  const kept = await KeptReplica.started();
  for (let ttl = 10_000; ttl < 16_000; ttl += 20) kept.run(putLiving(String(ttl), "", ttl));
  await kept.pass(9);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(9);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.pass(20);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.pass(1_000);
  deepEqual(kept.takeKinds(), []);
  await kept.upkeep.stop();
});

Deno.test("Upkeep leaves it to the entries of others, where there are others", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 10_500));
  await kept.pass(10);
  kept.clock.advance(0.8);
  kept.run(putText("other", ""));
  await kept.pass(1_000);
  deepEqual(kept.takeKinds(), []);
  await kept.upkeep.stop();
});

Deno.test("Upkeep tries again after a pause that grows, and goes on", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 10_000));
  kept.refused = ["advance"];
  await kept.pass(10);
  deepEqual([kept.takeKinds(), kept.logged], [["advance"], ["expiry_failed"]]);
  await kept.pass(99);
  deepEqual(kept.takeKinds(), []);
  await kept.pass(1);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.pass(199);
  deepEqual(kept.takeKinds(), []);
  kept.refused = [];
  await kept.pass(1);
  deepEqual(kept.takeKinds(), ["advance"]);
  // A later failure begins with a short pause again.
  kept.run(putLiving("a", "", 10_000));
  kept.refused = ["advance"];
  await kept.pass(12);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.pass(100);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep bears a group that refuses everything", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 10_000));
  kept.refused = ["advance"];
  await kept.pass(20_000);
  const attempts = kept.takeKinds().length;
  // After the first, each pause doubles up to five seconds.
  equal(attempts >= 7 && attempts <= 12, true, `${attempts} attempts`);
  await kept.upkeep.stop();
});

Deno.test("Upkeep looks again where the index of expiries could not be read", async () => {
  const kept = new KeptReplica();
  kept.run(putLiving("a", "", 500_000));
  await kept.upkeep.stop();
  const cursor = kept.engine.cursor.bind(kept.engine);
  kept.engine.cursor = () => {
    throw new StorageError("corruption", "Cannot read");
  };
  const started = new KeptReplica(kept.clock, kept.engine);
  started.upkeep.start();
  await started.pass(50);
  kept.engine.cursor = cursor;
  await started.pass(200);
  started.takeKinds();
  await started.pass(300);
  deepEqual(started.takeKinds(), ["advance"]);
  await started.upkeep.stop();
});

Deno.test("Upkeep.stop() does not wait for an entry that nobody may commit any more, and leaves no timer", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 10_000), putLiving("b", "", 90_000));
  kept.gate = new Promise(() => {});
  await kept.pass(10);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
  equal(kept.clock.timerCount, 0);
  await kept.pass(10_000);
  deepEqual(kept.takeKinds(), []);
});

Deno.test("Upkeep.stop() keeps quiet about what fails because of it", async () => {
  const kept = await KeptReplica.started();
  kept.run(putLiving("a", "", 10_000));
  const { promise, reject } = Promise.withResolvers<void>();
  kept.gate = promise;
  await kept.pass(10);
  const stopping = kept.upkeep.stop();
  reject(new ShardError("stopped", "Cannot append"));
  await stopping;
  deepEqual([kept.logged, kept.clock.timerCount, kept.takeKinds()], [[], 0, ["advance"]]);
});

/** Has VACUUM promise so many bytes of a thousand, once the watermark has moved. */
function promise({ engine }: KeptReplica, bytes: number): void {
  engine.tableSizeBytes = 1_000;
  engine.reclaimable = ({ userVersion }: Horizons) =>
    userVersion > engine.durableHorizons.userVersion ? bytes : 0;
}

Deno.test("Upkeep makes new horizons durable where nobody writes and VACUUM gains by it", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  promise(kept, 101);
  await kept.pass(upkeepMs - 1);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [[], 0]);
  await kept.pass(1);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 1]);
  equal(kept.engine.durableHorizons.userVersion > 0, true);
  await kept.upkeep.stop();
});

Deno.test("Upkeep flushes for no gain that is small", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  promise(kept, 100);
  await kept.pass(3 * upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [[], 0]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep flushes what may hide dead data from memory, once all of it has passed", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  kept.engine.tableSizeBytes = 1_000;
  kept.engine.memtableSizeBytes = 100;
  await kept.pass(2 * upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [[], 0]);
  kept.engine.memtableSizeBytes = 101;
  const hold = kept.replica.hold({ kind: "read", owner: "test" }, { version: 0 });
  await kept.pass(2 * upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [[], 0]);
  hold.release();
  await kept.pass(upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 1]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep moves horizons on where the disk is full, whatever the gain", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  kept.engine.tableSizeBytes = 1_000;
  await kept.pass(2 * upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [[], 0]);
  kept.engine.failure = new StorageError("disk_full", "Cannot merge");
  await kept.pass(upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 1]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep leaves horizons to the flushes that come by themselves", async () => {
  const kept = await KeptReplica.started();
  promise(kept, 500);
  for (let round = 0; round < 3; round++) {
    kept.run(putText("a", "1"));
    await kept.engine.flush();
    await kept.pass(upkeepMs);
  }
  deepEqual(kept.takeKinds(), []);
  await kept.pass(upkeepMs);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep moves rules on while there are writes, and lets an idle log be", async () => {
  const kept = await KeptReplica.started();
  const rule = { kind: "versions", versionCount: 1 } as const;
  kept.run({ kind: "retention", prefix: "a", rule });
  kept.run(putText("a", "1"));
  const { lastVersion } = kept.replica;
  await kept.pass(upkeepMs);
  const [advance] = kept.proposed;
  deepEqual(advance.kind === "advance" && advance.horizons, [{
    prefix: "ka",
    version: lastVersion,
  }]);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 0]);
  await kept.pass(3 * upkeepMs);
  deepEqual(kept.takeKinds(), []);
  kept.run(putText("a", "2"));
  await kept.pass(upkeepMs);
  deepEqual(kept.takeKinds(), ["advance"]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep goes on with horizons after one that failed", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  promise(kept, 500);
  kept.refused = ["advance"];
  await kept.pass(upkeepMs);
  deepEqual([kept.takeKinds(), kept.logged], [["advance"], ["upkeep_failed"]]);
  kept.refused = [];
  await kept.pass(upkeepMs);
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 1]);
  await kept.upkeep.stop();
});

Deno.test("Upkeep has one advance on its way at a time", async () => {
  const kept = await KeptReplica.started();
  kept.run(putText("a", "1"));
  promise(kept, 500);
  const { promise: gate, resolve } = Promise.withResolvers<void>();
  kept.gate = gate;
  await kept.pass(3 * upkeepMs);
  deepEqual(kept.takeKinds(), ["advance"]);
  resolve();
  await kept.pass(upkeepMs);
  equal(kept.engine.flushCount, 1);
  await kept.upkeep.stop();
});

Deno.test("Upkeep.advance() proposes the horizons of all rules, and flushes", async () => {
  const kept = await KeptReplica.started();
  kept.run({ kind: "retention", prefix: "a", rule: { kind: "versions", versionCount: 1 } });
  kept.run(putText("a", "1"));
  const { lastVersion } = kept.replica;
  await kept.upkeep.advance();
  deepEqual([kept.takeKinds(), kept.engine.flushCount], [["advance"], 1]);
  equal(kept.engine.durableHorizons.rules[0].version, lastVersion);
  equal(kept.engine.durableHorizons.userVersion >= lastVersion - 1, true);
  await kept.upkeep.stop();
});

Deno.test("Upkeep flushes once when the horizons can pass a drop, on the leader and on a follower", async () => {
  for (const isLeading of [true, false]) {
    const kept = await KeptReplica.started();
    kept.run({ kind: "declare", declaration: { action: "drop", prefix: "a" } });
    await kept.pass(1);
    if (!isLeading) {
      kept.run({ kind: "delete", key: "b" });
      kept.replica.lead(false);
    }
    for (let count = 0; count < 3; count++) {
      kept.clock.advance(upkeepMs);
      await kept.pass(1);
    }
    deepEqual([kept.takeKinds(), kept.engine.flushCount], [isLeading ? ["advance"] : [], 1]);
    await kept.upkeep.stop();
  }
});

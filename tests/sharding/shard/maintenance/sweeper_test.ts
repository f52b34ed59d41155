import { deepEqual, equal } from "node:assert/strict";
import { sweepClaims } from "../../../../sharding/shard/maintenance/sweeper.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { MemberClock } from "../../../sim/cluster/member_clock.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { putUser, UniqueShard } from "../../../support/sharding/unique_users.ts";

Deno.test("A leader sweeps stale claims only, and all of an index that was dropped", async () => {
  const shard = UniqueShard.whole();
  const { replica } = shard;
  const names = Array.from({ length: 100 }, (_, n) => String(100 + n));
  for (const name of names) shard.run(putUser(name, name));
  for (const name of names.slice(2, 50)) shard.run({ kind: "delete", key: `u/${name}` });
  for (const name of names.slice(50)) shard.run(putUser(name, null));
  shard.run(putUser("100", ["100", 1, 2, 3]));
  const scheduler = new Scheduler();
  const stop = new AbortController();
  let sweptCount = 0;
  let mostReadCount = 0;
  const getMany = (keys: readonly string[]) => {
    mostReadCount = Math.max(mostReadCount, keys.filter((key) => key === "u/100").length);
    const found = keys.map((key) => replica.store.get(`k${key}`, replica.lastVersion));
    const values = found.map((one) => one && decodeValue(one.bytes, one.version));
    // It comes back behind the look of the sweep.
    if (keys.includes("u/199")) shard.run(putUser("199", "199"));
    return Promise.resolve({ values, version: 0 });
  };
  const sweeping = sweepClaims({
    ...{ replica, database: { getMany }, everyMs: 1_000, pauseMs: 1, signal: stop.signal },
    clock: new MemberClock(scheduler, { rate: 1, jumpMicros: 0, yieldMs: () => 1 }),
    logger: { log: () => {} },
    claim(notes) {
      sweptCount += notes.length;
      return Promise.resolve(void shard.step({ kind: "claim", notes }));
    },
  });
  replica.lead(false);
  await scheduler.run(1_500);
  equal(sweptCount, 0);
  replica.lead(true);
  await scheduler.run(2_000);
  deepEqual([shard.owners, sweptCount], [[...Array(4).fill("u/100"), "u/101", "u/199"], 98]);
  equal(mostReadCount, 1);
  shard.run({ kind: "declare", declaration: { action: "drop_index", prefix: "u/", fields: "v" } });
  await scheduler.run(1_000);
  deepEqual(shard.owners, []);
  stop.abort();
  await scheduler.until(sweeping);
});

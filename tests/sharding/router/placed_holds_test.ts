import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { PlacedHolds } from "../../../sharding/router/placed_holds.ts";
import type { Replica } from "../../../sharding/shard/replica/replica.ts";
import { DrivenReplica, SetClock } from "../../support/sharding/driven_replica.ts";
import { noHorizons } from "../../../storage/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { all, keys, setAll, textsAt } from "../resharding/resharded_cluster.ts";
import { moveTo, place, restart, textOf, unplacedCluster } from "./placed_cluster.ts";

const holder = { kind: "export", owner: "test" } as const;

/** Of a shard with the versions 10 to 50, and one with 20 to 90. A range with a start is in the second. */
function holdsOfTwo(locals: readonly Replica[] = []): PlacedHolds {
  const shards = [[10, 50], [20, 90]].map(([userVersion, closedVersion]) => ({
    closedVersion,
    horizons: { ...noHorizons, userVersion },
    abandoned: undefined,
  }));
  return new PlacedHolds({
    following: new Set(),
    locals: () => locals,
    clock: new SimClock(new Scheduler()),
    retentionMicros: () => 0,
    archived: { archives: [] } as never,
    shardsOf: ({ start }) => shards.slice(start === undefined ? 0 : 1),
    versionNow: () => 100,
  });
}

/** Writes for some seconds, so that the horizons move as far as they may. */
async function age(cluster: ArchivedCluster): Promise<void> {
  for (let count = 0; count < 3; count++) {
    await cluster.run(1_500);
    await setAll(cluster, "new");
  }
}

Deno.test("PlacedHolds lists and ends the pins of local replicas too", () => {
  const replicas = [1, 2].map(() => new DrivenReplica(new SetClock()).replica);
  const holds = holdsOfTwo(replicas);
  const pins = replicas.map((replica, at) => replica.hold({ kind: "backup", owner: `${at}` }));
  holds.hold(holder);
  equal(new Set(holds.holders.map(({ id }) => id)).size, 3);
  ok(holds.endHold(holds.holders.find(({ owner }) => owner === "1")?.id ?? 0));
  deepEqual(pins.map(({ isEnded }) => isEnded), [false, true]);
  deepEqual(holds.holders.map(({ owner }) => owner).sort(), ["0", "test"]);
});

Deno.test("PlacedHolds.hold() takes only versions that all shards of its range can give", () => {
  const holds = holdsOfTwo();
  deepEqual([holds.watermark, holds.closedVersion], [20, 50]);
  equal(holds.hold(holder).version, 50);
  equal(holds.hold(holder, { range: { start: "x" } }).version, 90);
  throws(() => holds.hold(holder, { version: 51 }), { code: "version_to_come" });
  throws(() => holds.hold(holder, { version: 19 }), { code: "version_vacuumed" });
  equal(holds.hold(holder, { version: 20 }).version, 20);
  deepEqual(holds.holders.map(({ version }) => version), [20, 50, 90]);
});

Deno.test("PlacedHolds.heldVersion follows the oldest hold, also if an operator ends it", () => {
  const holds = holdsOfTwo();
  let endedCount = 0;
  const oldest = holds.hold(holder, { version: 30, onEnded: () => endedCount++ });
  const newer = holds.hold(holder, { version: 40 });
  equal(holds.heldVersion, 30);
  deepEqual([holds.endHold(Number(oldest.id)), holds.endHold(Number(oldest.id))], [true, false]);
  holds.review();
  deepEqual([oldest.isEnded, endedCount, holds.heldVersion], [true, 1, 40]);
  newer.release();
  deepEqual([newer.isEnded, holds.heldVersion], [false, Infinity]);
});

// Guarantee: AVL-3
Deno.test("A hold on a node without shards keeps VACUUM back, over the placement, a restart and a move", async () => {
  await using cluster = await unplacedCluster({ retentionMs: 100 });
  const { node: { database }, scheduler, soon } = cluster.member();
  const version = await setAll(cluster, "old");
  await scheduler.until(database.reach(version, soon));
  const snapshot = database.hold(holder, { version });
  await setAll(cluster, "new");
  await place(cluster, ["b", "c"]);
  await age(cluster);
  await restart(cluster, "b");
  await age(cluster);
  await moveTo(cluster, 2, "b");
  await age(cluster);
  await scheduler.until(cluster.member("b").node.vacuum());
  deepEqual(await textsAt(cluster, "c", version), all("old"));
  const read = () => scheduler.until(database.get(keys[0], { ...cluster.member().soon, snapshot }));
  equal(textOf((await read()).value), "old");
  const listed = database.holders().find(({ owner }) => owner === "test");
  ok(listed !== undefined && database.releaseHolder(listed.id));
  await rejects(read(), { code: "version_vacuumed" });
  await age(cluster);
  await rejects(textsAt(cluster, "a", version), { code: "version_vacuumed" });
  throws(() => database.hold(holder, { version }), { code: "version_vacuumed" });
});

import { deepEqual, equal, throws } from "node:assert/strict";
import { MergedReplica } from "../../../sharding/router/merged_replica.ts";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { DrivenReplica, SetClock } from "../../support/sharding/driven_replica.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { drop } from "../../support/sharding/partitioned_cluster.ts";

function open(count = 3) {
  const clock = new SetClock();
  const driven = Array.from(
    { length: count },
    () => new DrivenReplica(clock, undefined, { retentionMs: 60_000 }),
  );
  for (const one of driven) one.run(putText("a", "1"));
  const map = new ShardMap(count, { kind: "tag" });
  const merged = new MergedReplica(map, driven.map(({ replica }) => replica));
  return { clock, driven, map, merged };
}

const reader = { kind: "read", owner: "test" } as const;

Deno.test("MergedReplica has closed what all shards have closed", () => {
  const { clock, driven, merged } = open();
  const versions = driven.map(({ replica }) => replica.closedVersion);
  equal(merged.closedVersion, Math.min(...versions));
  clock.micros += 1_000_000;
  driven[1].run(putText("a", "2"));
  equal(
    merged.closedVersion,
    Math.min(driven[0].replica.closedVersion, driven[2].replica.closedVersion),
  );
});

Deno.test("MergedReplica.hold() holds a version in every shard that the range touches, as one", () => {
  const { driven, map, merged } = open();
  const held = merged.hold(reader);
  deepEqual(driven.map(({ replica }) => replica.holders.length), [1, 1, 1]);
  deepEqual(merged.holders.map(({ id }) => String(id)), [held.id]);
  const narrow = merged.hold(reader, { range: prefixRange("{x}/") });
  equal(driven[map.shardOf("{x}")].replica.holders.length, 2);
  equal(merged.holders.length, 2);
  narrow.release();
  held.release();
  held.release();
  deepEqual(driven.map(({ replica }) => replica.holders.length), [0, 0, 0]);
  equal(merged.holders.length, 0);
});

Deno.test("MergedReplica.endHold() ends a hold everywhere, and those of a single shard too", () => {
  const { driven, merged } = open();
  let endedCount = 0;
  const held = merged.hold(reader, { onEnded: () => endedCount++ });
  const own = driven[1].replica.hold(reader);
  equal(merged.holders.length, 2);
  const other = merged.holders.find(({ id }) => String(id) !== held.id);
  equal(merged.endHold(other?.id ?? 0), true);
  deepEqual([own.isEnded, held.isEnded], [true, false]);
  equal(merged.endHold(Number(held.id)), true);
  deepEqual([held.isEnded, endedCount], [true, 1]);
  equal(merged.endHold(Number(held.id)), false);
  deepEqual(driven.map(({ replica }) => replica.holders.length), [0, 0, 0]);
});

Deno.test("MergedReplica.hold() that one shard refuses holds nothing in the others", () => {
  const { clock, driven, merged } = open();
  const version = merged.closedVersion;
  // The last version before an idle period is kept.
  driven[2].run(putText("a", "1"));
  clock.micros += 600_000_000;
  driven[2].run(putText("a", "2"));
  driven[2].run(putText("a", "3"));
  throws(() => merged.hold(reader, { version }), { code: "version_vacuumed" });
  deepEqual(driven.map(({ replica }) => replica.holders.length), [0, 0, 0]);
});

Deno.test("MergedReplica shows each retention rule once, with the largest horizon", () => {
  const { clock, driven, merged } = open();
  const rule = { kind: "duration", retentionMicros: 1_000_000 } as const;
  for (const one of driven) one.run({ kind: "retention", prefix: "log/", rule });
  clock.micros += 60_000_000;
  const [horizon] = driven[1].replica.drawRuleHorizons();
  driven[1].run({ kind: "advance", horizons: [horizon] });
  deepEqual(merged.horizons.rules.map(({ prefix, version }) => [prefix, version]), [
    ["klog/", horizon.version],
  ]);
  equal(merged.watermark, Math.max(...driven.map(({ replica }) => replica.watermark)));
});

Deno.test("MergedReplica joins the catalogs of its shards once, until one of them changes", () => {
  const { driven, merged } = open();
  for (const one of driven) one.run(drop("a"));
  const { catalog } = merged.horizons;
  driven[0].run(putText("a", "2"));
  equal(merged.horizons.catalog, catalog);
  driven[2].run(drop("b"));
  equal(merged.horizons.catalog?.drops.at(-1)?.prefix, "kb");
});

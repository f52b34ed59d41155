import { equal, rejects } from "node:assert/strict";
import type { ReplayContext } from "../../../../server/backup/standby/replay_context.ts";
import type { ShardImports } from "../../../../server/backup/standby/shard_imports.ts";
import { ShardRelease } from "../../../../server/backup/standby/shard_release.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { HandArchive } from "../hand_archive.ts";

Deno.test("time spent behind the archive's end does not shorten a promotion's margin", async () => {
  const start = 1_760_000_000_000_000;
  const end = start + 4_000_000;
  const archive = new HandArchive();
  await archive.log([], start, end);
  const scheduler = new Scheduler();
  let abandonedThrough = 0;
  const advances: number[] = [];
  const imports = {
    versionNow: start + 1,
    catalogs: [emptyCatalog],
    advanceVersionsPast: (version: number) =>
      advances.push(version) === 1 ? Promise.reject(new Error("election")) : Promise.resolve(),
    beginStep: ({ to }: { to: number }) => abandonedThrough = to,
    release() {},
  };
  const context = {
    store: archive.store,
    clock: new SimClock(scheduler),
    signal: new AbortController().signal,
    source: {},
    node: { config: { identity: { clusterId: "ab" } }, commit() {} },
    data: { get() {} },
  } as unknown as ReplayContext;
  const release = new ShardRelease(context, imports as unknown as ShardImports);
  await rejects(release.run(start), /election/);
  imports.versionNow = end + 1;
  await scheduler.until(release.run(start));
  equal(abandonedThrough, end + 1_000_000);
  // The wait alone does not move the versions of a cluster whose time is behind them.
  equal(advances[1], abandonedThrough);
});

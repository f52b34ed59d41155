import { deepEqual, equal, match } from "node:assert/strict";
import { StallDetector } from "../../../../server/backup/standby/replay_stalls.ts";
import { ReplayStatus } from "../../../../server/backup/standby/replay_status.ts";
import { listHistoryFrom } from "../../../../server/backup/standby/timeline_end.ts";
import type { StandbyState } from "../../../../sharding/backup/mod.ts";
import { type Logger, silentLogger } from "../../../../storage/env/mod.ts";
import { putTimelineRecord } from "../../../../storage/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { folder } from "../../../storage/archive/archive_fixture.ts";
import { fewOf } from "../../../support/share.ts";
import { PairArchive } from "../pair_archive.ts";
import { faultPatterns, faults, StandbyRig } from "../standby_rig.ts";

/** An archive that ends now, and a watch of it without a worker. */
async function watched(logger: Logger = silentLogger) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const pairs = await PairArchive.begun();
  const stalls = new StallDetector(pairs.store, clock);
  const status = new ReplayStatus(logger);
  const archive = () => pairs.archive.log(pairs.position, pairs.position = clock.wallMicros(), []);
  const look = async (
    afterMs: number,
    given: Partial<StandbyState> & { position?: number } = {},
  ) => {
    await scheduler.until(clock.sleep(afterMs));
    const standby = { from: "", past: folder.slice(0, -1), isEnding: false, delayMs: 0, ...given };
    const { position = pairs.position } = given;
    const reason = await stalls.diagnose({
      ...await listHistoryFrom(pairs.store, { ...standby, position }),
      branches: { hasBranch: false, obstacle: undefined },
      standby,
      position,
      doneBytes: 0,
      versionNow: clock.wallMicros(),
    });
    status.setStall("archive", reason);
    return reason ?? "";
  };
  await archive();
  await look(5_000);
  return { pairs, archive, look };
}

Deno.test("a standby names a fault of its archive within ten seconds, and forgets it afterwards", async () => {
  for (const fault of fewOf(1, faults)) {
    const rig = await StandbyRig.open();
    // Up to the present.
    await rig.pairs.log(376);
    await rig.run(6_000);
    equal((await rig.view())?.waiting, undefined);
    rig.fault = () => fault;
    await rig.archiveTwo();
    await rig.run(10_000);
    match((await rig.view())?.waiting ?? "", faultPatterns[fault]);
    rig.fault = () => undefined;
    // While the log does not grow, an idle standby looks for timelines only every 75 s.
    if (fault === "new timeline") await rig.pairs.log(2);
    await rig.run(fault === "corrupt" ? 32_000 : 20_000);
    deepEqual([(await rig.view())?.waiting, rig.position], [undefined, rig.pairs.position]);
  }
});

Deno.test("StallDetector tells an idle primary from a silent one, and logs each change once", async () => {
  const logged: string[] = [];
  const { archive, look } = await watched({
    ...silentLogger,
    log: (level, event) => void logged.push(`${level} ${event}`),
  });
  equal(await look(56_000), "");
  await archive();
  equal(await look(0), "");
  match(await look(95_000), /received nothing since/);
  match(await look(5_000), /received nothing since/);
  await archive();
  equal(await look(0), "");
  deepEqual(logged, ["warn standby_waits", "info standby_continues"]);
});

Deno.test("StallDetector learns a long interval between segments", async () => {
  const { archive, look } = await watched();
  await look(300_000);
  await archive();
  await look(0);
  equal(await look(300_000), "");
  match(await look(200_000), /received nothing/);
});

Deno.test("StallDetector reports a replay that hangs, but not one that is paused or delayed", async () => {
  const cases = [[{}, true], [{ isPaused: true }, false], [{ delayMs: 600_000 }, false]] as const;
  for (const [given, isReported] of cases) {
    const { pairs, archive, look } = await watched();
    const { position } = pairs;
    let reason = "";
    for (let count = 0; count < 4; count++) {
      reason = await look(50_000, { ...given, position });
      await archive();
    }
    equal(/no progress/.test(reason), isReported);
  }
});

Deno.test("a standby ignores the timeline of another cluster that runs beside the primary", async () => {
  const rig = await StandbyRig.open();
  const { pairs } = rig;
  const other = { name: "20981231T000000-00000002", clusterId: "other", reason: "new" };
  await putTimelineRecord(pairs.store, { ...other, beganAt: pairs.position });
  await rig.run(8_000);
  match((await rig.view())?.waiting ?? "", /newer timeline/);
  await pairs.archive.log(pairs.position, rig.first.clock.wallMicros(), []);
  await rig.run(10_000);
  equal((await rig.view())?.waiting, undefined);
});

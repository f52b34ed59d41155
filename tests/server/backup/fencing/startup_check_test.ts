import { deepEqual } from "node:assert/strict";
import {
  StartupCheck,
  type StartupCheckConfig,
} from "../../../../server/backup/fencing/startup_check.ts";
import { ShardError } from "../../../../sharding/backup/mod.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { SimClock } from "../../../sim/sim_clock.ts";

// Guarantee: BAK-11
Deno.test("a node that knows a leader but lags behind it checks only the current timeline", async () => {
  const scheduler = new Scheduler();
  let timeline = "outdated";
  const checked: string[] = [];
  const check = new StartupCheck({
    clock: new SimClock(scheduler),
    signal: new AbortController().signal,
    calls: { handle() {} },
    metaGroup: { leaderId: 1 },
    machine: { state: { archives: [] } },
    watches: { current: () => [{ check: () => checked.push(timeline) }] },
    control: {
      refreshAccess: () =>
        timeline === "current"
          ? Promise.resolve()
          : Promise.reject(new ShardError("no_leader", "The node lags")),
    },
  } as unknown as StartupCheckConfig);
  check.start();
  await scheduler.run(10_000);
  deepEqual([check.isDone, checked], [false, []]);
  timeline = "current";
  await scheduler.run(1_000);
  deepEqual([check.isDone, checked], [true, ["current"]]);
});

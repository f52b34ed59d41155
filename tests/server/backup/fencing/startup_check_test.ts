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

// Guarantee: BAK-11
Deno.test("a node without the archive waits for a silent peer, unless another has checked", async () => {
  const cases = [
    { other: null, protocol: 18, isDone: false },
    { other: false, protocol: 18, isDone: true },
    { other: null, protocol: 17, isDone: true },
    { other: true, protocol: 17, isDone: false },
  ];
  for (const { other, protocol, isDone } of cases) {
    const scheduler = new Scheduler();
    const members = [2, 3].map((nodeId) => ({ nodeId, role: "data" }));
    let isConnected = true;
    const check = new StartupCheck({
      clock: new SimClock(scheduler),
      signal: new AbortController().signal,
      calls: {
        handle() {},
        atNode: (nodeId: number) =>
          nodeId === 2 ? Promise.reject(new Error("No response")) : Promise.resolve(other),
      },
      channel: { isConnected: () => isConnected, protocolOf: () => protocol },
      identity: { nodeId: 1 },
      metaGroup: { leaderId: 1 },
      machine: { state: { archives: [{ target: "s3://backup" }], members } },
      watches: { current: () => [] },
      control: { refreshAccess: () => Promise.resolve() },
    } as unknown as StartupCheckConfig);
    check.start();
    await scheduler.run(30_000);
    deepEqual(check.isDone, isDone, `${other} with protocol ${protocol}`);
    isConnected = false;
    await scheduler.run(1_000);
    deepEqual(check.isDone, true);
  }
});

import { deepEqual } from "node:assert/strict";
import {
  StartupCheck,
  type StartupCheckConfig,
} from "../../../../server/backup/fencing/startup_check.ts";
import { ShardError } from "../../../../sharding/backup/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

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
    { other: null, isDone: false },
    { other: false, isDone: true },
    { other: true, isDone: false },
  ];
  for (const { other, isDone } of cases) {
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
      channel: { isConnected: () => isConnected },
      identity: { nodeId: 1 },
      metaGroup: { leaderId: 1 },
      machine: { state: { archives: [{ target: "s3://backup" }], members } },
      record: { state: { archives: [] }, role: {} },
      watches: { current: () => [] },
      control: { refreshAccess: () => Promise.resolve() },
    } as unknown as StartupCheckConfig);
    check.start();
    await scheduler.run(30_000);
    deepEqual(check.isDone, isDone, String(other));
    isConnected = false;
    await scheduler.run(1_000);
    deepEqual(check.isDone, true);
  }
});

// Guarantee: BAK-11
Deno.test("a peer without a leader checks only if its state matches the caller's", async () => {
  const target = "s3://backup";
  const recordOf = ({ past = "current", count = 1, ownsTimeline = true }) => ({
    state: {
      archives: [{ target, past, began: {} }],
      fencing: { decidedCounts: { current: count } },
    },
    role: { ownsTimeline },
  });
  const outcomes: boolean[] = [];
  for (const difference of [{}, { past: "outdated" }, { count: 0 }, { ownsTimeline: false }]) {
    const scheduler = new Scheduler();
    const clock = new SimClock(scheduler);
    let respond: (question: unknown) => Promise<unknown>;
    new StartupCheck({
      clock,
      calls: {
        handle: (_kind: unknown, _group: unknown, handler: typeof respond) => respond = handler,
        retry: () => Promise.reject(new ShardError("no_leader", "The node is cut off")),
      },
      record: recordOf(difference),
      watches: { current: () => [{ target, check() {} }] },
    } as unknown as StartupCheckConfig);
    const caller = new StartupCheck({
      clock,
      signal: new AbortController().signal,
      calls: {
        handle() {},
        atNode: (_: number, call: { question: unknown }) => respond(call.question),
      },
      channel: { isConnected: () => true },
      identity: { nodeId: 1 },
      metaGroup: { leaderId: 1 },
      machine: { state: { archives: [{ target }], members: [{ nodeId: 2, role: "data" }] } },
      record: recordOf({}),
      watches: { current: () => [] },
      control: { refreshAccess: () => Promise.resolve() },
    } as unknown as StartupCheckConfig);
    caller.start();
    await scheduler.run(10_000);
    outcomes.push(caller.isDone);
  }
  deepEqual(outcomes, [true, false, false, false]);
});

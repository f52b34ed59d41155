import { deepEqual, equal, ok } from "node:assert/strict";
import { FlowControl } from "../../../consensus/group/flow_control.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { followerOf } from "./group_fixture.ts";

/** Returns the pause after each sample, for a leader that commits 100 entries a sample. */
function pauses(follower: { lag: number; rate: number; syncMs?: number }): number[] {
  let appliedIndex = 0;
  const source = {
    commitIndex: follower.lag,
    followers: () => [followerOf(2, { appliedIndex, syncMs: follower.syncMs })],
  };
  const control = new FlowControl(source);
  return Array.from({ length: 40 }, (_, sample) => {
    source.commitIndex += 100;
    appliedIndex = Math.min(source.commitIndex, appliedIndex + follower.rate);
    control.review(sample * 500);
    return control.delayMs(sample * 500);
  });
}

Deno.test("FlowControl ignores a follower that is current, fast, stuck or on a slow disk", () => {
  equal(Math.max(...pauses({ lag: 50, rate: 100 })), 0);
  equal(Math.max(...pauses({ lag: 5_000, rate: 300 })), 0);
  equal(Math.max(...pauses({ lag: 0, rate: 0 })), 0);
  equal(Math.max(...pauses({ lag: 5_000, rate: 100, syncMs: 700 })), 0);
});

Deno.test("FlowControl has a bound, and gives up on a follower that it cannot help", () => {
  const all = pauses({ lag: 5_000, rate: 10 });
  deepEqual([Math.max(...all), all.at(-1)], [75, 0]);
});

Deno.test("a follower that is slower than the writes catches up while they continue", () =>
  TestCluster.run({ count: 3, syncMs: 8 }, async (cluster) => {
    const leader = await cluster.led();
    const [slow] = cluster.running.filter((node) => node !== leader);
    slow.machine.onAdmission = () => cluster.pass(12);
    cluster.hub.isolate(`node${slow.nodeId}`);
    let isWriting = true;
    const writing = (async () => {
      while (isWriting) await cluster.propose("a");
    })();
    await cluster.pass(4_000);
    cluster.hub.heal();
    const lag = () => leader.group.appliedIndex - slow.group.appliedIndex;
    await cluster.until(() => lag() < 100, "the lag is below a second of writes", 15_000);
    isWriting = false;
    await writing;
    ok(leader.group.statistics().throttledMs > 0);
  }));

/** Returns the share of an hour in which writes run, if a follower applies a share of the full rate. */
function throughputBeside(capacity: number): number {
  let appliedIndex = 0;
  const source = { commitIndex: 0, followers: () => [followerOf(2, { appliedIndex })] };
  const control = new FlowControl(source);
  for (let sample = 0; sample < 7_200; sample++) {
    control.review(sample * 500);
    source.commitIndex += 100 - control.delayMs(sample * 500);
    appliedIndex = Math.min(source.commitIndex, appliedIndex + 100 * capacity);
  }
  return source.commitIndex / 720_000;
}

Deno.test("FlowControl does not hold a group at the speed of a follower that stays slow", () => {
  for (const capacity of [0.1, 0.3, 0.5, 0.7]) {
    const throughput = throughputBeside(capacity);
    ok(throughput > 0.9, `${throughput} beside a follower with ${capacity}`);
  }
});

Deno.test("FlowControl keeps a follower current that is only a little too slow", () => {
  // It is briefly idle each time that it has caught up.
  equal(throughputBeside(0.9).toFixed(2), "0.89");
});

Deno.test("FlowControl throttles a follower that has lagged until it is half a second behind", () => {
  /** Returns the last pause, if the follower is behind by these entries at each sample. A second has 200. */
  const pauseAfter = (lags: number[]) => {
    let appliedIndex = 0;
    const source = { commitIndex: 1_000, followers: () => [followerOf(2, { appliedIndex })] };
    const control = new FlowControl(source);
    for (const [sample, lag] of [0, 0, ...lags].entries()) {
      source.commitIndex += 100;
      appliedIndex = source.commitIndex - lag;
      control.review(sample * 500);
    }
    return control.delayMs((lags.length + 1) * 500);
  };
  const lagging = [90, 180, 250];
  equal(pauseAfter([90, 180, 180, 180, 180]), 0);
  equal(pauseAfter([...lagging, 180, 180, 180, 180]), 75);
  equal(pauseAfter([...lagging, 180, 90, 180, 180]), 0);
  equal(pauseAfter([...lagging, ...Array(20).fill(180)]), 0);
});

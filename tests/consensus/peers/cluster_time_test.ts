import { deepEqual, equal, ok } from "node:assert/strict";
import type { ClockExchange } from "../../../consensus/peers/channel.ts";
import { ClusterTime, type ClusterTimeConfig } from "../../../consensus/peers/cluster_time.ts";
import { takeoverDelayMs } from "../../../storage/mod.ts";
import { clockAtZero } from "../log_fixture.ts";

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

/** A node with a clock of its own, and others that answer its pings at once. */
class Setting {
  readonly clock = clockAtZero();
  readonly time: ClusterTime;
  /** Distances of the clocks of the others, and of their times if they have any. */
  readonly others = new Map<number, { wallMs: number; timeMs?: number }>();
  exchange: ClockExchange | undefined;
  answerMs = 0;
  readonly #trueMs = () => this.clock.monotonicMs() + 1_000_000;

  constructor() {
    this.clock.wallAheadMs = 1_000_000;
    const channel: ClusterTimeConfig["channel"] = {
      useClocks: (exchange) => void (this.exchange = exchange),
      onPeer: () => {},
      ping: (nodeId) => this.answer(nodeId),
    };
    const { clock } = this;
    this.time = new ClusterTime({ nodeId: 1, clock, channel, offsetMsMax: 500 });
  }

  answer(nodeId: number): void {
    const other = this.others.get(nodeId);
    if (other === undefined) return;
    const { wallMs, timeMs } = other;
    const told = {
      wallMicros: (this.#trueMs() + wallMs) * 1_000,
      timeMicros: timeMs === undefined ? 0 : (this.#trueMs() + timeMs) * 1_000,
    };
    this.exchange?.heard(nodeId, told, this.clock.monotonicMs() - this.answerMs);
  }

  start(voters = [1]): this {
    this.time.start(() => voters);
    return this;
  }

  pass(ms: number): void {
    for (let passedMs = 0; passedMs < ms; passedMs += 1_000) {
      this.clock.jump(Math.min(1_000, ms - passedMs));
    }
  }

  /** By how much the cluster's time is ahead of the true one. */
  get aheadMs(): number {
    return Math.round(this.time.wallMicros() / 1_000 - this.#trueMs());
  }
}

Deno.test("ClusterTime of a lone node is that of its clock, in small steps too", () => {
  const setting = new Setting().start();
  equal(setting.aheadMs, 0);
  for (const stepMs of [90, 400, -400]) {
    setting.clock.wallAheadMs += stepMs;
    setting.pass(1_000);
    equal(setting.aheadMs, setting.clock.wallAheadMs - 1_000_000);
  }
  equal(setting.time.view().state, "good");
});

Deno.test("ClusterTime of a lone node runs on when its clock jumps, and draws near by a hundredth", () => {
  for (const jumpMs of [dayMs, -dayMs]) {
    const setting = new Setting().start();
    setting.clock.wallAheadMs += jumpMs;
    equal(setting.aheadMs, 0);
    setting.pass(100_000);
    equal(setting.aheadMs, Math.sign(jumpMs) * 1_000);
    const { state, problem } = setting.time.view();
    equal(state, "apart");
    equal(setting.time.agreedMicros(), setting.clock.wallMicros());
    ok(problem?.startsWith("the commit timestamp is 86399"), problem);
    setting.clock.wallAheadMs -= jumpMs;
    setting.pass(200_000);
    equal(setting.aheadMs, 0);
  }
});

Deno.test("ClusterTime leaps to a clock that has stayed ahead for an hour, never back", () => {
  const setting = new Setting().start();
  setting.clock.wallAheadMs += dayMs;
  setting.pass(hourMs - 2_000);
  ok(setting.aheadMs < 40_000);
  setting.pass(4_000);
  equal(setting.aheadMs, dayMs);
  setting.clock.wallAheadMs -= dayMs;
  setting.pass(2 * hourMs);
  ok(setting.aheadMs > dayMs - 80_000);
});

Deno.test("ClusterTime begins at the last version, and leaps over the time of a stop", () => {
  const setting = new Setting();
  setting.time.reached(400_000_000);
  setting.pass(5_000);
  equal(setting.time.wallMicros(), 405_000_000);
  setting.start();
  equal(setting.aheadMs, 0);
});

Deno.test("ClusterTime runs on at nearly its pace from versions that are ahead of all clocks", () => {
  const setting = new Setting();
  setting.time.reached((1_000_000 + dayMs) * 1_000);
  setting.start();
  const beforeMicros = setting.time.wallMicros();
  setting.pass(10_000);
  equal(Math.round((setting.time.wallMicros() - beforeMicros) / 1_000), 9_900);
});

Deno.test("ClusterTime follows most clocks, and tells a node whose own is off", () => {
  const setting = new Setting();
  setting.others.set(2, { wallMs: 5 }).set(3, { wallMs: -5 });
  setting.clock.wallAheadMs += dayMs;
  const states: string[] = [];
  setting.start([1, 2, 3]);
  setting.pass(1_000);
  // A node that starts with a wrong clock has a judgement before anybody listens.
  setting.time.observe(({ state }) => states.push(state));
  equal(setting.aheadMs, 5);
  equal(setting.time.agreedMicros(), setting.time.wallMicros());
  deepEqual(
    [setting.time.isOff, setting.time.isSound(1), setting.time.isSound(2)],
    [true, false, true],
  );
  setting.clock.wallAheadMs -= dayMs;
  setting.others.set(3, { wallMs: hourMs });
  setting.pass(1_000);
  deepEqual([setting.time.isOff, setting.time.isSound(3)], [false, false]);
  deepEqual(states, ["off", "good"]);
});

Deno.test("ClusterTime judges nobody where two clocks differ, and believes the one behind", () => {
  for (const voters of [[1, 2], [1, 2, 3]]) {
    const setting = new Setting();
    setting.others.set(2, { wallMs: dayMs });
    setting.start(voters);
    setting.pass(1_000);
    equal(setting.aheadMs, 0);
    deepEqual([setting.time.isOff, setting.time.isSound(2)], [false, true]);
    equal(setting.time.view().state, "disputed");
  }
});

Deno.test("ClusterTime believes no clock before a majority is heard", () => {
  const setting = new Setting();
  setting.clock.wallAheadMs += dayMs;
  setting.time.reached(999_000_000);
  setting.start([1, 2, 3]);
  setting.pass(10_000);
  equal(setting.aheadMs, -1_000);
  setting.others.set(2, { wallMs: 0 });
  setting.pass(1_000);
  equal(setting.aheadMs, 0);
});

Deno.test("ClusterTime finds no clock wrong at a start, however old the last version is", () => {
  const setting = new Setting();
  setting.time.reached(0);
  const told: string[] = [];
  setting.start([1, 2, 3]);
  setting.time.observe(({ state }) => told.push(state));
  setting.pass(2_000);
  deepEqual([told, setting.time.view().timeOffsetMs], [[], 0]);
  setting.others.set(2, { wallMs: 0 });
  setting.pass(2_000);
  deepEqual([told, setting.aheadMs], [[], 0]);
});

Deno.test("ClusterTime leaps over the time of a stop though the first clock that it hears is far behind", () => {
  const setting = new Setting();
  setting.time.reached(100_000_000);
  setting.others.set(2, { wallMs: -dayMs });
  setting.start([1, 2, 3]);
  setting.pass(5_000);
  ok(setting.aheadMs < -890_000, String(setting.aheadMs));
  setting.others.set(3, { wallMs: 0 });
  setting.pass(1_000);
  equal(setting.aheadMs, 0);
});

Deno.test("ClusterTime counts clocks as equal within the time that an answer took", () => {
  const setting = new Setting();
  setting.answerMs = 2_000;
  setting.others.set(2, { wallMs: -1_900 }).set(3, { wallMs: -1_900 });
  setting.start([1, 2, 3]);
  setting.pass(1_000);
  equal(setting.time.isOff, false);
  setting.answerMs = 10;
  setting.pass(1_000);
  equal(setting.time.isOff, true);
});

Deno.test("ClusterTime of a node that starts is that of the others, though all clocks have jumped", () => {
  const setting = new Setting();
  setting.clock.wallAheadMs += dayMs;
  setting.others.set(2, { wallMs: dayMs, timeMs: 0 }).set(3, { wallMs: dayMs, timeMs: 0 });
  setting.start([1, 2, 3]);
  ok(Math.abs(setting.aheadMs) <= 10, String(setting.aheadMs));
});

Deno.test("ClusterTime of a node that was suspended catches up with the others, not with one of two", () => {
  const setting = new Setting();
  setting.others.set(2, { wallMs: 0, timeMs: 0 }).set(3, { wallMs: 0, timeMs: 0 });
  setting.start([1, 2, 3]);
  setting.others.set(2, { wallMs: 0, timeMs: hourMs });
  setting.pass(1_000);
  equal(setting.aheadMs, 0);
  // The monotonic clock stood still for an hour, and the wall clock did not.
  setting.clock.wallAheadMs += hourMs;
  setting.others.set(2, { wallMs: hourMs, timeMs: hourMs }).delete(3);
  setting.pass(1_000);
  equal(setting.aheadMs, hourMs);
});

Deno.test("ClusterTime compares all clocks only after a response that may change the result", () => {
  const setting = new Setting();
  for (const nodeId of [2, 3]) setting.others.set(nodeId, { wallMs: 0, timeMs: 0 });
  let comparisonCount = 0;
  setting.time.start(() => {
    comparisonCount++;
    return [1, 2, 3];
  });
  comparisonCount = 0;
  setting.answer(2);
  equal(comparisonCount, 0);
  for (
    const [other, aheadMs] of [
      [{ wallMs: 200, timeMs: 0 }, 200],
      [{ wallMs: 200, timeMs: 5_000 }, 5_000],
    ] as const
  ) {
    for (const nodeId of [2, 3]) {
      setting.others.set(nodeId, other);
      setting.answer(nodeId);
    }
    equal(setting.aheadMs, aheadMs);
  }
});

Deno.test("ClusterTime blames no clock when a restarted node reads its first responses late", () => {
  for (const [timeMs, wanted] of [[0, []], [-60_000, ["apart"]]] as const) {
    const setting = new Setting();
    const states: string[] = [];
    setting.time.observe(({ state }) => states.push(state));
    // The others answered 0.7 s before this node, busy with its log, reads that.
    setting.answerMs = 700;
    for (const nodeId of [2, 3]) setting.others.set(nodeId, { wallMs: -700, timeMs: timeMs - 700 });
    setting.start([1, 2, 3]);
    equal(setting.time.view().problem === undefined, wanted.length === 0);
    setting.answerMs = 0;
    for (const nodeId of [2, 3]) setting.others.set(nodeId, { wallMs: 0, timeMs });
    setting.pass(3_000);
    deepEqual(states, wanted);
  }
});

Deno.test("a new leader waits until ClusterTime has leapt over the time of a stop", () => {
  const setting = new Setting();
  const { time, clock } = setting;
  const reserved = clock.wallMicros() - 60_000_000;
  const delayMs = (elapsedMs: number) =>
    takeoverDelayMs(time, { reserved, windowMsMax: 200, elapsedMs });
  time.reached(reserved - 200_000);
  equal(delayMs(0), 0, "a lone voter goes by its own clock");
  setting.start([1, 2, 3]);
  ok(delayMs(1_000) > 0);
  equal(delayMs(2_000), 0, "the wait is bounded");
  setting.others.set(2, { wallMs: 0 });
  setting.answer(2);
  deepEqual([delayMs(0), setting.aheadMs], [0, 0]);
});

Deno.test("ClusterTime does not stay behind by the delay of the response that set it", () => {
  const setting = new Setting();
  setting.answerMs = 700;
  setting.others.set(2, { wallMs: -700, timeMs: -700 });
  setting.start([1, 2, 3]);
  equal(setting.aheadMs, 0);
});

import { deepEqual, equal, match, ok } from "node:assert/strict";
import { HostTime } from "../../../storage/env/clock_system.ts";
import { ServingClock, SystemClock } from "../../../storage/env/mod.ts";
import { clockSuite } from "../../suites/clock_suite.ts";

clockSuite("SystemClock", () => ({ clock: new SystemClock(), until: (promise) => promise }));

Deno.test("SystemClock.wallMicros() follows the host's wall clock when it jumps", () => {
  const clock = new SystemClock();
  const hostNow = Date.now;
  try {
    const ahead = hostNow() + 3_600_000;
    Date.now = () => ahead;
    ok(Math.abs(clock.wallMicros() / 1_000 - ahead) < 1_000);
  } finally {
    Date.now = hostNow;
  }
});

Deno.test("HostTime.monotonicMs() counts a suspension, and no jump of the wall clock", () => {
  let [wallMs, runningMs, uptimeMs] = [1_000_000, 0, 500_000];
  const time = new HostTime({
    wallMs: () => wallMs,
    runningMs: () => runningMs,
    originMs: 1_000_000,
    uptimeMs: () => Math.floor(uptimeMs / 1_000) * 1_000,
  });
  const pass = (ms: number, how: { readonly isSuspended: boolean }) => {
    wallMs += ms;
    uptimeMs += ms;
    if (!how.isSuspended) runningMs += ms;
    equal(time.wallMicros(), wallMs * 1_000);
  };
  pass(10_700, { isSuspended: false });
  equal(time.monotonicMs(), 10_700);
  pass(7_600, { isSuspended: true });
  equal(time.monotonicMs(), 18_300);
  wallMs += 3_600_000;
  pass(1_000, { isSuspended: false });
  equal(time.monotonicMs(), 19_300);
  wallMs -= 7_200_000;
  pass(1_000, { isSuspended: false });
  equal(time.monotonicMs(), 20_300);
  pass(5_000, { isSuspended: true });
  equal(time.monotonicMs(), 25_300);
});

// Guarantee: CON-4
Deno.test("HostTime.monotonicMs() counts a suspension at once, also if nobody asks for the wall time", () => {
  let [wallMs, runningMs, uptimeMs] = [1_000_000, 0, 500_000];
  const time = new HostTime({
    wallMs: () => wallMs,
    runningMs: () => runningMs,
    originMs: 1_000_000,
    uptimeMs: () => uptimeMs,
  });
  runningMs += 50;
  wallMs += 10_050;
  uptimeMs += 10_050;
  equal(time.monotonicMs(), 10_050);
  runningMs += 50;
  wallMs += 50;
  equal(time.monotonicMs(), 10_100);
});

Deno.test("HostTime.wallMicros() is less than a millisecond behind, and never falls", () => {
  let [wallMs, runningMs] = [1_000_000, 0];
  const time = new HostTime({
    wallMs: () => wallMs,
    runningMs: () => runningMs,
    originMs: 1_000_000,
    uptimeMs: () => undefined,
  });
  let before = 0;
  for (let step = 0; step < 100; step++) {
    runningMs += 0.3;
    wallMs = 1_000_000 + Math.floor(runningMs);
    if (step % 4 === 0) time.monotonicMs();
    const micros = time.wallMicros();
    const lagMicros = (1_000_000 + runningMs) * 1_000 - micros;
    ok(micros >= before && lagMicros < 1_001, `${micros} after ${before}, ${lagMicros} behind`);
    before = micros;
  }
});

Deno.test("ServingClock.yield() admits network input at each pause of a long job", async () => {
  // Other work in this isolate would change when the runtime polls.
  const program = `
    import { ServingClock } from "${import.meta.resolve("../../../storage/env/clock_system.ts")}";
    const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const [sender, receiver] = await Promise.all([Deno.connect(listener.addr), listener.accept()]);
    sender.setNoDelay(true);
    const clock = new ServingClock();
    const sliceCounts = [0, 0, 0, 0, 0];
    for (const round of sliceCounts.keys()) {
      let hasArrived = false;
      receiver.read(new Uint8Array(8)).then(() => hasArrived = true);
      await sender.write(new Uint8Array(1));
      for (; !hasArrived; sliceCounts[round]++) {
        for (const endMs = performance.now() + 3; performance.now() < endMs;);
        await clock.yield();
      }
    }
    console.log(String(sliceCounts.sort((left, right) => left - right)[2]));`;
  const args = ["eval", "--no-config", program];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  const median = parseInt(new TextDecoder().decode(stdout));
  ok(median <= 2, `The input waited for ${median} slices`);
});

Deno.test("ServingClock.yield() resumes jobs one after another, so each gets a whole slice", async () => {
  const clock = new ServingClock();
  const steps: string[] = [];
  // Makes a poll due.
  await clock.sleep(5);
  await Promise.all(["a", "b"].map(async (job) => {
    await clock.yield();
    steps.push(job);
    for (let count = 0; count < 10; count++) await Promise.resolve();
    steps.push(job);
  }));
  match(steps.join(""), /^(aabb|bbaa)$/);
});

Deno.test("SystemClock.endSleeps() ends its own sleeps in progress, and no timer or later sleep", async () => {
  const [clock, other] = [new SystemClock(), new SystemClock()];
  const ended: string[] = [];
  const timer = clock.setTimer(3_600_000, () => ended.push("timer"));
  other.sleep(3_600_000).then(() => ended.push("other"));
  clock.sleep(3_600_000).then(async () => {
    ended.push("first");
    await clock.sleep(3_600_000);
    ended.push("second");
  });
  await clock.endSleeps();
  deepEqual(ended, ["first"]);
  await clock.endSleeps();
  await other.endSleeps();
  deepEqual(ended, ["first", "second", "other"]);
  timer.cancel();
});

import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { type Service, ServiceRunner } from "../../../../server/node/startup/service_runner.ts";

/** Returns services that log their starts and stops. */
function logged(log: string[], ...names: readonly string[]): Service[] {
  return names.map((name) => ({
    name,
    start: () => void log.push(`start ${name}`),
    stop: async () => {
      await setImmediate();
      log.push(`stop ${name}`);
    },
  }));
}

function fail(): never {
  throw new Error("planted");
}

Deno.test("ServiceRunner starts in order, and stops one at a time in reverse", async () => {
  const log: string[] = [];
  const [a, b, c] = logged(log, "a", "b", "c");
  const runner = new ServiceRunner();
  const steps: Service = {
    ...b,
    start: (onStop) => {
      onStop.defer(() => void log.push("first step"));
      onStop.defer(() => void log.push("second step"));
    },
  };
  runner.start([a, steps, c]);
  await runner.stop();
  deepEqual(log, ["start a", "start c", "stop c", "second step", "first step", "stop b", "stop a"]);
});

Deno.test("ServiceRunner starts nothing after a failed start, and stops every service", async () => {
  const log: string[] = [];
  const [a, b, c] = logged(log, "a", "b", "c");
  const runner = new ServiceRunner();
  throws(() => runner.start([a, { ...b, start: fail }, c]), /planted/);
  await runner.stop();
  deepEqual(log, ["start a", "stop c", "stop b", "stop a"]);
});

Deno.test("ServiceRunner.stop() goes on after a stop that throws, and reports it", async () => {
  const log: string[] = [];
  const [a, b, c] = logged(log, "a", "b", "c");
  const runner = new ServiceRunner();
  runner.start([a, { ...b, stop: fail }, c]);
  await rejects(runner.stop(), /planted/);
  deepEqual(log.slice(3), ["stop c", "stop a"]);
});

Deno.test("ServiceRunner.drain() waits for all stops that wait for peers, even if one has failed", async () => {
  const peers = Promise.withResolvers<void>();
  const runner = new ServiceRunner();
  runner.start([
    { name: "failing", stop: fail, waitsForPeers: true },
    { name: "waiting", stop: () => peers.promise, waitsForPeers: true },
    { name: "passing", stop: () => {}, waitsForPeers: true },
  ]);
  await runner.stop();
  let isDrained = false;
  const drained = rejects(runner.drain().finally(() => isDrained = true), /planted/);
  await setImmediate();
  equal(isDrained, false);
  peers.resolve();
  await drained;
});

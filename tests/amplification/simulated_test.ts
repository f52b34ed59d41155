/**
 * The deterministic part of the test of amplification: counted work in virtual time.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { memoryPlan } from "../../server/config/memory_plan.ts";
import { Engine } from "../../storage/engine.ts";
import { simWorld } from "../sharding/cluster/sim_members.ts";
import { runCase } from "./burst.ts";
import { type Case, memoryLimitBytes, pauseMsMax } from "./case.ts";
import { casesOf } from "./cases.ts";
import { CountingClock, workBytesPerMs } from "./counting_clock.ts";
import { datasetsOf, shardCount } from "./datasets.ts";
import { isListed, outcomeFailures, unservedCases } from "./exceptions.ts";
import { Fixture } from "./fixture.ts";
import { SimulatedNode } from "./simulated_node.ts";
import { WorkCounter } from "./work_counter.ts";

Deno.test("every exception of the test of amplification matches a case", () => {
  const cases = casesOf(datasetsOf(0.1));
  for (const [reason, pattern] of Object.entries(unservedCases)) {
    ok(cases.some(({ name }) => pattern.test(name)), reason);
  }
});

Deno.test("concurrent requests of every data route keep to the work of a turn and to the memory plan", async () => {
  const world = simWorld();
  using counter = new WorkCounter();
  const clock = new CountingClock(world.scheduler, counter);
  const subject = await world.scheduler.until(SimulatedNode.open(world, clock));
  const options = {
    subject,
    fixture: new Fixture(subject),
    concurrency: 24,
    sentBytesMax: 8e6,
    workMs: 50,
  };
  const { parts } = memoryPlan(memoryLimitBytes);
  const failed: string[] = [];
  for (const one of gateCases()) {
    clock.turnBytesMax = subject.reservedBytesMax = 0;
    const outcomes = await world.scheduler.until(runCase(one, options));
    const failures = outcomeFailures(one.name, outcomes);
    if (clock.turnBytesMax > pauseMsMax * workBytesPerMs) {
      failures.push(`${clock.turnBytesMax} bytes in one turn`);
    }
    if (subject.reservedBytesMax > parts.pools + parts.headroom) {
      failures.push(`${subject.reservedBytesMax} bytes reserved`);
    }
    if (failures.length > 0) failed.push(`${one.name}: ${failures} ${JSON.stringify(outcomes)}`);
  }
  deepEqual(failed, []);
  deepEqual(subject.port.member.fatal, []);
});

Deno.test("reads that seek in every shard take turns, and few keep cursors or pins at once", async () => {
  const world = simWorld();
  using counter = new WorkCounter();
  const clock = new CountingClock(world.scheduler, counter);
  const subject = await world.scheduler.until(SimulatedNode.open(world, clock));
  const options = { subject, fixture: new Fixture(subject), sentBytesMax: 8e6, workMs: 50 };
  using cursors = openCounter("cursor", "close");
  using pins = openCounter("hold", "release");
  const concurrencies = new Map([
    ["runTransaction checks+prefix largest indexed", 16],
    ["watchKeys +at only indexed", 150],
  ]);
  const cases = casesOf(datasetsOf(1 / 100)).filter(({ name }) => concurrencies.has(name));
  equal(cases.length, concurrencies.size);
  for (const one of cases) {
    const concurrency = concurrencies.get(one.name) ?? 0;
    clock.turnBytesMax = cursors.countMax = pins.countMax = 0;
    const counts = one.counts.length === 1 ? one.counts : [40];
    const running = runCase({ ...one, counts }, { ...options, concurrency });
    deepEqual(outcomeFailures(one.name, await world.scheduler.until(running)), []);
    ok(clock.turnBytesMax <= pauseMsMax * workBytesPerMs, `${one.name}: ${clock.turnBytesMax}`);
    for (const { countMax } of [cursors, pins]) {
      ok(countMax <= 4 * concurrency * shardCount, `${one.name}: ${countMax} at once`);
    }
  }
});

/** Counts the results of a method of all engines that have not been ended yet. */
function openCounter(method: "cursor" | "hold", ending: "close" | "release") {
  const original = Engine.prototype[method];
  const open = new Set();
  const counter = {
    countMax: 0,
    [Symbol.dispose]: () => void Object.assign(Engine.prototype, { [method]: original }),
  };
  Object.assign(Engine.prototype, {
    [method](...args: unknown[]) {
      const result = Reflect.apply(original, this, args);
      const end = result[ending].bind(result);
      result[ending] = () => (open.delete(result), end());
      counter.countMax = Math.max(counter.countMax, open.add(result).size);
      return result;
    },
  });
  return counter;
}

/** Returns each kind of data request without options: reads of large values, and writes under many indexes. */
function gateCases(): Case[] {
  return casesOf(datasetsOf(1 / 8)).filter(({ name, route, dataset, needs }) => {
    const isRead = route.traits.retry === "always" && needs.size === 0;
    const wanted = isRead ? "large" : needs.has("queue") ? "indexed" : "crowded";
    return dataset.name === wanted && name.endsWith(wanted) &&
      route.traits.auditLevel !== "admin" && route.access === "token" &&
      !/\+|smallest/.test(name) && !isListed(name);
  }).map((one) => ({ ...one, counts: one.counts.length === 1 ? one.counts : [12, 2] }));
}

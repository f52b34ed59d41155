import { deepEqual, equal, ok } from "node:assert/strict";
import { commonMemory, Commons } from "../../../server/requests/context/commons.ts";
import {
  MemoryPool,
  type PoolOptions,
  Reservation,
  SeededRandom,
} from "../../../storage/env/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";

const patient = { deadlineMs: Infinity };

function poolOf(options: Partial<PoolOptions> = {}): MemoryPool {
  return new MemoryPool({ clock: new ManualClock(), capacityBytes: () => 10, ...options });
}

function ask(pool: MemoryPool, sizeBytes: number, owner?: string): Reservation {
  const reservation = new Reservation(pool, owner);
  reservation.grow(sizeBytes, patient).then(ok);
  return reservation;
}

function sizesOf(all: readonly Reservation[]): number[] {
  return all.map(({ sizeBytes }) => sizeBytes);
}

Deno.test("MemoryPool grants in order, and an oversized reservation alone", () => {
  const clock = new ManualClock();
  const pool = poolOf({ clock });
  const all = [6, 20, 1, 1].map((size) => ask(pool, size));
  deepEqual(sizesOf(all), [6, 0, 0, 0]);
  all[0].resize(0);
  deepEqual(sizesOf(all), [0, 20, 0, 0]);
  all[1].resize(0);
  deepEqual(sizesOf(all), [0, 0, 1, 1]);
  equal(clock.timerCount, 0);
});

Deno.test("MemoryPool ends a wait in time for the work, and then serves those behind it", async () => {
  for (const [timeMs, waitMs] of [[200, 100], [5_000, 4_000]]) {
    const clock = new ManualClock();
    const pool = poolOf({ clock });
    ask(pool, 6);
    const late = new Reservation(pool).grow(7, { deadlineMs: clock.monotonicMs() + timeMs });
    const behind = ask(pool, 1);
    clock.advance(waitMs - 1);
    equal(behind.sizeBytes, 0);
    clock.advance(20);
    deepEqual([await late, behind.sizeBytes], [false, 1]);
  }
});

Deno.test("MemoryPool lets owners pass one that exceeds its share or stalls", () => {
  const clock = new ManualClock();
  const pool = poolOf({ clock, isShared: () => true, overdraft: { ratio: 1.5, afterMs: 100 } });
  const all = [..."aabcd"].map((owner, at) => ask(pool, at === 1 ? 6 : 4, owner));
  deepEqual(sizesOf(all), [4, 0, 4, 0, 0]);
  clock.advance(100);
  deepEqual(sizesOf(all), [4, 0, 4, 4, 0]);
});

Deno.test("MemoryPool gives most of its memory to the only busy owner, and shares it once another wakes", () => {
  const pool = poolOf({ capacityBytes: () => 90, isShared: () => true });
  const fill = (owner: string): Reservation[] =>
    Array.from({ length: 200 }, () => ask(pool, 1, owner));
  const busy = fill("busy");
  equal(pool.usedBytes, 80);
  fill("woken");
  equal(pool.reserved.usedBy("woken"), 5);
  for (const one of busy.slice(0, 80)) one.resize(0);
  deepEqual(["busy", "woken"].map((owner) => pool.reserved.usedBy(owner)), [30, 30]);
});

Deno.test("small reservations pass the queue within a margin, and do not starve a large one", () => {
  const pool = poolOf({ capacityBytes: () => 6_400 });
  const [running, waiting] = [ask(pool, 6_400), ask(pool, 9_000)];
  equal(new Reservation(pool).tryPass(101), false);
  for (const sizeBytes of [100, 10, 1]) {
    ok(new Reservation(pool).tryPass(sizeBytes));
    while (new Reservation(pool).tryPass(sizeBytes)) ok(pool.usedBytes <= 7_200);
  }
  running.resize(0);
  equal(waiting.sizeBytes, 9_000);
});

Deno.test("a busy thread does not starve a large reservation of another", () => {
  const [clock, memory] = [new ManualClock(), commonMemory(1)];
  const [busy, other] = [0, 1].map((at) => poolOf({ clock, threads: new Commons(memory, at) }));
  let small = ask(busy, 1);
  const large = ask(other, 10);
  for (let step = 0; step < 10 && small.sizeBytes > 0; step++) {
    const next = ask(busy, 1);
    small.resize(0);
    small = next;
    clock.advance(20);
  }
  deepEqual(sizesOf([small, large]), [0, 10]);
});

Deno.test("reservations that wait while they hold memory never deadlock, across owners and threads", async () => {
  for (let seed = 0; seed < 40; seed++) {
    const [random, clock, memory] = [new SeededRandom(seed), new ManualClock(), commonMemory(1)];
    const pools = [0, 1].map((at) =>
      poolOf({
        clock,
        capacityBytes: () => 640,
        threads: new Commons(memory, at),
        isShared: () => seed % 2 === 0,
      })
    );
    let doneCount = 0;
    const run = async (): Promise<void> => {
      using one = new Reservation(pools[random.below(2)], String(random.below(3)));
      one.tryPass(random.below(12));
      for (let step = 0; step < 3; step++) {
        ok(await one.grow(one.sizeBytes + 1 + random.below(400), patient));
        await new Promise<void>((resolve) => clock.setTimer(random.below(50), resolve));
      }
      doneCount++;
    };
    const runs = Array.from({ length: 12 }, run);
    for (let step = 0; step < 2_000 && doneCount < runs.length; step++) {
      await Promise.resolve(clock.advance(10));
    }
    deepEqual([doneCount, pools[0].usedBytes], [runs.length, 0], `seed ${seed}`);
  }
});

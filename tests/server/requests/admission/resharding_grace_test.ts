/**
 * Admission control while a split, merge or move takes most of the write capacity.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import {
  AdmissionController,
  type Applicant,
} from "../../../../server/requests/admission/controller.ts";
import { MemoryGuard } from "../../../../server/requests/admission/memory_guard.ts";
import {
  extendedTimeoutMs,
  lingerMs,
} from "../../../../server/requests/admission/resharding_grace.ts";
import type { ClusterAdmin } from "../../../../server/node/mod.ts";
import { timeoutMsDefault } from "../../../../server/formats/limits.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

/** Closed-loop clients of a server that handles one request at a time. */
interface Load {
  readonly clientCount: number;
  readonly sizeBytes: number;
  readonly serviceMs: number;
  readonly hasDefaultTimeout?: boolean;
}

/** A period of a run, in which the service may be slower. */
interface Phase {
  readonly durationMs: number;
  readonly slowdown: number;
  readonly resharding?: ClusterAdmin["resharding"];
  /** Time at its start in which nothing is served. */
  readonly pauseMs?: number;
}

interface Outcome {
  doneCount: number;
  shedCount: number;
  lateCount: number;
  longestMs: number;
  /** Most requests that were past their first queue at once. */
  peakCount: number;
}

/** Returns what happened in each phase. Clients arrive gradually before the first. */
async function run(load: Load, phases: readonly Phase[]): Promise<Outcome[]> {
  const { clientCount, sizeBytes, serviceMs, hasDefaultTimeout = true } = load;
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  let phase: Phase | undefined = { durationMs: 5_000, slowdown: 1 };
  let outcome = newOutcome();
  const controller = new AdmissionController(clock, new MemoryGuard(Infinity), {
    cluster: {
      get resharding() {
        return phase?.resharding;
      },
    },
  });
  let freeAtMs = 0;
  let heldCount = 0;
  const request = async (): Promise<void> => {
    const startedAtMs = clock.monotonicMs();
    const applicant: Applicant = {
      request: { signal: { aborted: false } },
      caller: { tenant: "" },
      startedAtMs,
      deadlineMs: startedAtMs + timeoutMsDefault,
      hasDefaultTimeout,
      isUnsheddable: false,
      queuedMs: 0,
      slot: undefined,
    };
    try {
      await controller.admitUpload(applicant, "write", sizeBytes);
      outcome.peakCount = Math.max(outcome.peakCount, ++heldCount);
      try {
        await controller.admit(applicant, "write", sizeBytes, clock.monotonicMs());
        freeAtMs = Math.max(freeAtMs, clock.monotonicMs()) + serviceMs * (phase?.slowdown ?? 0);
        await clock.sleep(freeAtMs - clock.monotonicMs());
      } finally {
        heldCount--;
      }
      outcome[clock.monotonicMs() > applicant.deadlineMs ? "lateCount" : "doneCount"]++;
    } catch (error) {
      equal((error as { code?: string }).code, "overloaded");
      outcome.shedCount++;
    }
    controller.release(applicant, clock.monotonicMs(), 200);
    outcome.longestMs = Math.max(outcome.longestMs, clock.monotonicMs() - startedAtMs);
  };
  const clients = Array.from({ length: clientCount }, async (_, at) => {
    await clock.sleep(at * 3_000 / clientCount);
    while (phase !== undefined) await request();
  });
  await scheduler.run(phase.durationMs);
  const outcomes: Outcome[] = [];
  for (phase of phases) {
    outcomes.push(outcome = newOutcome());
    freeAtMs += phase.pauseMs ?? 0;
    await scheduler.run(phase.durationMs);
  }
  [phase, outcome] = [undefined, newOutcome()];
  await scheduler.until(Promise.all(clients));
  return outcomes;
}

function newOutcome(): Outcome {
  return { doneCount: 0, shedCount: 0, lateCount: 0, longestMs: 0, peakCount: 0 };
}

function failures(outcomes: readonly Outcome[]): number[] {
  return outcomes.map(({ shedCount, lateCount }) => shedCount + lateCount);
}

const normal: Phase = { durationMs: 10_000, slowdown: 1 };
const copying: Phase = { durationMs: 30_000, slowdown: 4, resharding: "split_or_merge" };
const cutover: Phase = { ...copying, durationMs: 6_000, slowdown: 1, pauseMs: 6_000 };
const moving: Phase = { ...copying, resharding: "move" };
/** Each request takes 2.5 s, which is close to the longest wait that is not shed. */
const nearOverload: readonly Load[] = [
  { clientCount: 250, sizeBytes: 64_000, serviceMs: 10 },
  { clientCount: 50, sizeBytes: 1_000_000, serviceMs: 50 },
];

// Guarantee: AVL-3
Deno.test("admission: a load that is served in time is also served during resharding", async () => {
  for (const load of nearOverload) {
    for (const phases of [[normal, copying, cutover, normal], [normal, moving, normal]]) {
      const outcomes = await run(load, phases);
      deepEqual(failures(outcomes), phases.map(() => 0));
      ok(outcomes[1].longestMs > timeoutMsDefault);
      ok(outcomes[1].peakCount <= outcomes[0].peakCount, "no more bodies are in memory");
    }
  }
});

Deno.test("admission: there is no grace without resharding, or for a client's own timeout", async () => {
  const [load] = nearOverload;
  const outcomes = [
    ...await run(load, [{ ...copying, resharding: undefined }]),
    ...await run({ ...load, hasDefaultTimeout: false }, [copying]),
  ];
  for (const { shedCount, longestMs } of outcomes) {
    ok(shedCount > 0);
    ok(longestMs <= timeoutMsDefault);
  }
});

Deno.test("admission: during a move, a request that was not queued keeps its deadline", async () => {
  const load = { ...nearOverload[0], clientCount: 1 };
  const [{ lateCount }] = await run(load, [{ ...moving, pauseMs: 6_000 }]);
  equal(lateCount, 1);
});

// Guarantee: AVL-5
Deno.test("admission: overload is shed during resharding, and as early as usual afterwards", async () => {
  const load = { ...nearOverload[0], clientCount: 1_000 };
  const recovering = { ...normal, durationMs: lingerMs + timeoutMsDefault };
  const [during, , after] = await run(load, [copying, recovering, normal]);
  ok(during.shedCount > 0 && after.shedCount > 0);
  ok(during.doneCount > 0.9 * copying.durationMs / copying.slowdown / load.serviceMs);
  ok(during.longestMs <= extendedTimeoutMs);
  ok(after.longestMs <= timeoutMsDefault);
});

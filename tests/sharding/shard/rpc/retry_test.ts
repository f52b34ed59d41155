/**
 * The rule of what may be repeated, as a table: a failure, the effect of the call, and whether the
 * deadline has passed.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError, PeerCallError } from "../../../../consensus/mod.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { type CallEffect, retry } from "../../../../sharding/shard/rpc/retry.ts";
import { StorageError } from "../../../../storage/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

const effects: readonly CallEffect[] = ["read", "idempotent", "once"];
const notLeader = new PeerCallError("not_leader", "No");
const unknown = new ConsensusError("outcome_unknown", "Lost");

interface Case {
  readonly failure: Error;
  /** For `read`, `idempotent` and `once`: "again", or the code with which the first attempt ends. */
  readonly early: readonly [string, string, string];
  /** The code where the deadline has passed. */
  readonly late: readonly [string, string, string];
}

const always = (code: string): readonly [string, string, string] => [code, code, code];

const cases: readonly Case[] = [
  { failure: notLeader, early: always("again"), late: always("no_leader") },
  {
    failure: new ConsensusError("not_leader", "No"),
    early: always("again"),
    late: always("no_leader"),
  },
  {
    failure: new ConsensusError("unreachable", "No"),
    early: always("again"),
    late: always("no_leader"),
  },
  {
    failure: new ConsensusError("proposal_dropped", "No"),
    early: always("again"),
    late: always("no_leader"),
  },
  {
    failure: new PeerCallError("not_implemented", "No"),
    early: always("again"),
    late: always("no_leader"),
  },
  {
    failure: new ShardError("repairing", "No"),
    early: always("again"),
    late: always("repairing"),
  },
  {
    failure: new ConsensusError("deadline_exceeded", "No"),
    early: always("again"),
    late: always("deadline_exceeded"),
  },
  {
    failure: unknown,
    early: ["again", "again", "outcome_unknown"],
    late: ["no_leader", "outcome_unknown", "outcome_unknown"],
  },
  // It says nothing of the effect.
  {
    failure: new PeerCallError("internal_error", "No"),
    early: always("outcome_unknown"),
    late: always("outcome_unknown"),
  },
  ...["overloaded", "disk_full", "storage_failed", "stopped", "refused", "invalid"].map((code) => ({
    failure: new PeerCallError(code, "No"),
    early: always(code),
    late: always(code),
  })),
  {
    failure: new StorageError("corruption", "Damaged"),
    early: always("corruption"),
    late: always("corruption"),
  },
];

function retrying(effect: CallEffect, given: { isClosing?: () => boolean } = {}) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const { isClosing = () => false } = given;
  const deadlineMs = clock.monotonicMs() + 1_000;
  const run = <Answer>(attempt: () => Promise<Answer>) =>
    scheduler.until(retry(attempt, { effect, deadlineMs, clock, isClosing }));
  return { scheduler, clock, run };
}

for (const { failure, early, late } of cases) {
  for (const [place, effect] of effects.entries()) {
    const { name, code } = failure as Error & { code: string };
    Deno.test(`retry() of ${effect} behind ${name} ${code}: ${early[place]}; late: ${late[place]}`, async () => {
      const { run, scheduler } = retrying(effect);
      let attemptCount = 0;
      const inTime = run(() =>
        ++attemptCount === 1 ? Promise.reject(failure) : Promise.resolve("done")
      );
      if (early[place] === "again") equal(await inTime, "done");
      else await rejects(inTime, { code: early[place] });
      equal(attemptCount, early[place] === "again" ? 2 : 1);
      const after = retrying(effect);
      const ended = after.run(async () => {
        await after.clock.sleep(1_000);
        throw failure;
      });
      await rejects(ended, { code: late[place] });
      await scheduler.run(0);
    });
  }
}

// Guarantee: REQ-1
Deno.test("retry() never says that nothing was done behind an attempt that may have been", async () => {
  for (const last of [notLeader, new PeerCallError("overloaded", "No"), unknown]) {
    const { run } = retrying("idempotent");
    let attemptCount = 0;
    const running = run(() => Promise.reject(attemptCount++ === 0 ? unknown : last));
    await rejects(running, { code: "outcome_unknown" });
  }
  // A read has no effect that could be in doubt.
  const { run } = retrying("read");
  let attemptCount = 0;
  const reading = run(() => Promise.reject(attemptCount++ === 0 ? unknown : notLeader));
  await rejects(reading, { code: "no_leader" });
});

Deno.test("retry() tells of the deadline and of a lost leader apart", async () => {
  await rejects(retrying("once").run(() => Promise.reject(unknown)), {
    message: /: the leader was lost while the request was in flight$/,
  });
  const { run, clock } = retrying("once");
  const late = run(() => clock.sleep(1_000).then(() => Promise.reject(unknown)));
  await rejects(late, { message: /: the leader did not respond before the deadline$/ });
});

Deno.test("retry() repeats nothing on a node that is closing", async () => {
  for (const [failure, code] of [[notLeader, "stopped"], [unknown, "outcome_unknown"]] as const) {
    let isClosing = false;
    const { run, clock } = retrying("idempotent", { isClosing: () => isClosing });
    const attemptsMs: number[] = [];
    const running = run(() => {
      attemptsMs.push(clock.monotonicMs());
      isClosing = attemptsMs.length === 3;
      return Promise.reject(failure);
    });
    await rejects(running, { code });
    equal(attemptsMs.length, 3);
  }
});

Deno.test("retry() pauses longer each time, and begins no attempt at the deadline", async () => {
  const { run, clock } = retrying("once");
  const startMs = clock.monotonicMs();
  const attemptsMs: number[] = [];
  const running = run(() => {
    attemptsMs.push(Math.round(clock.monotonicMs() - startMs));
    return Promise.reject(notLeader);
  });
  await rejects(running, { code: "no_leader" });
  deepEqual(attemptsMs.slice(0, 6), [0, 5, 15, 35, 75, 125]);
  equal(attemptsMs.every((atMs) => atMs < 1_000), true);
});

Deno.test("retry() ends at its deadline though less than a tick of the clock is left", async () => {
  const scheduler = new Scheduler();
  // So late that a time loses what is less than a quarter of a microsecond.
  await scheduler.run(2 ** 40);
  const clock = new SimClock(scheduler);
  const deadlineMs = clock.monotonicMs() + 75.000_1;
  const options = { effect: "once", deadlineMs, clock, isClosing: () => false } as const;
  const running = retry(() => Promise.reject(notLeader), options);
  await rejects(scheduler.until(running), { code: "no_leader" });
});

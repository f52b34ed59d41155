import { equal, match } from "node:assert/strict";
import {
  acknowledged,
  cancelled,
  commit,
  done,
  job,
  lease,
  released,
  second,
} from "./queue_history_fixtures.ts";
import { leftCountMin, queueAnomalies } from "./queue_history_ids.ts";
import type { Cancellation, Delivery, Job, Lookup, QueueHistory } from "./queue_history_types.ts";

function history(jobs: Job[], more: Partial<QueueHistory> = {}): QueueHistory {
  return { jobs, lookups: [], cancellations: [], purges: [], ...more };
}

function added(name: string, seconds: number, deliveries: Delivery[] = []): Job {
  const { version, doneAtMs } = done(seconds);
  return job(deliveries, { name, sentAtMs: doneAtMs, doneAtMs, addedAt: version });
}

function duplicate(seconds: number): Job {
  return { ...added("d", seconds), enqueue: "duplicate", addedAt: undefined };
}

function shown(seconds: number, name?: string): { lookups: Lookup[] } {
  return { lookups: [{ jobId: "x", name, sentAtMs: seconds * 1_000, doneAtMs: seconds * 1_000 }] };
}

const judge = (...given: Parameters<typeof history>): string =>
  queueAnomalies(history(...given)).join();
/** Waits from second 1, runs from second 2, and is acknowledged at 2.5. */
const finished = added("a", 1, [lease(2, 1, acknowledged(2.5, true))]);
const dead = added("a", 1, [lease(2, 1, released(2.5, true, "dead"))]);
const unanswered: Cancellation = { jobId: "x", sentAtMs: 0, outcome: "unknown" };

Deno.test("queueAnomalies() finds two live jobs with one ID", () => {
  match(judge([finished, added("b", 1.5)]), /live jobs a and b/);
  match(judge([finished, added("b", 2.25)]), /live jobs a and b/);
  const redriven = added("a", 1, [...dead.deliveries, lease(5, 1, { mayBeRedriven: true })]);
  match(judge([redriven, added("b", 3, [lease(6, 1)])]), /live jobs/);
  const revived = added("a", 1, [lease(2, 3, { resumedAt: 5 * second, until: 6 * second })]);
  match(judge([revived, added("b", 4, [lease(7, 1)])]), /live jobs/);
  equal(judge([redriven, added("b", 3, [lease(4, 1, acknowledged(4.5, true))])]), "");
  equal(judge([revived, added("b", 3.5, [lease(4, 1, acknowledged(4.5, true))])]), "");
});

Deno.test("queueAnomalies() frees an ID once its job may have ended", () => {
  const running = (more: Partial<Delivery> = {}) => added("a", 1, [lease(2, 1, more)]);
  const next = added("b", 2.75);
  equal(judge([finished, next]), "");
  equal(judge([dead, next]), "");
  equal(judge([running({ acknowledgement: {} }), next]), "");
  equal(judge([running({ commits: [commit("unknown", 1)] }), next]), "");
  equal(judge([running(), next], { cancellations: [cancelled(2.5)] }), "");
  equal(judge([running(), next], { cancellations: [unanswered] }), "");
  match(judge([running({ commits: [commit("unknown", 0)] }), next]), /live jobs/);
});

Deno.test("queueAnomalies() requires a live job for each duplicate", () => {
  equal(judge([finished, duplicate(2)]), "");
  equal(judge([job([], { enqueue: "unknown" }), duplicate(2)]), "");
  equal(judge([dead, duplicate(3)], { redrivenAtMs: 2_750 }), "");
  match(judge([dead, duplicate(3)], { redrivenAtMs: 4_000 }), /is free/);
  match(judge([duplicate(2)]), /is free/);
  match(judge([finished, duplicate(0.5)]), /is free/);
  match(judge([finished, duplicate(3)]), /is free/);
  match(judge([dead, duplicate(3)]), /is free/);
  match(judge([added("a", 1), duplicate(3)], { cancellations: [cancelled(2)] }), /is free/);
});

Deno.test("queueAnomalies() compares lookups and cancellations with the history", () => {
  equal(judge([finished], shown(2, "a")), "");
  equal(judge([finished], shown(3)), "");
  equal(judge([dead], shown(3, "a")), "");
  match(judge([finished], shown(3, "a")), /does not have/);
  match(judge([finished, duplicate(2)], shown(2.25, "d")), /does not have/);
  match(judge([finished], shown(1.5)), /not found/);
  const missed: Cancellation = { ...cancelled(1.5), outcome: "not found" };
  match(judge([finished], { cancellations: [missed] }), /not found/);
  match(judge([finished], { cancellations: [cancelled(1.5)] }), /more jobs ended/);
  match(judge([finished], { purges: [{ countMin: 1, countMax: 1 }] }), /More jobs are purged/);
});

Deno.test("leftCountMin() excuses one job for each possible removal", () => {
  const jobs = [dead, added("b", 3), job([], { name: "c", jobIds: [] })];
  const left = (more: Partial<QueueHistory>) => leftCountMin(history(jobs, more));
  equal(left({}), 3);
  equal(left({ cancellations: [unanswered] }), 2);
  equal(left({ cancellations: [unanswered, unanswered, cancelled(4)] }), 1);
  equal(left({ cancellations: [{ ...unanswered, outcome: "not found" }] }), 3);
  equal(left({ purges: [{ countMin: 0, countMax: 1 }, { countMin: 0, countMax: 0 }] }), 2);
});

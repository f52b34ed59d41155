import { deepEqual, equal, match } from "node:assert/strict";
import { type Delivery, isOutstanding, type Job, jobAnomalies } from "./queue_history.ts";

const second = 1_000_000;

/** A lease of one second. */
function lease(startSeconds: number, tries: number, more: Partial<Delivery> = {}): Delivery {
  const start = startSeconds * second;
  return { start, tries, until: start + second, mayBeRedriven: false, ...more };
}

function job(deliveries: Delivery[], more: Partial<Job> = {}): Job {
  const terms = { name: "a", attempts: 3, backoffMicros: second, notBefore: second };
  return { ...terms, enqueue: "committed", deliveries, deaths: [], ...more };
}

const judge = (...given: Parameters<typeof job>): string => jobAnomalies(job(...given)).join();
const acknowledged = (seconds: number, isDeleted: boolean): Partial<Delivery> => ({
  acknowledgement: { result: { version: seconds * second, isDeleted } },
});
const released = (seconds: number, isDead: boolean): Partial<Delivery> => ({
  release: {
    isGivingUp: false,
    result: { version: seconds * second, due: seconds * second, isDead },
  },
});
const redriven = { mayBeRedriven: true };

Deno.test("jobAnomalies() accepts expiries, releases, redrives and lost responses", () => {
  equal(judge([lease(3, 2, acknowledged(9, true)), lease(1, 1, acknowledged(4, false))]), "");
  equal(judge([lease(1, 1, released(1.25, false)), lease(1.25, 2)]), "");
  equal(judge([lease(1, 1, { release: { isGivingUp: true } }), lease(1.25, 1, redriven)]), "");
  equal(judge([lease(2, 3), lease(3, 1, redriven)], { deaths: [3 * second] }), "");
  equal(judge([lease(1, 1), lease(4, 3)], { enqueue: "unknown" }), "");
});

Deno.test("jobAnomalies() finds a job with two workers, or one that should not exist", () => {
  match(judge([lease(0.5, 1)]), /early/);
  match(judge([lease(1, 1), lease(2.5, 2)]), /early/);
  match(judge([lease(2, 3), lease(2.5, 1, redriven)]), /early/);
  match(judge([lease(1, 1, acknowledged(1.5, false))]), /taken from its worker/);
  match(judge([lease(1, 1, acknowledged(1.5, true)), lease(9, 2)]), /after its acknowledgement/);
  match(judge([lease(1, 1)], { enqueue: "failed" }), /enqueue failed/);
});

Deno.test("jobAnomalies() finds too many attempts and too few", () => {
  match(judge([lease(9, 4)]), /attempt 4 of 3/);
  match(judge([lease(1, 1), lease(9, 1)]), /without a redrive/);
  match(judge([lease(1, 1), lease(3, 3)]), /skips attempts/);
  match(judge([lease(1, 1), lease(3, 1, redriven)]), /skips attempts/);
  match(judge([lease(1, 1, released(2, true))]), /is dead after the release/);
  match(judge([lease(2, 3, released(3, false))]), /not dead after the release/);
  match(judge([lease(1, 1)], { deaths: [2 * second] }), /attempts left/);
});

Deno.test("isOutstanding() holds from a known enqueue until a possible deletion", () => {
  const jobs = [
    job([]),
    job([lease(1, 1, acknowledged(3, false))], { enqueue: "unknown" }),
    job([], { enqueue: "unknown" }),
    job([lease(1, 1, { acknowledgement: {} })]),
    job([lease(1, 1, acknowledged(2, true))]),
  ];
  deepEqual(jobs.map(isOutstanding), [true, true, false, false, false]);
});

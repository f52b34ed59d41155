import { deepEqual, equal, match } from "node:assert/strict";
import { isOutstanding, jobAnomalies } from "./queue_history.ts";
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
import type { Cancellation, Commit, Delivery } from "./queue_history_types.ts";

const judge = (...given: Parameters<typeof job>): string => jobAnomalies(job(...given)).join();
const committing = (...commits: Commit[]): Delivery => lease(1, 1, { commits });
const redriven = { mayBeRedriven: true };

Deno.test("jobAnomalies() accepts expiries, releases, redrives and lost responses", () => {
  equal(judge([lease(3, 2, acknowledged(9, true)), lease(1, 1, acknowledged(4, false))]), "");
  equal(judge([lease(1, 1, released(1.25, false)), lease(1.25, 2)]), "");
  equal(judge([lease(1, 1, { release: { kind: "dead" } }), lease(1.25, 1, redriven)]), "");
  equal(judge([lease(2, 3), lease(3.5, 1, redriven)], { deaths: [3 * second] }), "");
  equal(judge([lease(1, 1, released(1.5, true, "dead"))], { deaths: [second] }), "");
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
    job([committing(commit("unknown"))]),
    job([committing(commit("unknown", 1))]),
    job([committing(commit("unknown", 0), commit("refused"))]),
  ];
  deepEqual(jobs.map(isOutstanding), [true, true, false, false, false, false, false, true]);
});

Deno.test("jobAnomalies() requires one effect of a commit, and none of a refused one", () => {
  equal(judge([committing(commit(done(1.5), 1), commit("refused", 0), commit("unknown", 0))]), "");
  equal(judge([committing(commit("unknown", 0)), lease(3, 2, acknowledged(3.5, true))]), "");
  match(judge([committing(commit(done(1.5), 0))]), /lost the effect/);
  match(judge([committing(commit(done(1.5), 2))]), /2 times/);
  match(judge([committing(commit("refused", 1))]), /refused acknowledgement/);
  match(judge([committing({ ...commit(done(1.5), 1), isStale: true })]), /replaced id/);
  match(judge([committing(commit(done(1.5), 1), commit("unknown", 1))]), /acknowledged 2 times/);
  match(judge([committing(commit("unknown", 1)), lease(3, 2)]), /after its acknowledgement/);
});

Deno.test("jobAnomalies() counts no attempt for an interrupted release", () => {
  const interrupted = (seconds: number) => released(seconds, false, "interrupted");
  const unknown: Partial<Delivery> = { release: { kind: "interrupted" } };
  equal(judge([lease(2, 3, interrupted(2.5)), lease(2.5, 3)]), "");
  equal(judge([lease(1, 1, unknown), lease(1.1, 1)]), "");
  equal(judge([lease(1, 1, unknown), lease(3, 2)]), "");
  equal(judge([lease(2, 3, interrupted(4))], { deaths: [3 * second] }), "");
  match(judge([lease(1, 1, interrupted(1.5)), lease(1.6, 2)]), /skips attempts/);
  match(judge([lease(2, 3, released(2.5, true, "interrupted"))]), /is dead after the release/);
  match(judge([lease(2, 3, interrupted(2.5))], { deaths: [2.6 * second] }), /attempts left/);
});

Deno.test("jobAnomalies() lets only a cancellation take a job from its worker", () => {
  const robbed = job([lease(1, 1, acknowledged(1.5, false))]);
  const judgeWith = (one: Cancellation) => jobAnomalies(robbed, [one]).join();
  equal(judgeWith(cancelled(1.25)), "");
  equal(judgeWith({ jobId: "x", sentAtMs: 0, outcome: "unknown" }), "");
  match(judgeWith(cancelled(0.5)), /taken from its worker/);
  match(judgeWith(cancelled(1.75)), /taken from its worker/);
  match(judgeWith({ ...cancelled(1.25), outcome: "not found" }), /taken from its worker/);
});

Deno.test("jobAnomalies() finds a changed ID, a delivered duplicate and a hidden worker", () => {
  const hidden = (seconds: number) => ({ ...acknowledged(seconds, true), isShownRunning: false });
  match(judge([], { jobIds: ["x", "y"] }), /changes its job ID/);
  match(judge([lease(1, 1)], { enqueue: "duplicate" }), /not added/);
  match(judge([lease(1, 1, hidden(1.5))]), /not shown as running/);
  equal(judge([lease(1, 1, hidden(2.5))]), "");
});

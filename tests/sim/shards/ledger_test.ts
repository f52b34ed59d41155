import { equal, match } from "node:assert/strict";
import { type Booking, type BookingResult, type Cell, whyUnbalanced } from "./ledger.ts";

const key = "total";
const committed = (version: number, sums: number[] = []): BookingResult => ({
  outcome: "committed",
  version,
  sums,
  reads: [],
});

/** Judges two transactions in sequence. By default each adds 1, at the versions 10 and 20. */
function judge(second: Partial<Booking>, changed: Record<string, Cell | undefined> = {}): string {
  const booking = (receipt: string, version: number, sum: number): Booking => ({
    receipt,
    changes: [{ op: "add", key, amount: 1 }],
    checks: [],
    reads: [],
    results: [committed(version, [sum])],
    startMs: version - 1,
    endMs: version + 1,
    isInDoubt: false,
  });
  const final = Object.entries<Cell | undefined>({
    a: { value: 1, version: 10 },
    b: { value: 1, version: 20 },
    total: { value: 2, version: 20 },
    ...changed,
  }).flatMap(([key, found]) => found === undefined ? [] : [[key, found] as const]);
  const bookings = [{ ...booking("b", 20, 2), ...second }, booking("a", 10, 1)];
  return whyUnbalanced(bookings, new Map(final)) ?? "";
}

/** Judges a second transaction that has not committed. */
function judgeFailure(second: Partial<Booking>): string {
  return judge(second, { b: undefined, total: { value: 1, version: 10 } });
}

Deno.test("whyUnbalanced() accepts a serial history, also with an unknown outcome", () => {
  equal(judge({}), "");
  equal(judge({ results: [], isInDoubt: true }), "");
  equal(judge({ checks: [{ key, version: 10 }] }), "");
  const results = [committed(20)];
  equal(judge({ changes: [{ op: "delete", key }], results }, { total: undefined }), "");
  equal(judge({ changes: [{ op: "swap", key, from: 1, to: 2 }], results }), "");
});

Deno.test("whyUnbalanced() finds lost, doubled and wrongly reported writes", () => {
  match(judge({}, { total: { value: 1, version: 20 } }), /^total is/);
  match(judge({}, { total: { value: 3, version: 20 } }), /^total is/);
  match(judge({ changes: [{ op: "delete", key }], results: [committed(20)] }), /^total is/);
  match(judge({}, { b: undefined }), /lost/);
  match(judge({}, { b: { value: 2, version: 20 } }), /more than once/);
  match(judge({ results: [] }), /reported as failed/);
  match(judge({ results: [{ outcome: "invalid", key }] }), /returned/);
  match(judge({ results: [committed(20, [1])] }), /returned/);
  match(judge({ checks: [{ key, version: null }] }), /had changed/);
  match(judge({ changes: [{ op: "insert", key, value: 2 }] }), /instead of .*condition_failed/);
});

Deno.test("whyUnbalanced() requires a failure to follow from a value of its own time", () => {
  const stale = {
    changes: [{ op: "swap", key, from: 1, to: 2 }],
    results: [{ outcome: "patch_failed", key, reason: "absent" }],
  } satisfies Partial<Booking>;
  match(judgeFailure(stale), /no committed value explains/);
  equal(judgeFailure({ ...stale, startMs: 10 }), "");
  const early = {
    checks: [{ key, version: null }],
    results: [{ outcome: "check_failed", failedChecks: [0] }],
  } satisfies Partial<Booking>;
  equal(judgeFailure(early), "");
  match(judgeFailure({ ...early, startMs: 1, endMs: 2 }), /no committed value explains/);
});

Deno.test("whyUnbalanced() finds the write of a failed transaction, and a retry that differs", () => {
  const failed = {
    changes: [{ op: "set", key, value: "text" }, { op: "add", key, amount: 1 }],
    results: [{ outcome: "invalid", key }],
  } satisfies Partial<Booking>;
  equal(judgeFailure(failed), "");
  match(judge(failed, { b: undefined }), /^total is/);
  const results: BookingResult[] = [...failed.results, { outcome: "invalid", key: "other" }];
  match(judgeFailure({ ...failed, results }), /returned both/);
});

import { equal, match } from "node:assert/strict";
import { type Booking, type Counted, whyUnbalanced } from "./ledger.ts";

function judge(second: Partial<Booking>, changed: Record<string, Counted | undefined> = {}) {
  const booking = (receipt: string, version: number, sum: number): Booking => ({
    receipt,
    additions: [["total", 1]],
    checks: [],
    reads: [],
    results: [{ version, sums: [sum], reads: [] }],
    isInDoubt: false,
  });
  const final = Object.entries<Counted | undefined>({
    a: { value: 1, version: 10 },
    b: { value: 1, version: 20 },
    total: { value: 2, version: 20 },
    ...changed,
  }).flatMap(([key, found]) => found === undefined ? [] : [[key, found] as const]);
  return whyUnbalanced(
    [{ ...booking("b", 20, 2), ...second }, booking("a", 10, 1)],
    new Map(final),
  );
}

Deno.test("whyUnbalanced() accepts a serial history, also with an unknown outcome", () => {
  equal(judge({}), undefined);
  equal(judge({ results: [], isInDoubt: true }), undefined);
  equal(judge({ checks: [{ key: "total", version: 10 }] }), undefined);
});

Deno.test("whyUnbalanced() finds lost, doubled and wrongly reported additions", () => {
  match(judge({}, { total: { value: 1, version: 20 } }) ?? "", /^total is/);
  match(judge({}, { total: { value: 3, version: 20 } }) ?? "", /^total is/);
  match(judge({}, { b: undefined }) ?? "", /lost/);
  match(judge({}, { b: { value: 2, version: 20 } }) ?? "", /more than once/);
  match(judge({ results: [] }) ?? "", /reported as failed/);
  match(judge({ results: [null] }) ?? "", /returned null/);
  match(judge({ results: [{ version: 20, sums: [1], reads: [] }] }) ?? "", /returned/);
  match(judge({ checks: [{ key: "total", version: null }] }) ?? "", /had changed/);
});

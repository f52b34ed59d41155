import { deepEqual, equal } from "node:assert/strict";
import { drawnFingerprint, swapsOf, SwapWinners } from "../../../sharding/router/swaps.ts";
import type { Plan } from "../../../sharding/router/transaction_plan.ts";
import type { Check } from "../../../sharding/shard/commands/check.ts";
import type { MutationOp } from "../../../sharding/shard/commands/mutation_types.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";

const storedVersion = 5_000;
const failure = { outcome: "check_failed", failedChecks: [0] };

/** Returns the plan of a transaction that writes the key `a`. On this node, all keys have `storedVersion`. */
function planOf(
  id: number,
  { op = "set", checks = [{ key: "a", version: 1 }], fingerprint = drawnFingerprint }: {
    readonly op?: MutationOp;
    readonly checks?: readonly Check[];
    readonly fingerprint?: Uint8Array;
  } = {},
): Plan {
  return {
    command: { kind: "transaction", checks, mutations: [{ op, key: "a" }] },
    request: { id: new Uint8Array(16).fill(id), fingerprint },
    map: new ShardMap(1, { kind: "whole" }),
    shards: [{ local: { replica: { store: { get: () => ({ version: storedVersion }) } } } }],
  } as unknown as Plan;
}

Deno.test("swapsOf() needs a version check and a mutation that surely replaces that version", () => {
  for (const op of ["set", "delete"] as const) deepEqual(swapsOf(planOf(1, { op })), ["1 a"]);
  for (const op of ["set_stamped", "touch", "max", "lease"] as const) {
    deepEqual(swapsOf(planOf(1, { op })), []);
  }
  for (const check of [{ key: "a", version: null }, { key: "b", version: 1 }]) {
    deepEqual(swapsOf(planOf(1, { checks: [check] })), []);
  }
});

Deno.test("SwapWinners fails only other requests with the same swap and no idempotency key", () => {
  const winners = new SwapWinners();
  equal(winners.failureOf(planOf(2)), undefined);
  winners.committed(planOf(1));
  deepEqual(winners.failureOf(planOf(2)), failure);
  equal(winners.failureOf(planOf(1)), undefined);
  equal(winners.failureOf(planOf(2, { fingerprint: new Uint8Array(16) })), undefined);
  equal(winners.failureOf(planOf(2, { checks: [{ key: "a", version: 2 }] })), undefined);
  equal(winners.failureOf(planOf(2, { op: "touch" })), undefined);
});

Deno.test("SwapWinners gives no result unless it knows that every check has failed", () => {
  const winners = new SwapWinners();
  winners.committed(planOf(1));
  const failureWith = (version: number | null) =>
    winners.failureOf(planOf(2, { checks: [{ key: "a", version: 1 }, { key: "b", version }] }));
  deepEqual(failureWith(1), { ...failure, failedChecks: [0, 1] });
  equal(failureWith(storedVersion), undefined);
  equal(failureWith(null), undefined);
});

Deno.test("SwapWinners does not trust a winner that a forced recovery may have undone", () => {
  let recoveredVersion = 0;
  const winners = new SwapWinners(() => recoveredVersion);
  winners.committed(planOf(1));
  deepEqual(winners.failureOf(planOf(2)), failure);
  // The key is back at version 1. The stored version may now be the commit of request 2 under another coordinator.
  recoveredVersion = 100;
  equal(winners.failureOf(planOf(2)), undefined);
  const later = { checks: [{ key: "a", version: 101 }] };
  winners.committed(planOf(3, later));
  deepEqual(winners.failureOf(planOf(4, later)), failure);
});

Deno.test("SwapWinners forgets the oldest winners", () => {
  const winners = new SwapWinners();
  const at = (version: number) => ({ checks: [{ key: "a", version }] });
  for (let version = 1; version <= 1_025; version++) winners.committed(planOf(1, at(version)));
  equal(winners.failureOf(planOf(2, at(1))), undefined);
  deepEqual(winners.failureOf(planOf(2, at(2))), failure);
});

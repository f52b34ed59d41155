import { deepEqual, equal, ok } from "node:assert/strict";
import { limitWithReserve, Slots } from "../../../storage/env/slots.ts";

function fill(slots: Slots, tenant: string): number {
  let count = 0;
  for (; slots.hasRoom(tenant); count++) slots.take(tenant);
  return count;
}

// Guarantee: SEC-3
Deno.test("Slots: a busy tenant fills the limit, and later ones still find room", () => {
  const slots = new Slots(1_000, () => true);
  deepEqual([..."abca"].map((tenant) => fill(slots, tenant)), [1_000, 250, 125, 0]);
});

Deno.test("Slots: every limit serves a second tenant, and bounds the total", () => {
  for (let limit = 1; limit < 20; limit++) {
    const slots = new Slots(limit, () => true);
    equal(slots.hasRoom("a", limit + 1), false);
    const [first, second] = [..."abcdefgh"].map((tenant) => fill(slots, tenant));
    equal(first, limit);
    ok(second > 0);
    equal(slots.used, limitWithReserve(limit));
  }
});

Deno.test("Slots: two busy tenants converge to half of the limit each", () => {
  const slots = new Slots(100, () => true);
  for (let round = 0; round < 100; round++) {
    for (const tenant of "ab") {
      if (round > 0) slots.give(tenant);
      fill(slots, tenant);
    }
  }
  deepEqual([slots.usedBy("a"), slots.usedBy("b")], [50, 50]);
});

Deno.test("Slots: several slots fit at once if they fit one by one", () => {
  const slots = new Slots(100, () => true);
  fill(slots, "a");
  deepEqual([slots.hasRoom("b", 25), slots.hasRoom("b", 26), fill(slots, "b")], [true, false, 25]);
});

Deno.test("Slots: there is no reserve without several tenants", () => {
  const slots = new Slots(10, () => false);
  deepEqual([fill(slots, "a"), fill(slots, "")], [10, 0]);
});

import { deepEqual } from "node:assert/strict";
import { mergedHolders } from "../../../../../server/api/routes/admin/cluster_holders.ts";
import type { Holder } from "../../../../../server/node/mod.ts";

const retention: Holder = {
  id: "retention",
  kind: "retention",
  owner: "",
  version: 50,
  ageMs: undefined,
  isHoldingBack: true,
};

function pin(id: string, version: number, isHoldingBack: boolean): Holder {
  return { id, kind: "stream", owner: "", version, ageMs: 1, isHoldingBack };
}

function blamed(...holders: Holder[]): string[] {
  return mergedHolders(holders).filter(({ isHoldingBack }) => isHoldingBack).map(({ id }) => id);
}

Deno.test("mergedHolders() blames the oldest pins of all members, and else the retention", () => {
  deepEqual(blamed(retention, pin("b/1", 60, false)), ["retention"]);
  deepEqual(blamed(retention, pin("b/1", 40, true), pin("c/1", 30, true)), ["c/1"]);
  deepEqual(blamed(retention, pin("b/1", 30, true), pin("c/1", 30, true)), ["b/1", "c/1"]);
  deepEqual(blamed(retention, pin("b/1", 10, false), pin("c/1", 30, true)), ["c/1"]);
});

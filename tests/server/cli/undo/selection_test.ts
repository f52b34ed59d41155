import { deepEqual, equal } from "node:assert/strict";
import { Selection } from "../../../../server/cli/undo/selection.ts";
import { WriteTally } from "../../../../server/cli/undo/tally.ts";

Deno.test("a relative time that has moved past the mistake does not select its own undo", () => {
  const request = { range: { start: "u/", end: "u0" }, since: "5 minutes ago" };
  const label = new Selection(request, 10, Infinity).label(20);
  const write = { version: 40, op: "put", token: "", label } as const;
  const tally = new WriteTally(new Selection(request, 30, Infinity));
  tally.add(write);
  deepEqual([tally.selectedCount, tally.earlierSince], [0, 10]);
  const other = { ...request, since: "14:05" };
  equal(new Selection(other, 19, Infinity).has(write), false);
  equal(new Selection(other, 20, Infinity).has(write), true);
});

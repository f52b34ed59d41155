import { deepEqual } from "node:assert/strict";
import { LateWrites } from "../../../storage/memtable/late_writes.ts";

Deno.test("LateWrites finds writes added before and after a lookup, until their entry is dropped", () => {
  const late = new LateWrites();
  const found = () => [late.indexOf("a", 1), late.indexOf("b", 1), late.indexOf("a", 2)];
  late.add("a", 1, 7);
  deepEqual(found(), [7, 0, 0]);
  late.add("b", 1, 7);
  late.add("a", 2, 8);
  deepEqual(found(), [7, 7, 8]);
  late.retain((index) => index > 7);
  deepEqual(found(), [0, 0, 8]);
  late.add("b", 1, 9);
  late.retain((index) => index <= 8);
  deepEqual(found(), [0, 0, 8]);
});

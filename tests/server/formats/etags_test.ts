/**
 * @module
 */
import { deepEqual, equal, throws } from "node:assert/strict";
import { matchesVersion, parseEntityTags, writeCondition } from "../../../server/formats/etags.ts";
import { entityTag } from "../../../server/formats/times.ts";

Deno.test("parseEntityTags() reads lists, and leaves weak tags of If-Match unmatched", () => {
  const text = `W/${entityTag(7)} , ${entityTag(8)}`;
  deepEqual(parseEntityTags("If-None-Match", text), [7, 8]);
  deepEqual(parseEntityTags("If-Match", text), [0, 8]);
  equal(parseEntityTags("If-Match", " * "), "*");
  for (const bad of ["", ",", "a", '"a', '"a" "b"', 'w/"a"', "*, *"]) {
    throws(() => parseEntityTags("If-Match", bad), { code: "invalid_request" }, bad);
  }
});

Deno.test("matchesVersion() matches nothing where there is no value", () => {
  equal(matchesVersion("If-Match", "*", undefined), false);
  equal(matchesVersion("If-Match", "*", 1), true);
  equal(matchesVersion("If-Match", `${entityTag(1)}, ${entityTag(2)}`, 2), true);
  equal(matchesVersion("If-Match", entityTag(1), 2), false);
});

Deno.test("writeCondition() returns the condition of the headers", () => {
  deepEqual(writeCondition("*", null), { kind: "exists" });
  deepEqual(writeCondition(null, "*"), { kind: "absent" });
  deepEqual(writeCondition(entityTag(9), null), { kind: "version", versions: [9] });
});

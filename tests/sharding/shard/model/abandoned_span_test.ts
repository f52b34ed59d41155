import { deepEqual, throws } from "node:assert/strict";
import { checkKept, isAbandoned } from "../../../../sharding/shard/model/abandoned_span.ts";

const span = { after: 10, before: 13 };

Deno.test("isAbandoned() names what lies between the restored version and the first new one", () => {
  const named = [9, 10, 11, 12, 13].filter((version) => isAbandoned(span, version));
  deepEqual(named, [11, 12]);
  deepEqual(isAbandoned(undefined, 11), false);
});

Deno.test("checkKept() refuses exactly those", () => {
  for (const version of [0, 10, 13]) checkKept(span, version);
  throws(() => checkKept(span, 11), { code: "version_abandoned", message: /restored to 10/ });
});

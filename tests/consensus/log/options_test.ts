import { deepEqual, throws } from "node:assert/strict";
import { nodeLogOptions, nodeLogOptionsDefault } from "../../../consensus/log/options.ts";
import { expectedInvariant } from "../../support/invariants.ts";

Deno.test("nodeLogOptions() adds defaults to the given options", () => {
  deepEqual(nodeLogOptions(), nodeLogOptionsDefault);
  deepEqual(nodeLogOptions({ markDelayMs: 7 }), { ...nodeLogOptionsDefault, markDelayMs: 7 });
});

for (
  const bad of [
    { segmentSizeBytes: 1_023 },
    { segmentSizeBytes: 4_097 },
    { logSizeBytesMax: 0 },
    { frameSizeBytesMax: NaN },
    { directWriteSizeBytesMax: -1 },
    { markDelayMs: 0 },
  ]
) {
  Deno.test(`nodeLogOptions() refuses ${Object.entries(bad).join()}`, () => {
    throws(
      () => nodeLogOptions(bad),
      expectedInvariant(new RegExp(`Cannot use ${Object.keys(bad)[0]}`)),
    );
  });
}

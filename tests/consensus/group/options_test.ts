import { deepEqual, throws } from "node:assert/strict";
import { raftGroupOptions, raftGroupOptionsDefault } from "../../../consensus/group/options.ts";
import { expectedInvariant } from "../../support/invariants.ts";

Deno.test("raftGroupOptions() replaces defaults by given options", () => {
  deepEqual(raftGroupOptions(), raftGroupOptionsDefault);
  deepEqual(raftGroupOptions({ retryMs: 7 }), { ...raftGroupOptionsDefault, retryMs: 7 });
});

for (
  const bad of [
    { entrySizeBytesMax: 0 },
    { proposalSizeBytesMax: -1 },
    { waitingSizeBytesMax: NaN },
    { deadlineCheckMs: 0 },
    { replaySliceMs: Infinity },
    { retryMs: 0 },
    { inFlightEntryCountMax: 0 },
    { entryPaceMs: -1 },
    { electionTimeoutMs: 0 },
    { heartbeatMs: 300 },
    { quietAfterMs: 0 },
    { appendSizeBytesMax: 0 },
    { inFlightCountMax: 0 },
    { inFlightSizeBytesMax: 0 },
    { cacheSizeBytes: -1 },
    { followerKeptMs: -1 },
    { stalledMs: 0 },
    { retryMs: 0 },
  ]
) {
  Deno.test(`raftGroupOptions() refuses ${Object.entries(bad).join()}`, () => {
    throws(
      () => raftGroupOptions(bad),
      expectedInvariant(new RegExp(`Cannot use ${Object.keys(bad)[0]}`)),
    );
  });
}

import { deepEqual, equal } from "node:assert/strict";
import {
  type StandbyChange,
  type StandbyState,
  withStandby,
} from "../../../../sharding/cluster/state/standby_state.ts";
import { roleOf } from "../../../../sharding/cluster/state/cluster_role.ts";

const request = { from: "file:///backup", past: "shop-3f2a91c4", delayMs: 0 };

/** Applies changes in turn; all must be done. */
function after(...changes: readonly StandbyChange[]): StandbyState | undefined {
  let standby: StandbyState | undefined;
  for (const change of changes) {
    const outcome = withStandby(standby, change);
    if ("code" in outcome) throw new Error(outcome.reason);
    standby = outcome.standby;
  }
  return standby;
}

const follow: StandbyChange = { step: "follow", request };
const promote: StandbyChange = { step: "promote" };
const end: StandbyChange = { step: "end", reason: "over" };

Deno.test("withStandby() takes the same change twice as one", () => {
  deepEqual(after(follow, follow), { ...request, isEnding: false });
  deepEqual(after(follow, promote, promote), { ...request, isEnding: true });
  const over = after(follow, promote, end);
  equal(roleOf({ archives: [], standby: over }).role, "primary");
  deepEqual(after(follow, promote, end, promote, end), over);
});

Deno.test("withStandby() refuses a second archive, and a promotion of what follows none", () => {
  const other: StandbyChange = { step: "follow", request: { ...request, from: "file:///other" } };
  equal("code" in withStandby(after(follow), other), true);
  equal("code" in withStandby(undefined, promote), true);
});

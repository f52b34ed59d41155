import { deepEqual, equal } from "node:assert/strict";
import {
  fenceOf,
  startedReconciliation,
  withReconciliationChange,
} from "../../../../sharding/cluster/state/reconciliation_state.ts";

const started = startedReconciliation(undefined, [{ groupId: 2, lastVersion: 10 }]);

Deno.test("A second recovery keeps the stale shards that the first has not repaired", () => {
  const added = [{ groupId: 2, lastVersion: 30 }, { groupId: 3, lastVersion: 20 }];
  deepEqual(startedReconciliation(started, added).stale, [started.stale[0], added[1]]);
  deepEqual(startedReconciliation({ ...started, phase: "validating" }, added).stale, added);
});

Deno.test("withReconciliationChange() refuses a step of another phase, recovery or basis", () => {
  const plan = {
    id: 1,
    step: "plan",
    basis: { referenceId: 3, version: 40 },
    report: ["a"],
  } as const;
  const planned = withReconciliationChange(started, plan);
  deepEqual(withReconciliationChange(planned, plan)?.report, ["a"]);
  equal(
    withReconciliationChange(planned, { ...plan, basis: { referenceId: 2, version: 40 } }),
    undefined,
  );
  equal(withReconciliationChange(planned, { ...plan, step: "finish" }), undefined);
  equal(withReconciliationChange({ ...started, phase: "validating" }, plan), undefined);
  equal(withReconciliationChange(startedReconciliation(planned, []), plan), undefined);
});

Deno.test("fenceOf() fences a recovered folder before the meta group knows of the recovery", () => {
  equal(fenceOf({ clusterId: "old" }, { clusterId: "new" })?.phase, "reconciling");
  equal(fenceOf({ clusterId: "" }, { clusterId: "new" }), undefined);
});

/**
 * Mutants of the planned switchover.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/backup/switchover/switchover_test.ts"];
const rejoinTests = ["tests/server/backup/switchover/rejoin_test.ts"];
const fencingTests = ["tests/server/backup/fencing/fencing_test.ts"];
const fenceTests = ["tests/sharding/shard/commands/write_fence_test.ts"];

/** All of them. */
export const switchoverBugs: readonly PlantedBug[] = [
  {
    name: "roles: a rehearsal reveals its retry scope in any response",
    file: "server/requests/exchange/retry_scope.ts",
    find: "response.status !== 428",
    replace: "false",
    tests: ["tests/server/requests/pipeline/role_table_test.ts"],
  },
  {
    name: "roles: a write in doubt moves to the successor's scope",
    file: "client/connection/retry_scope.ts",
    find: "if (this.#isInDoubt) {",
    replace: "if (false) {",
    tests: ["tests/server/requests/pipeline/role_table_test.ts"],
  },
  {
    name: "switchover: a lagging node ignores the fences of its shards",
    file: "server/node/role_tracker.ts",
    find: "this.#fenceId > this.#knownFenceId",
    replace: "false",
    tests: ["tests/server/requests/pipeline/role_guard_test.ts"],
  },
  {
    name: "fencing: writes do not wait for the first check",
    file: "server/node/serving_gate.ts",
    find: "if (!fencing.isChecking) return undefined;",
    replace: "return undefined;",
    tests: fencingTests,
  },
  {
    name: "switchover: a former primary takes the promotion of an earlier round",
    file: "sharding/cluster/state/role_transitions.ts",
    find: 'if (id <= demotionId) return step === "promote" ? completed : promoted;',
    replace: "",
    tests: rejoinTests,
  },
  {
    name: "switchover: a fence is lost at a restart",
    file: "sharding/shard/replica/machine_state.ts",
    find: "...filled, ...fenced }",
    replace: "...filled }",
    tests: fenceTests,
  },
  {
    name: "switchover: a late fence outlasts its abort",
    file: "sharding/shard/commands/write_fence.ts",
    find: '(id === knownId && successor === "")',
    replace: "id === knownId",
    tests: fenceTests,
  },
  {
    name: "switchover: the shards are not fenced",
    file: "server/backup/switchover/switchover.ts",
    find: "await this.#setFences({ id, successor: begun.successor }, options);",
    replace: "",
    tests,
  },
  {
    name: "switchover: a standby is promoted without the last commit",
    file: "server/backup/switchover/switchover.ts",
    find: "if (reached >= version) return;",
    replace: "if (reached > 0) return;",
    tests,
  },
  {
    name: "switchover: an abort does not cancel the promotion",
    file: "server/backup/switchover_procedure.ts",
    find: 'await this.#run(standby, { step: "cancel", id });',
    replace: "",
    tests,
  },
  {
    name: "switchover: a committed transaction is reported as refused",
    file: "sharding/router/transactions.ts",
    find: "return recordOf(plan) ?? Promise.reject(",
    replace: "return Promise.reject(",
    tests,
  },
  {
    name: "switchover: the procedure accepts an older cluster",
    file: "server/backup/switchover_procedure.ts",
    find: "protocol < switchoverProtocolMin",
    replace: "false",
    tests: ["tests/server/backup/switchover/older_side_test.ts"],
  },
  {
    name: "switchover: a primary is fenced for an older standby",
    file: "server/backup/switchover/switchover.ts",
    find: "await this.#refuseOlderStandby({ timeline, standbyId });",
    replace: "",
    tests: ["tests/server/backup/switchover/older_side_test.ts"],
  },
  {
    name: "switchover: any older standby prevents it",
    file: "server/backup/switchover/older_side.ts",
    find: "one.clusterId === standbyId",
    replace: "one.clusterId !== standbyId",
    tests: ["tests/server/backup/switchover/older_side_test.ts"],
  },
  {
    name: "switchover: a standby accepts an older primary",
    file: "server/backup/switchover/older_side.ts",
    find: "({ isWritten }) => isWritten",
    replace: "() => true",
    tests: ["tests/server/backup/switchover/older_side_test.ts"],
  },
  {
    name: "switchover: an older standby trusts the coverage of a segment",
    file: "server/backup/record_coverage.ts",
    find: "{ from: version, scope, batchesFrom,",
    replace: "{ from, scope, batchesFrom,",
    tests: ["tests/server/backup/standby/record_import_test.ts"],
  },
];

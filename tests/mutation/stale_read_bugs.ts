/**
 * Planted bugs that let a linearizable read return an old value. A unit test must catch each, and so must the
 * simulator within its seeds 1 to 100.
 *
 * Only the idle runs among those seeds are tried, in order, which saves nine tenths of the time. No seed is named, so
 * a change that gives all of them other histories breaks nothing here.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const quiet = ["tests/consensus/group/quiet_heartbeats_test.ts"];

const bugs: readonly PlantedBug[] = [
  {
    name: "a lease counts from the response",
    file: "consensus/raft/quiet_round.ts",
    find: "progress.roundSentAtMs = sentAtMs;",
    replace: "progress.roundSentAtMs = core.nowMs;",
    tests: quiet,
  },
  {
    name: "a quiet leader's lease never ends",
    file: "consensus/raft/read_index.ts",
    find: "return nowMs < sentAtMs + leaseMs ?",
    replace: "return nowMs < sentAtMs + leaseMs || core.isQuiet ?",
    tests: quiet,
  },
  {
    name: "a failed call acknowledges a round",
    file: "consensus/group/quiet_heartbeats.ts",
    find: "heartbeat.member.lost();",
    replace: "heartbeat.member.acknowledged(heartbeat, { from, note: 1 }, nowMs);",
    tests: quiet,
  },
  {
    name: "a batched read index needs no lease",
    file: "sharding/shard/replica/leader_reads.ts",
    find:
      "if (!group.holdsLease() && group.isConfirmedBy?.(endorsement) !== true) return undefined;",
    replace: "",
    tests: ["tests/sharding/shard/replica/leader_reads_test.ts"],
  },
  {
    name: "a read joins a closing during its draw",
    file: "sharding/router/merged_gate.ts",
    find: "      this.#queued = undefined;\n",
    replace: "",
    more: [{
      file: "sharding/router/merged_gate.ts",
      find: "const version = await oracle.draw(1, shared);",
      replace: "const version = await Promise.try(() => oracle.draw(1, shared))" +
        ".finally(() => this.#queued = undefined);",
    }],
    tests: ["tests/sharding/router/merged_gate_test.ts"],
  },
  {
    name: "a batched mark is used before its entry",
    file: "sharding/shard/replica/read_gate.ts",
    find: "if (closed.index > replica.appliedIndex) {",
    replace: "if (false) {",
    tests: ["tests/sharding/shard/replica/read_gate_test.ts"],
  },
];

/** Each bug twice: for its unit test, and for the simulator. */
export const staleReadBugs: readonly PlantedBug[] = bugs.flatMap((bug) => [
  { ...bug, name: `stale read: ${bug.name}` },
  {
    ...bug,
    name: `simulated stale read: ${bug.name}`,
    tests: ["tests/sim/cluster/idle/simulate_idle_test.ts"],
  },
]);

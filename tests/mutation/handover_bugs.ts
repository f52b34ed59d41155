/**
 * Mutants of the versions and the time at a leader change.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const oracle = {
  file: "sharding/cluster/oracle.ts",
  tests: ["tests/sharding/cluster/oracle_test.ts"],
};
const succession = {
  file: "consensus/group/succession.ts",
  tests: ["tests/consensus/group/succession_test.ts"],
};
const replicaVersionsTests = ["tests/sharding/shard/replica/replica_versions_test.ts"];

/**
 * Has the leader of a single shard take over at once, with the whole window reserved. Otherwise the time has passed
 * the reserved versions by then, which hides mistakes in their use unless a clock is behind.
 */
export const takeoverWithoutWait: PlantedBug["more"] = [
  {
    file: "sharding/shard/replica/replica_versions.ts",
    find: "this.#source.takeoverDelayMs?.(this.#reserved(inheritedNote), elapsedMs) ?? 0;",
    replace: "0;",
  },
  {
    file: "sharding/shard/replica/replica_versions.ts",
    find: "Math.min(this.#windowEnd, inheritedNote);",
    replace: "this.#windowEnd;",
  },
];

export const handoverBugs: readonly PlantedBug[] = [
  {
    name: "handover: a new leader starts above the window without waiting",
    file: "storage/mvcc/version_clock.ts",
    find: "return Math.max(0, delayMs);",
    replace: "return 0;",
    more: [{
      file: succession.file,
      find: "return note === undefined ? message : { ...message, handoverNote: note };",
      replace: "return message;",
    }],
    tests: [...replicaVersionsTests, ...oracle.tests],
  },
  {
    ...succession,
    name: "handover: a handover note counts in later terms",
    find: "this.#incoming?.term === term ? this.#incoming.note : undefined;",
    replace: "this.#incoming?.note;",
  },
  {
    name: "handover: a handover note omits the versions that were read",
    file: "sharding/shard/replica/replica_versions.ts",
    find: "Math.max(this.closed, this.now);",
    replace: "this.#engine.applied.lastVersion;",
    tests: replicaVersionsTests,
  },
  {
    name: "handover: a new leader with a slow clock starts below the reserved versions",
    file: "sharding/shard/replica/replica_versions.ts",
    find: "startAbove(Math.max(reserved, this.#engine.applied.lastVersion));",
    replace: "startAbove(this.#engine.applied.lastVersion);",
    tests: replicaVersionsTests,
  },
  {
    name: "handover: a leader uses its time before it is synchronized",
    file: "consensus/peers/cluster_time.ts",
    find: "if (this.#timer !== undefined) return undefined;",
    replace: "",
    tests: ["tests/consensus/peers/cluster_time_test.ts"],
  },
];

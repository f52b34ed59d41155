/**
 * Mutants of background jobs that omit a check of what they have read.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const race = (name: string): Pick<PlantedBug, "tests" | "filter"> => ({
  tests: ["tests/sim/races/races_test.ts"],
  filter: `the race "${name}"`,
});

/** Every one of them. */
export const raceBugs: readonly PlantedBug[] = [
  {
    ...race("lease sweep"),
    name: "job race: a lease's sweep omits the check for keys that it found absent",
    file: "sharding/shard/leases/members.ts",
    find: "stale.map(({ key, version }) => ({ key, version }))",
    replace: "stale.flatMap(({ key, version }) => version === null ? [] : { key, version })",
  },
  {
    ...race("lease removal"),
    name: "job race: a deposed leader removes a lease that was granted again",
    file: "sharding/shard/leases/members.ts",
    find: "[...guards, ...ends, ...releases]",
    replace: "[...ends, ...releases]",
  },
  {
    ...race("lease repair"),
    name: "job race: the repair of leases deletes a key that was written again",
    file: "server/node/lease_repair.ts",
    find: "isEtcdLease(lease) ? [{ key, version: value.version }] : []",
    replace: "isEtcdLease(lease) ? [] : []",
  },
  {
    ...race("queue marker sweep"),
    name: "job race: the marker of an item that has returned is deleted",
    file: "server/queues/dead_letters.ts",
    find: "[{ key: prefix + id, version: job?.entry.version ?? null }]",
    replace: "job === undefined ? [] : [{ key: prefix + id, version: job.entry.version }]",
  },
  {
    ...race("queue record sweep"),
    name: "job race: the record of a new job is swept",
    file: "server/queues/removal.ts",
    find: 'checks: [{ key, version }],\n        mutations: [{ op: "delete", key }],',
    replace: 'checks: [],\n        mutations: [{ op: "delete", key }],',
  },
];

/**
 * Mutants of client leases.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const keeper = "sharding/shard/leases/keeper.ts";
const reaper = "sharding/shard/leases/reaper.ts";
const mutation = "sharding/shard/commands/lease_mutation.ts";
const folder = "tests/sim/cluster/leases";
const routes = (filter: string) => ({ tests: [`${folder}/routes_test.ts`], filter });
const expiry = (filter: string) => ({ tests: [`${folder}/expiry_test.ts`], filter });
const limits = (filter: string) => ({ tests: [`${folder}/limits_test.ts`], filter });
const removal = (filter: string) => ({ tests: [`${folder}/removal_test.ts`], filter });
const simulation = { tests: [`${folder}/simulate_leases_test.ts`], filter: "fixed seed" };

/** Every one of them. */
export const leaseBugs: readonly PlantedBug[] = [
  {
    ...expiry("restart of all nodes"),
    name: "a new leader gives a lease only a part of its TTL",
    file: reaper,
    find: "const deadlineMs = nowMs + record.ttlMs;",
    replace: "const deadlineMs = nowMs + record.ttlMs / 8;",
  },
  {
    ...simulation,
    name: "a renewal of a lease does not restart its timer",
    file: keeper,
    find: 'if (op === "renew") this.#restart(reaper.leases.get(id), token);',
    replace: "",
  },
  {
    ...simulation,
    name: "the keys of a lease go in several commits",
    file: "sharding/shard/leases/members.ts",
    find: "  const removal = {",
    replace:
      "  for (const one of releases) await commit({ mutations: [one] }, next());\n  const removal = {",
  },
  {
    ...simulation,
    name: "the end of a lease deletes detached keys",
    file: mutation,
    find: " && leaseOf(current) === lease",
    replace: "",
  },
  {
    ...simulation,
    name: "a participant forgets the members of a lease",
    file: "sharding/shard/commands/commit.ts",
    find: "of decodeLeaseWrites(envelope))",
    replace: "of [])",
  },
  {
    ...expiry("deposed leader"),
    name: "a deposed leader renews a lease",
    file: keeper,
    find: "if (!group.holdsLease()) await group.confirmRead({ deadlineMs });",
    replace: "",
  },
  {
    ...expiry("transfer of leadership"),
    name: "a transfer of leadership restarts the timers of leases",
    file: "sharding/shard/leases/handover.ts",
    find: "question: reaper.term - 1",
    replace: "question: reaper.term",
  },
  {
    ...expiry("its only node"),
    name: "a pause gives leases no grace period",
    file: reaper,
    find: "if (lateMs > stallMsMin)",
    replace: "if (false)",
  },
  {
    ...expiry("closed before"),
    name: "a new leader takes a closed lease for an open one",
    file: reaper,
    find: "if (record.isClosed) this.#beginEnd(lease);\n    else if",
    replace: "if",
  },
  {
    ...expiry("closed before"),
    name: "a closed lease takes keys",
    file: mutation,
    find: "record === undefined || record.isClosed",
    replace: "record === undefined",
  },
  {
    ...routes("never linked"),
    name: "only the first shard keeps a link from leased keys",
    file: "sharding/shard/commands/across.ts",
    find: 'effects.result.reason === "leased"',
    replace: "false",
  },
  {
    ...limits("more bytes"),
    name: "a lease takes values without limit",
    file: mutation,
    find: "valueSizeKib > leaseLimits.valueSizeKibMax",
    replace: "false",
  },
  {
    ...removal("one commit"),
    name: "collapsed index entries count against the removal of a lease",
    file: "sharding/shard/commands/load.ts",
    find: "released?.has(key)",
    replace: "false",
  },
  {
    ...removal("stay collapsed"),
    name: "an edit expands the index entries of a lease that is ending",
    file: "sharding/shard/indexes/maintenance.ts",
    find: "collapsed && staysAttached",
    replace: "false",
  },
  {
    ...removal("stay collapsed"),
    name: "a build adds entries to a collapsed key",
    file: "sharding/shard/indexes/maintenance.ts",
    find: "if (isCollapsed(store, index, { key, envelope, version })) return 0;",
    replace: "",
  },
  {
    ...removal("more time"),
    name: "a slow removal of a lease never gets more time",
    file: reaper,
    find: "const retryMsPerKey = 10;",
    replace: "const retryMsPerKey = 0;",
  },
  {
    ...removal("share one close"),
    name: "a locked lease breaks up the leases that expire with it",
    file: reaper,
    find: 'outcome !== "blocked" || leases.length === 1',
    replace: "true",
  },
  {
    tests: ["tests/sharding/shard/reads/cold_scans_test.ts"],
    filter: "is collapsed",
    name: "a write does not read ahead whether its key is collapsed",
    file: "sharding/shard/indexes/collapse.ts",
    find: "if (leaseOf(envelope) !== undefined) expandedIndexes(",
    replace: "if (false) expandedIndexes(",
  },
  {
    tests: ["tests/sharding/shard/maintenance/builder_test.ts"],
    filter: "attached key",
    name: "a build does not read ahead whether its keys are collapsed",
    file: "sharding/shard/maintenance/builder.ts",
    find: "for (const key of attached) {",
    replace: "for (const key of noKeys) {",
  },
  {
    ...limits("before authentication"),
    name: "any token revokes a lease without an owner",
    file: keeper,
    find: 'op === "revoke" && token !== ""',
    replace: "false",
  },
  {
    ...limits("leaves others room"),
    name: "one tenant takes all leases of a shard",
    file: "sharding/shard/commands/lease_mutation.ts",
    find: "fitsReserve({ limit, ...use })",
    replace: "true",
  },
  {
    tests: ["tests/server/threads/front_database_test.ts"],
    filter: "renewal",
    name: "an HTTP worker sheds renewals of leases",
    file: "server/threads/front_database.ts",
    find: "isUrgent: isRenewal",
    replace: "isUrgent: false",
  },
  {
    tests: ["tests/server/node/reconciler_test.ts"],
    filter: "outlives its lease",
    name: "a forced recovery leaves keys without their lease",
    file: "server/node/reconciler.ts",
    find: "await this.#repairLeases(id)",
    replace: "[]",
  },
];

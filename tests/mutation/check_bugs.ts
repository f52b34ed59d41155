/**
 * Mutants of range checks and of conditions on values. Most are the mistakes of `tests/models/shards/ranges.ts`.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const commands = "sharding/shard/commands";
const inShard = ["tests/sharding/shard/commands/range_check_test.ts"];
const overHttp = ["tests/server/api/routes/keys/checks_test.ts"];
const changes = {
  file: "sharding/shard/reads/range_changes.ts",
  tests: ["tests/sharding/router/checks_test.ts"],
};
const afterRecovery = ["tests/sharding/cluster/recovered_version_test.ts"];

/** Every one of them. */
export const checkBugs: readonly PlantedBug[] = [
  {
    name: "checks: a write enters a locked range",
    file: `${commands}/locks.ts`,
    find: "held.readRanges?.some((read) => isTouched(read, touched))",
    replace: "false",
    tests: inShard,
  },
  {
    name: "checks: a range ignores prepared writes",
    file: `${commands}/locks.ts`,
    find: "checkedRanges?.some((check) => writesInto(held, check.range))",
    replace: "false",
    tests: inShard,
  },
  {
    name: "checks: a range ignores changes after its validation",
    file: `${commands}/range_check.ts`,
    find: "writtenRanges(open,",
    replace: "writtenRanges([],",
    tests: inShard,
  },
  {
    name: "checks: a range ignores the commands of its own entry",
    file: `${commands}/transaction.ts`,
    find: "commit.cutRecord();",
    replace: "",
    tests: inShard,
  },
  {
    name: "checks: a prepared range outlasts an expiry",
    file: `${commands}/across.ts`,
    find: "if (validUntil > version) dues.push(validUntil);",
    replace: "void validUntil;",
    tests: inShard,
  },
  {
    name: "checks: a range is checked in the home shard only",
    file: "sharding/router/transaction_plan.ts",
    find: "validUntil === 0 ? [home]",
    replace: "validUntil !== -1 ? [home]",
    tests: changes.tests,
    filter: "a put that races",
  },
  {
    ...changes,
    name: "checks: a range ignores expiries",
    find: "return due <= at ? 0 : due;",
    replace: "return versionMax;",
    filter: "is exact",
  },
  {
    ...changes,
    name: "checks: a replaced TTL fails a range",
    find: "let isPossible = true;",
    replace: "let isPossible = true; if (due > 0) return true;",
    filter: "sees expiries",
  },
  {
    ...changes,
    name: "checks: the search of a range ignores tombstones",
    file: "storage/lsm/engine_reads.ts",
    find: "if (inner.version > after && inner.version <= through) return true;",
    replace: "if (inner.version > after && inner.valueEnd - inner.valueStart > 99) return true;",
    filter: "is exact",
  },
  {
    name: "checks: a range needs no permission",
    file: "server/requests/access/gate.ts",
    find: 'rights.checkRange("read", check.range);',
    replace: "void check;",
    tests: ["tests/server/requests/access/gate_test.ts"],
    filter: "one key outside",
  },
  {
    name: "checks: conditions on a value always hold",
    file: `${commands}/value_check.ts`,
    find: "if (!filter.needsValue) return true;",
    replace: "if (filter.needsValue) return true;",
    tests: overHttp,
    filter: "breaks their condition",
  },
  {
    name: "checks: a version from before a forced recovery passes the validation",
    file: "sharding/shard/writes/range_validation.ts",
    find: "failedBelow(checks, recovered)",
    replace: "failedBelow(checks, 0)",
    tests: afterRecovery,
  },
  {
    name: "checks: a command in flight outlasts a forced recovery",
    file: "sharding/shard/replica/proposer.ts",
    find: "this.#recovery.checkRanges(offer.touched)",
    replace: "false",
    tests: afterRecovery,
  },
  {
    name: "checks: a cross-shard transaction in flight outlasts a forced recovery",
    file: "sharding/shard/replica/proposer.ts",
    find: "this.#recovery.checkRanges(whole)",
    replace: "false",
    tests: afterRecovery,
  },
];

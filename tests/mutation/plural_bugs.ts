/**
 * Mutants that need several standbys, archives, prefixes or unequal members, which the plural simulations must catch.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sim/plural/plural_kinds_test.ts"];

export const pluralBugs: readonly PlantedBug[] = [{
  name: "plural: expiry respects only the first standby",
  file: "storage/archive/expire.ts",
  find: "...standbys.map(({ position }) => position)",
  replace: "standbys.at(0)?.position ?? Infinity",
  tests,
  filter: "expiry:",
}, {
  name: "plural: expiry respects only the last running standby",
  file: "storage/archive/expire.ts",
  find: "...standbys.map(({ position }) => position)",
  replace: "standbys.at(-1)?.position ?? Infinity",
  tests,
  filter: "standbys:",
}, {
  name: "plural: an upgrade is finalized while an older member is down",
  file: "server/node/upgrade.ts",
  find: "const isFinalized = version === target",
  replace: "const isFinalized = protocol === target",
  tests,
  filter: "upgrade:",
}, {
  name: "plural: an upgrade checks only the first archive",
  file: "server/node/upgrade.ts",
  find: "...archives.map(",
  replace: "...archives.slice(0, 1).map(",
  tests,
  filter: "upgrade:",
}, {
  name: "plural: an upgrade checks only the first standby",
  file: "server/node/upgrade.ts",
  find: "return listing.filter(",
  replace: "return listing.slice(0, 1).filter(",
  tests,
  filter: "upgrade:",
}, {
  name: "plural: an unreachable archive does not block an upgrade",
  file: "server/node/upgrade.ts",
  find: "return error.message;",
  replace: "return [];",
  tests,
  filter: "upgrade:",
}, {
  name: "plural: a leader's lease has no upper bound",
  file: "consensus/raft/read_index.ts",
  find: "const leaseMsMax = 100;",
  replace: "const leaseMsMax = Infinity;",
  tests,
  filter: "timeouts:",
}, {
  name: "plural: a range check ignores a prepared write with a TTL",
  file: "sharding/shard/commands/locks.ts",
  find: "  LockKind.setForTime,\n",
  replace: "",
  tests,
  filter: "checks:",
}, {
  name: "plural: a range check ignores a prepared delete",
  file: "sharding/shard/commands/locks.ts",
  find: "  LockKind.delete,\n",
  replace: "",
  tests,
  filter: "checks:",
}, {
  name: "plural: a list includes the keys between a token's prefixes",
  file: "server/requests/access/cut.ts",
  find: "{ ...options, within }",
  replace: "options",
  tests,
  filter: "prefixes:",
}];

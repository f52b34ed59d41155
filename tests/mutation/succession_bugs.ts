/**
 * Planted bugs of the links between timelines.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/backup/fencing/succession_test.ts"];
const takeoverTests = ["tests/server/backup/fencing/takeover_test.ts"];
const unlistedTests = ["tests/server/backup/fencing/unlisted_test.ts"];

export const successionBugs: readonly PlantedBug[] = [
  {
    name: "lineage: recover-quorum forgets the archives",
    file: "server/node/admin/bootstrap.ts",
    find: 'machine.state.archives.length > 0 ? "recover_archived" : "recover"',
    replace: '"recover"',
    tests,
    filter: "reaches the archive late",
  },
  {
    name: "lineage: only the last two timelines can fence",
    file: "sharding/cluster/state/archive_state.ts",
    find: "[past, origin, ...earlier]",
    replace: "[past, origin]",
    tests,
    filter: "repeated recoveries keep",
  },
  {
    name: "lineage: a survivor releases its lost writes before the check",
    file: "server/backup/archiving/log_shipping.ts",
    find: "await this.#config.confirmUnfenced();\n      return",
    replace: "return",
    tests,
    filter: "reaches the archive late",
  },
  {
    name: "lineage: a survivor keeps an outdated window",
    file: "server/backup/archiving/archive_policy.ts",
    find: 'began.reason === "commits_lost"',
    replace: "false",
    tests,
    filter: "longer window",
  },
  {
    name: "lineage: a recovered successor records its promotion again",
    file: "storage/archive/promotion_records.ts",
    find: "!formerIds.includes(successorId)",
    replace: "true",
    tests,
    filter: "recovered successor",
  },
  {
    name: "lineage: a forgotten archive is not continued",
    file: "server/backup/archiving/timeline_link.ts",
    find: "previous !== undefined",
    replace: "false",
    tests,
    filter: "forgotten archive",
  },
  {
    name: "lineage: a source does not report its copy",
    file: "storage/archive/lineage.ts",
    find: "other.name !== own.name &&",
    replace: "other.name !== own.name && !this.isCopy(other) &&",
    tests,
    filter: "trial copy",
  },
  {
    name: "lineage: a copy expires its source",
    file: "storage/archive/ended_timelines.ts",
    find: "isBeyondCopy(related[at], family)",
    replace: "false",
    tests,
    filter: "leaves its source alone",
  },
  {
    name: "takeover: only the followed timeline is fenced",
    file: "server/backup/standby/relatives.ts",
    find: '(kind === "recovery" || !continuesReplaced)',
    replace: 'kind === "recovery"',
    tests: takeoverTests,
    filter: "fences a restored primary",
  },
  {
    name: "takeover: a trial copy fences its original",
    file: "server/backup/standby/relatives.ts",
    find: "end > partedAt",
    replace: "false",
    tests: takeoverTests,
    filter: "does not stop the idle original",
  },
  {
    name: "takeover: an unlisted successor obeys earlier takeovers",
    file: "server/backup/standby/takeover_order.ts",
    find: "if (!after.some(isSame)) return false;",
    replace: "if (!after.some(isSame)) return true;",
    tests: unlistedTests,
    filter: "fences no later one",
  },
  {
    name: "takeover: an unlisted clone reads only its own records",
    file: "server/backup/fencing/unlisted.ts",
    find: "return isUnlistedClone ?",
    replace: "return false ?",
    tests: unlistedTests,
    filter: "a clone that is unlisted",
  },
  {
    name: "takeover: a practice recovery stops an original that is cut off",
    file: "server/backup/fencing/promotion_watch.ts",
    find: "survivorId !== undefined &&",
    replace: "false &&",
    tests: unlistedTests,
    filter: "a practice recovery",
  },
];

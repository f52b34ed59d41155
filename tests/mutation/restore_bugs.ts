/**
 * Planted bugs of restores: what a new cluster owes to the old one.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const file = "server/backup/restore/restored_folder.ts";
const tests = ["tests/server/backup/restore/restored_folder_test.ts"];

/** Every one of them. */
export const restoreBugs: readonly PlantedBug[] = [
  {
    name: "a new cluster starts below the old one's versions",
    file,
    find: "const { after: version, before: firstVersion } = abandoned;",
    replace: "const { after: version, after: firstVersion } = abandoned;",
    tests,
  },
  {
    name: "a restore leaves out what was committed at its very moment",
    file: "storage/archive/segment_merge.ts",
    find: "this.version > after && this.version <= to",
    replace: "this.version > after && this.version < to",
    tests,
  },
  {
    name: "a restored cluster answers at a version that was given up",
    file: "sharding/shard/model/abandoned_span.ts",
    find: "version > span.after && version < span.before",
    replace: "version > span.after && version < span.after",
    tests: ["tests/sharding/shard/model/abandoned_span_test.ts"],
  },
  {
    name: "a folder opens though its restore was broken off",
    file: "sharding/cluster/directory/identity.ts",
    find: "if (disk.exists(`${directory}/${restoreMarkName}`)) {",
    replace: "if (disk.exists(directory) && directory === path) {",
    tests,
  },
  {
    name: "nodes that join a restored cluster miss what no log entry has written",
    file,
    find: '{ kind: "base", groupId, index: 1, term: 1, membership }',
    replace: '{ kind: "base", groupId, index: 0, term: 0, membership }',
    tests,
  },
  {
    name: "an undo brings back a key that was created and deleted after its preview",
    file: "server/cli/undo/reverter.ts",
    find: "#checksRanges = true;",
    replace: "#checksRanges = false;",
    tests: ["tests/server/cli/undo/undo_verb_test.ts"],
  },
  {
    name: "a key is brought back over what somebody has written since",
    file: "server/cli/backup/restore_prefix.ts",
    find: "versionstamp: now }));",
    replace: "versionstamp: null }));",
    tests: ["tests/server/cli/backup/restore_prefix_test.ts"],
  },
  {
    name: "a node that has not heard of the restore accepts a discarded session",
    file: "server/requests/exchange/restore_wait.ts",
    find: "while (database.isRestoreUnknown === true) {",
    replace: "while (false) {",
    tests: ["tests/server/backup/restore/restored_folder_test.ts"],
  },
  {
    name: "a member that lags behind a promotion accepts a discarded session",
    file: "server/node/serving_gate.ts",
    find: " || lagsBehindPromotion(this.#config)",
    replace: "",
    tests: ["tests/server/requests/exchange/restore_wait_test.ts"],
  },
  {
    name: "a request in flight during a promotion advances a discarded session",
    file: "server/requests/exchange/exchange.ts",
    find: "if (this.#session === 0 || ",
    replace: "if (true || ",
    tests: ["tests/server/requests/exchange/restore_wait_test.ts"],
  },
  {
    name: "an HTTP worker hears of a promotion after the results that follow it",
    file: "server/threads/served_database.ts",
    find: "isChanged || (awaitsPromotion && hasNews())",
    replace: "false",
    tests: ["tests/server/requests/exchange/restore_wait_test.ts"],
  },
];

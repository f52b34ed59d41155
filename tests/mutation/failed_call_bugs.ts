/**
 * Mutants of error handling, which the enumeration of failed disk and object store calls must catch.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sim/failures/scenarios_test.ts"];

export const failedCallBugs: readonly PlantedBug[] = [{
  name: "failed call: the manifest that CURRENT names is removed",
  file: "storage/lsm/manifest.ts",
  find: "      isOffered = true;\n",
  replace: "",
  more: [{
    file: "storage/lsm/manifest.ts",
    find: "this.#isUncertain = false;",
    replace: "isOffered = true;\n      this.#isUncertain = false;",
  }],
  tests,
  filter: "flush:",
}, {
  name: "failed call: the tables of an uncertain edit are removed",
  file: "storage/lsm/manifest.ts",
  find: "this.#isUncertain = true;\n      this.close();",
  replace: "this.close();",
  tests,
  filter: "flush:",
}, {
  name: "failed call: an unreadable CURRENT counts as missing",
  file: "storage/lsm/manifest.ts",
  find: ' && error.code === "not_found"',
  replace: "",
  tests,
  filter: "compaction:",
}, {
  name: "failed call: a new archive directory is never synced",
  file: "storage/archive/folder_store.ts",
  find: "this.#unsynced.has(folder)",
  replace: "!disk.exists(folder)",
  tests,
  filter: "folderStore:",
}, {
  name: "failed call: expiry ignores standbys that it cannot list",
  file: "storage/archive/expire.ts",
  find: "await standbyPositions(store)",
  replace: "await standbyPositions(store).catch(() => [])",
  tests,
  filter: "timelineExpiry:",
}, {
  name: "failed call: expiry deletes a manifest before its marker",
  file: "storage/archive/timeline_objects.ts",
  find: "of phases)",
  replace: "of phases.toReversed())",
  tests,
  filter: "expiry:",
}, {
  name: "failed call: a parallel upload hides its error",
  file: "storage/archive/in_parallel.ts",
  find: "if (failures.length > 0) throw failures[0];",
  replace: "",
  tests,
  filter: "incrementalBackup:",
}];

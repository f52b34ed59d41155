/**
 * Mutants that the switchover simulation must catch without a directed test.
 *
 * @module
 */
import type { Change, PlantedBug } from "./mutant_runner.ts";

const changes: Record<string, Change> = {
  "a primary without a majority is not fenced": {
    file: "server/backup/fencing/archive_watches.ts",
    find: " || metaGroup.leaderId === undefined;",
    replace: ";",
  },
  "flushed idempotency records miss the archive": {
    file: "storage/lsm/recent_entries.ts",
    find: "meta.oldestVersion <= through",
    replace: "meta.newestVersion <= through",
  },
};

/** All of them. */
export const failoverBugs: readonly PlantedBug[] = Object.entries(changes).map((
  [name, change],
) => ({
  name: `simulated switchover: ${name}`,
  ...change,
  tests: ["tests/sim/switchover/simulate_switchover_test.ts"],
}));

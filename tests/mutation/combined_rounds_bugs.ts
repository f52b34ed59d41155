/**
 * Mutants that need two features to show: rounds or range checks with deletes and failing edits, and a redrive during
 * a last attempt.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const commands = "sharding/shard/commands";
const rounds = [`tests/${commands}/round_test.ts`];

/** Each with its unit test. */
export const combinedRoundsBugs: readonly PlantedBug[] = [
  {
    name: "combined: a member does not depend on a pending delete",
    file: `${commands}/round_overlay.ts`,
    find: "this.needs.add(",
    replace: "if (write.envelope !== undefined) this.needs.add(",
    tests: rounds,
  },
  {
    name: "combined: a member whose edit failed settles as committed",
    file: `${commands}/round.ts`,
    find: 'isCommitted: result.outcome === "committed"',
    replace: 'isCommitted: result.outcome !== "check_failed"',
    tests: rounds,
  },
  {
    name: "combined: a range check ignores a prepared delete",
    file: `${commands}/locks.ts`,
    find: "!userWriteKinds.has(kind)",
    replace: "!userWriteKinds.has(kind) || kind === LockKind.delete",
    tests: [`tests/${commands}/range_check_test.ts`],
  },
  {
    name: "combined: a redrive takes a leased last attempt",
    file: "server/routes/keys/queue_moves.ts",
    find: " || name.due > dueMax",
    replace: "",
    tests: ["tests/server/routes/keys/queue_moves_test.ts"],
  },
];

/**
 * Planted bugs that make the product claim something untrue, which the claims simulation must notice.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sim/claims/simulate_claims_test.ts"];

export const claimBugs: readonly PlantedBug[] = [
  {
    name: "claims: a removal drops its replicas before they are copied",
    file: "server/node/admin/removal_backlog.ts",
    find: "if (!copiesFirst(parts, command)) return undefined;",
    replace: "if (parts !== undefined) return undefined;",
    tests,
    filter: "while members change",
  },
  {
    name: "claims: a promotion fences only the timeline that it has followed",
    file: "server/backup/standby/relatives.ts",
    find: '(kind === "recovery" || !continuesReplaced)',
    replace: 'kind === "recovery"',
    tests,
    filter: "every replaced cluster",
  },
  {
    name: "claims: a clean stop overlooks acknowledged batches",
    file: "server/backup/archiving/write_pause.ts",
    find: "newestCommittedVersion(result)",
    replace: 'result.outcome === "committed" ? result.version : 0',
    tests,
    filter: "a clean stop",
  },
];

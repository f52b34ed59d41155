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
  {
    name: "claims: a leader discards history by its own retention",
    file: "server/node/effective_settings.ts",
    find: 'retentionMs: this.override("retention") ?? own.retentionMs',
    replace: "retentionMs: this.stored.retention ?? own.retentionMs",
    tests,
    filter: "the settings that it shows",
  },
  {
    name: "claims: a node shows a stored limit on values, and enforces its own",
    file: "server/node/effective_settings.ts",
    find: 'return (source === "node" ? undefined : value)',
    replace: 'return (source === "node" || name === "valueSizeMax" ? undefined : value)',
    tests,
    filter: "the settings that it shows",
  },
  {
    name: "settings: history is discarded although a member has not reported",
    file: "server/node/effective_settings.ts",
    find: "isCurrent && members.every(({ isReported }) => isReported)",
    replace: "isCurrent",
    tests: ["tests/server/settings/safest_value_test.ts"],
    filter: "has not reported",
  },
  {
    name: "settings: a leader discards history by a retention that it cannot confirm",
    file: "server/node/stores.ts",
    find: "unconfirmedMs: () => settings.unconfirmedMs(),",
    replace: "",
    tests: ["tests/server/settings/safest_value_test.ts"],
    filter: "may have missed",
  },
];

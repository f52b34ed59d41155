/**
 * Planted bugs that let the audit tell too much, too little, or a lie.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/requests/access/audit_test.ts"];

/** Every one of them. */
export const auditBugs: readonly PlantedBug[] = [
  {
    name: "audit: each field of an order is written down",
    file: "server/requests/pipeline/audit_subject.ts",
    find: "if (termNames.has(term)) about[term] = value;",
    replace: "about[term] = value;",
    tests,
  },
  {
    name: "audit: refusals cost no allowance",
    file: "server/requests/pipeline/audit.ts",
    find: "allowance.usedBytes += line.length;",
    replace: "allowance.usedBytes += 0;",
    tests,
  },
  {
    name: "audit: lines are not written again after a failed sync",
    file: "server/requests/access/audit_trail.ts",
    find: "      this.#writtenBytes = 0;",
    replace: "",
    tests,
  },
  {
    name: "audit: a torn line stays behind the next seal",
    file: "server/requests/access/audit_trail.ts",
    find: ".padEnd(tornBytes)",
    replace: "",
    tests,
  },
  {
    name: "audit: a seal need not follow the one before",
    file: "server/requests/access/audit_seals.ts",
    find: " || seal.after !== (last?.seal ?? seal.after)",
    replace: "",
    tests,
  },
  {
    name: "audit: a new seal covers up a trail that was written anew",
    file: "server/requests/access/audit_keeper.ts",
    find: "!this.#trail.has(kept)",
    replace: "false",
    tests,
  },
  {
    name: "audit: a router does not learn the keys of a transaction",
    file: "server/requests/pipeline/audit.ts",
    find: "exchange.subject ?? subjectOf(",
    replace: "subjectOf(",
    tests: ["tests/server/cli/admin/audit_verb_test.ts"],
  },
];

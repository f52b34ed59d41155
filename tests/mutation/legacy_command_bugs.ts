/**
 * Mutants of the marks that decoders give to old log entries, and of their evaluation.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sharding/shard/legacy/replay_test.ts"];

/** Every one of them. */
export const legacyCommandBugs: readonly PlantedBug[] = [
  {
    name: "replay: old arithmetic becomes decimal",
    file: "sharding/shard/commands/mutation.ts",
    find: "{ operand, usesDoubles: true }",
    replace: "{ operand }",
    tests,
  },
  {
    name: "replay: old arithmetic keeps doubles under exact links",
    file: "sharding/shard/legacy/arithmetic.ts",
    find: "if (links?.isExact) return false;",
    replace: "if (links?.isExact && !usesDoubles) return false;",
    tests,
  },
  {
    name: "replay: an old append becomes a derived write",
    file: "sharding/shard/commands/transaction.ts",
    find: '"isUnderived" in mutation ? undefined : ',
    replace: "",
    tests,
  },
  {
    name: "replay: an old check becomes strict",
    file: "sharding/shard/commands/check.ts",
    find: "isStrict === current.isStrict && ",
    replace: "",
    tests,
  },
  {
    name: "replay: an old check reads array positions",
    file: "sharding/shard/commands/check.ts",
    find: " && hasPositions === current.hasPositions",
    replace: "",
    tests,
  },
  {
    name: "replay: an old index becomes exact",
    file: "sharding/shard/model/declarations.ts",
    find: "const isExact = (code & exactIndexFlag) !== 0;",
    replace: "const isExact = true;",
    tests,
  },
];

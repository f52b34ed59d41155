import { testBugs } from "./mutant_runner.ts";
import { nodeBugs } from "./planted_bugs.ts";

testBugs("a lone node", nodeBugs, { ci: 6 });

import { checkBugs } from "./check_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("checks", checkBugs, { ci: 2 });

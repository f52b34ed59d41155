import { testBugs } from "./mutant_runner.ts";
import { restoreBugs } from "./restore_bugs.ts";

testBugs("restores", restoreBugs);

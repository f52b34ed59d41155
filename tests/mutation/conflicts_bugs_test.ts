import { testBugs } from "./mutant_runner.ts";
import { conflictsBugs } from "./conflicts_bugs.ts";

testBugs("conflicts", conflictsBugs);

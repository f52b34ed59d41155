import { testBugs } from "./mutant_runner.ts";
import { switchoverBugs } from "./switchover_bugs.ts";

testBugs("switchovers", switchoverBugs);

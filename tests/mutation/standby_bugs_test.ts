import { testBugs } from "./mutant_runner.ts";
import { standbyBugs } from "./standby_bugs.ts";

testBugs("standbys", standbyBugs);

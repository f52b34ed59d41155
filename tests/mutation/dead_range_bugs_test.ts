import { testBugs } from "./mutant_runner.ts";
import { deadRangeBugs } from "./dead_range_bugs.ts";

testBugs("dead range", deadRangeBugs);

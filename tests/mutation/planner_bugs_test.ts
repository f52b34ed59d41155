import { testBugs } from "./mutant_runner.ts";
import { plannerBugs } from "./planner_bugs.ts";

testBugs("planner", plannerBugs);

import { testBugs } from "./bite.ts";
import { plannerBugs } from "./planner_bugs.ts";

testBugs("planner", plannerBugs);

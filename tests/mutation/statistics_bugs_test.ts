import { testBugs } from "./mutant_runner.ts";
import { statisticsBugs } from "./statistics_bugs.ts";

testBugs("statistics", statisticsBugs);

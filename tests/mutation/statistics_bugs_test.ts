import { testBugs } from "./bite.ts";
import { statisticsBugs } from "./statistics_bugs.ts";

testBugs("statistics", statisticsBugs);

import { testBugs } from "./mutant_runner.ts";
import { placementBugs } from "./placement_bugs.ts";

testBugs("placements and moves", placementBugs);

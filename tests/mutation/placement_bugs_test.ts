import { testBugs } from "./bite.ts";
import { placementBugs } from "./placement_bugs.ts";

testBugs("placements and moves", placementBugs);

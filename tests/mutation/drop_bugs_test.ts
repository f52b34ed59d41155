import { testBugs } from "./mutant_runner.ts";
import { dropBugs } from "./drop_bugs.ts";

testBugs("drop", dropBugs);

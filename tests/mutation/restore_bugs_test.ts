import { testBugs } from "./bite.ts";
import { restoreBugs } from "./restore_bugs.ts";

testBugs("restores", restoreBugs);

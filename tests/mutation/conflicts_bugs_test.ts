import { testBugs } from "./bite.ts";
import { conflictsBugs } from "./conflicts_bugs.ts";

testBugs("conflicts", conflictsBugs);

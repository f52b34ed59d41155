import { accessBugs } from "./access_bugs.ts";
import { testBugs } from "./bite.ts";
import { rightsBugs } from "./rights_bugs.ts";

testBugs("access", accessBugs);
testBugs("rights", rightsBugs);

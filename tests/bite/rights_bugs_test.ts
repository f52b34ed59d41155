import { testBugs } from "./bite.ts";
import { rightsBugs } from "./rights_bugs.ts";

testBugs("rights", rightsBugs);

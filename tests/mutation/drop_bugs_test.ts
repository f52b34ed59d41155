import { testBugs } from "./bite.ts";
import { dropBugs } from "./drop_bugs.ts";

testBugs("drop", dropBugs);

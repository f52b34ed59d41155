import { testBugs } from "./bite.ts";
import { uniqueBugs } from "./unique_bugs.ts";

testBugs("unique", uniqueBugs);

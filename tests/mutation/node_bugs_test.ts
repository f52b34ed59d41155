import { testBugs } from "./bite.ts";
import { nodeBugs } from "./planted_bugs.ts";

testBugs("a lone node", nodeBugs);

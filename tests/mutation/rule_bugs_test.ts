import { testBugs } from "./bite.ts";
import { ruleBugs } from "./rule_bugs.ts";

testBugs("rule", ruleBugs);

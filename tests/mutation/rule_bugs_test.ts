import { testBugs } from "./mutant_runner.ts";
import { ruleBugs } from "./rule_bugs.ts";

testBugs("rule", ruleBugs);

import { testBugs } from "./mutant_runner.ts";
import { uniqueBugs } from "./unique_bugs.ts";

testBugs("unique", uniqueBugs, { ci: 2 });

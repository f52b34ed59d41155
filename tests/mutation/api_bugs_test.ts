import { apiBugs } from "./api_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("api", apiBugs);

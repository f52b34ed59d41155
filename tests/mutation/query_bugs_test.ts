import { testBugs } from "./mutant_runner.ts";
import { queryBugs } from "./query_bugs.ts";

testBugs("query", queryBugs);

import { testBugs } from "./bite.ts";
import { queryBugs } from "./query_bugs.ts";

testBugs("query", queryBugs);

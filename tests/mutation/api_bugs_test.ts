import { apiBugs } from "./api_bugs.ts";
import { testBugs } from "./bite.ts";

testBugs("api", apiBugs);

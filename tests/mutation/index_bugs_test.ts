import { testBugs } from "./mutant_runner.ts";
import { indexBugs } from "./index_bugs.ts";

testBugs("indexes", indexBugs);

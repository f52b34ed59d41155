import { testBugs } from "./bite.ts";
import { indexBugs } from "./index_bugs.ts";

testBugs("indexes", indexBugs);

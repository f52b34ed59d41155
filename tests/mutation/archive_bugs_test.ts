import { archiveBugs } from "./archive_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("the store of an archive", archiveBugs);

import { archiveBugs } from "./archive_bugs.ts";
import { testBugs } from "./bite.ts";

testBugs("the store of an archive", archiveBugs);

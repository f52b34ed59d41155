import { testBugs } from "./mutant_runner.ts";
import { linkReadsBugs } from "./link_reads_bugs.ts";

testBugs("the reads of links", linkReadsBugs);

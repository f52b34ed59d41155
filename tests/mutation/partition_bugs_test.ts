import { testBugs } from "./mutant_runner.ts";
import { partitionBugs } from "./partition_bugs.ts";

testBugs("partition", partitionBugs);

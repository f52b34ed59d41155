import { testBugs } from "./bite.ts";
import { partitionBugs } from "./partition_bugs.ts";

testBugs("partition", partitionBugs);

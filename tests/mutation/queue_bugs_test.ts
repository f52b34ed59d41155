import { testBugs } from "./mutant_runner.ts";
import { queueBugs } from "./queue_bugs.ts";

testBugs("queues", queueBugs);

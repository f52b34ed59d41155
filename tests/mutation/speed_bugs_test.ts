import { testBugs } from "./mutant_runner.ts";
import { frontBugs } from "./front_bugs.ts";
import { lookupBugs } from "./lookup_bugs.ts";
import { portBugs } from "./port_bugs.ts";
import { speedBugs } from "./speed_bugs.ts";
import { threadBugs } from "./thread_bugs.ts";

testBugs("speed", speedBugs);
testBugs("lookups", lookupBugs);
testBugs("ports", portBugs);
testBugs("fronts", frontBugs);
testBugs("data threads", threadBugs);

import { testBugs } from "./bite.ts";
import { portBugs } from "./port_bugs.ts";
import { speedBugs } from "./speed_bugs.ts";
import { threadBugs } from "./thread_bugs.ts";

testBugs("speed", speedBugs);
testBugs("ports", portBugs);
testBugs("data threads", threadBugs);

import { testBugs } from "./bite.ts";
import { speedBugs } from "./speed_bugs.ts";

testBugs("speed", speedBugs);

import { testBugs } from "./bite.ts";
import { standbyBugs } from "./standby_bugs.ts";

testBugs("standbys", standbyBugs);

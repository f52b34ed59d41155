import { testBugs } from "./bite.ts";
import { reshardBugs } from "./reshard_bugs.ts";

testBugs("splits and merges", reshardBugs);

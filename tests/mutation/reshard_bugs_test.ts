import { testBugs } from "./mutant_runner.ts";
import { reshardBugs } from "./reshard_bugs.ts";

testBugs("splits and merges", reshardBugs, { ci: 3 });

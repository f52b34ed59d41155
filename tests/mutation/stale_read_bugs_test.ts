import { testBugs } from "./mutant_runner.ts";
import { staleReadBugs } from "./stale_read_bugs.ts";

testBugs("stale reads", staleReadBugs, { ci: Infinity });

import { backupBugs } from "./backup_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("backup and recovery", backupBugs, { ci: 2 });

import { backupBugs } from "./backup_bugs.ts";
import { testBugs } from "./bite.ts";

testBugs("backup and recovery", backupBugs);

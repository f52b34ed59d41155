import { accessBugs } from "./access_bugs.ts";
import { auditBugs } from "./audit_bugs.ts";
import { testBugs } from "./mutant_runner.ts";
import { cutBugs } from "./cut_bugs.ts";
import { keysBugs } from "./keys_bugs.ts";
import { rightsBugs } from "./rights_bugs.ts";

testBugs("access", accessBugs);
testBugs("audit", auditBugs);
testBugs("rights", rightsBugs);
testBugs("cuts", cutBugs);
testBugs("keys", keysBugs);

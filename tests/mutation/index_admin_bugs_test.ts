import { testBugs } from "./mutant_runner.ts";
import { indexAdminBugs } from "./index_admin_bugs.ts";

testBugs("index admin", indexAdminBugs);

import { testBugs } from "./bite.ts";
import { indexAdminBugs } from "./index_admin_bugs.ts";

testBugs("index admin", indexAdminBugs);

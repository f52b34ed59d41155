import { testBugs } from "./mutant_runner.ts";
import { linkAdminBugs } from "./link_admin_bugs.ts";

testBugs("the server's side of links", linkAdminBugs);

import { testBugs } from "./bite.ts";
import { linkAdminBugs } from "./link_admin_bugs.ts";

testBugs("the server's side of links", linkAdminBugs);

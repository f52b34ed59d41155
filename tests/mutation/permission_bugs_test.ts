import { testBugs } from "./bite.ts";
import { permissionBugs } from "./permission_bugs.ts";

testBugs("the printed command", permissionBugs);

import { testBugs } from "./mutant_runner.ts";
import { permissionBugs } from "./permission_bugs.ts";

testBugs("the printed command", permissionBugs);

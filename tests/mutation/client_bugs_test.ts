import { testBugs } from "./mutant_runner.ts";
import { clientBugs } from "./client_bugs.ts";

testBugs("the client", clientBugs);

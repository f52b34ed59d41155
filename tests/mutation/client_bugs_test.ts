import { testBugs } from "./bite.ts";
import { clientBugs } from "./client_bugs.ts";

testBugs("the client", clientBugs);

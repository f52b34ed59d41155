import { leaseBugs } from "./lease_bugs.ts";
import { testBugs } from "./mutant_runner.ts";

testBugs("leases", leaseBugs, { ci: 1 });

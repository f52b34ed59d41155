import { testBugs } from "./mutant_runner.ts";
import { cipherBugs } from "./cipher_bugs.ts";

testBugs("encrypted files", cipherBugs);

import { testBugs } from "./bite.ts";
import { cipherBugs } from "./cipher_bugs.ts";

testBugs("encrypted files", cipherBugs);

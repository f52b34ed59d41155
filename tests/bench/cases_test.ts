import { deepEqual, throws } from "node:assert/strict";
import { chosenCases } from "./cases.ts";

const names = ["1 node", "3 nodes"];

Deno.test("chosenCases() returns the matching cases, and all without a pattern", () => {
  deepEqual(chosenCases({}, names), names);
  deepEqual(chosenCases({ casePattern: /3/ }, names), ["3 nodes"]);
});

Deno.test("chosenCases() lists the cases if none matches", () => {
  throws(() => chosenCases({ casePattern: /5/ }, names), /1 node\n3 nodes/);
});

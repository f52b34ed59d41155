import { deepEqual } from "node:assert/strict";
import { longTestFiles } from "../long.ts";
import { slowTestFiles } from "./slow_files.ts";
import { defaultTestFiles, testFiles } from "./together.ts";

Deno.test("the list of slow files is sorted, and names existing test files once", () => {
  deepEqual(slowTestFiles, testFiles("tests").filter((path) => slowTestFiles.includes(path)));
});

Deno.test("every test file runs in the default suite or in the long one", () => {
  const run = new Set([...defaultTestFiles(), ...longTestFiles()]);
  deepEqual(testFiles("tests").filter((path) => !run.has(path)), []);
});

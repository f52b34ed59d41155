import { deepEqual } from "node:assert/strict";
import { coverageTable } from "./coverage_table.ts";

Deno.test("coverageTable() sums the source's files by folder", () => {
  const paths = ["server/access/a.ts", "server/b.ts", "tests/server/c.ts", "../server/d.ts"];
  const lcov = paths.map((path, at) =>
    `SF:/my project/${path}\nBRF:4\nBRH:${at + 1}\nLH:9\nLF:10\nend_of_record\n`
  );
  deepEqual(coverageTable(lcov.join(""), "/my project/").split("\n").slice(2), [
    "| server | 8 | 37.5% | 90.0% |",
    "| server/access | 4 | 25.0% | 90.0% |",
  ]);
});

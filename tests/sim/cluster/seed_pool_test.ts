import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { coverageMark } from "../../../storage/env/mod.ts";
import { markNames, marksIn, withMarks } from "./coverage_marks.ts";

Deno.test("coverageMark() counts only in a simulation, and only if its condition holds", () => {
  const counts = new Map<string, number>();
  {
    using _ = withMarks(counts);
    coverageMark("a");
    coverageMark("a", true);
    coverageMark("b", false);
  }
  coverageMark("a");
  deepEqual([...counts], [["a", 2]]);
});

Deno.test("each coverage mark has a literal name of its own", () => {
  const names = markNames();
  ok(names.includes("copy piece refused"));
  equal(new Set(names).size, names.length);
  throws(() => marksIn("coverageMark(name);", "file.ts"), /not a literal/);
});

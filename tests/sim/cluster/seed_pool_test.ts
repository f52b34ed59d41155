import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { coverageMark } from "../../../storage/env/mod.ts";
import { numbersTo } from "../../support/share.ts";
import { markNames, marksIn, withMarks } from "./coverage_marks.ts";
import { longestFirst } from "./run_kind.ts";
import { neverReached, runSeeds } from "./seed_pool.ts";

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

Deno.test("longestFirst() keeps every seed, and moves some ahead", () => {
  const seeds = numbersTo(5_000);
  const ordered = longestFirst(seeds);
  ok(ordered.some((seed, place) => seed > seeds[place]));
  deepEqual(ordered.toSorted((left, right) => left - right), seeds);
});

Deno.test("runSeeds() goes on after a failure and a crash, and knows the marks that no seed has reached", async () => {
  const worker = `self.onmessage = ({ data: seed }) => {
    if (seed === 3) throw new Error("This crash is part of the test");
    const tables = { features: [], faults: [], rarities: [], outcomes: [], marks: [["copy piece pipelined", 1]] };
    postMessage(seed === 2 ? { seed, failure: "wrong" } : { seed, report: tables });
  };`;
  const failed: number[] = [];
  const totals = await runSeeds([1, 2, 3, 4, 5].values(), {
    jobCount: 2,
    workerUrl: `data:text/javascript,${encodeURIComponent(worker)}`,
    onOutcome: (outcome) => void ("failure" in outcome && failed.push(outcome.seed)),
  });
  deepEqual([failed.sort(), totals.seedCount], [[2, 3], 3]);
  const missed = neverReached(totals);
  ok(missed.includes("copy piece refused") && !missed.includes("copy piece pipelined"));
});

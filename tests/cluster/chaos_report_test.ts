import { deepEqual, equal, match } from "node:assert/strict";
import { failureText, reportPage, summaryOf, windowsOf } from "./chaos_report.ts";

const faults = [
  { fault: "flap", startMs: 0, endMs: 450 },
  { fault: "kill all", startMs: 450, endMs: 3_000 },
];
const windows = [
  { fault: "kill all", startMs: 400, endMs: 2_000 },
  { fault: "kill all", startMs: 2_100, endMs: 3_000 },
];

Deno.test("windowsOf() finds each gap and its fault, also one that never ends", () => {
  deepEqual(windowsOf([100, 400, 2_000, 2_100], { faults, durationMs: 3_000 }), windows);
});

Deno.test("a report hides neither a broken rule nor what never happened", () => {
  const runs = [null, "<lost>"].map((failure, seed) => ({
    ...{ seed, nodeCount: 3, shardCount: 1, durationMs: 3_000, faults, windows, logs: {} },
    statuses: { 200: 5 },
    etcdCalls: { "gRPC Put: OK": 3 },
    verdicts: [
      { subject: "set", rule: "kept", count: 2, failure },
      { subject: "ring", rule: "whole", count: 0, failure: null },
    ],
  }));
  const summary = summaryOf(runs, ["kill all", "slow disk"]);
  deepEqual(Object.values(summary).flat().map(Object.values), [
    ["kept", 4, "BROKEN"],
    ["whole", 0, "not shown"],
    ["kill all", 2, 4, 5_000, 1_600],
    ["slow disk", 0, 0, 0, 0],
    ["200", 10],
    ["gRPC Put: OK", 6],
  ]);
  equal(failureText(runs[0]), "");
  match(reportPage({ command: "", summary, runs }), /A rule was broken[^]*&lt;lost>/);
});

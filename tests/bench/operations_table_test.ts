import { equal, match } from "node:assert/strict";
import { operationsTable, recordRound } from "./operations_table.ts";
import { Samples } from "./samples.ts";

function rowOf(rates: Readonly<Record<string, readonly number[]>>, shedCount = 0): string {
  const samples = new Samples();
  for (const [system, rounds] of Object.entries(rates)) {
    for (const goodput of rounds) {
      const result = { goodput, goodCount: goodput, shedCount, failedCount: 0 };
      recordRound(samples, { ...result, name: "get", system, cpuSeconds: 1 });
    }
  }
  return operationsTable(samples, ["get"]).split("\n").at(-1) ?? "";
}

Deno.test("operationsTable() compares each round with the checkout that has the best median", () => {
  equal(
    rowOf({ ankylo: [100, 160, 300], erratic: [900, 100, 100], steady: [200, 200, 250] }),
    "| get | 160 | 0 | steady | 0 | 0.80x | 0.50x to 1.20x | 0.80x | SLOWER |",
  );
  match(rowOf({ ankylo: [90], earlier: [100] }), /\| ok \|$/);
});

Deno.test("operationsTable() passes no row with refusals or without responses", () => {
  match(rowOf({ ankylo: [200, 200], earlier: [100, 100] }, 3), /^\| get \| 200 \| 6 .* FAILED/);
  match(rowOf({ ankylo: [0], earlier: [0] }), /FAILED/);
  match(rowOf({ ankylo: [100], earlier: [0] }), /not compared/);
  match(rowOf({ ankylo: [100] }), /not compared/);
});

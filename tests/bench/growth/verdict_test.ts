import { deepEqual, equal, match } from "node:assert/strict";
import {
  type Cell,
  type Costs,
  costTable,
  medianCell,
  passes,
  ratioOf,
  ratioTable,
} from "./verdict.ts";

const place = { feature: "List (keys)", interface: "http", size: 1_000 } as const;
const small: Costs = { node: { cpuMs: 100, mebibytes: 40 }, client: { cpuMs: 0, mebibytes: 0 } };
const failed: Cell = { ...place, interface: "cli", error: "wrong result" };

function grown(side: keyof Costs, cost: Partial<Costs["node"]>): Cell {
  return { ...place, small, large: { ...small, [side]: { ...small[side], ...cost } } };
}

Deno.test("a growth cell fails above 15x in the CPU time or the memory of either side", () => {
  const limits = [
    ["node", "cpuMs", 1_500],
    ["node", "mebibytes", 600],
    ["client", "cpuMs", 750],
    ["client", "mebibytes", 480],
  ] as const;
  for (const [side, measure, limit] of limits) {
    const verdicts = [limit, limit + 1].map((value) => passes(grown(side, { [measure]: value })));
    deepEqual(verdicts, [true, false], `${side} ${measure}`);
  }
  equal(passes(failed), false);
});

Deno.test("repeated growth cells count with their median, and a failure is never outvoted", () => {
  const cells = [1_600, 900, 1_200].map((cpuMs) => grown("node", { cpuMs }));
  equal(ratioOf(medianCell(cells)), 12);
  equal(medianCell([...cells, failed]), failed);
});

Deno.test("the growth tables mark what fails, and list the worst first", () => {
  const cells = [grown("node", { cpuMs: 4_000, mebibytes: 80 }), failed];
  equal(ratioTable(cells).split("\n")[2], "| List (keys) | **40.0 / 2.0** | **failed** |");
  match(costTable(cells), /CLI.*\n.*HTTP \| 1,000 \| 100 → 4,000 \| 40 → 80 \|/);
});

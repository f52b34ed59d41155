import { deepEqual, equal, match } from "node:assert/strict";
import {
  type Cell,
  type Costs,
  costTable,
  lowestCell,
  passes,
  ratioOf,
  ratioTable,
  repeatInDoubt,
  verdictOf,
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

Deno.test("repeated growth cells count with the lowest cost at each size, unless one has failed", () => {
  const disturbedSmall: Cell = {
    ...grown("node", { cpuMs: 2_000 }),
    small: { ...small, node: { cpuMs: 400, mebibytes: 40 } },
  };
  const cells = [disturbedSmall, grown("node", { cpuMs: 3_000 })];
  deepEqual([ratioOf(disturbedSmall), ratioOf(lowestCell(cells))], [5, 20]);
  equal(lowestCell([...cells, failed]), failed);
});

Deno.test("one disturbed startup of the CLI does not raise the ratio of a repeated growth cell", () => {
  const cells = [400, 550].map((subtractedCpuMs): Cell => {
    const costsOf = (totalMs: number): Costs => ({
      ...small,
      client: { cpuMs: totalMs - subtractedCpuMs, mebibytes: 0, subtractedCpuMs },
    });
    return { ...place, small: costsOf(600), large: costsOf(2_400) };
  });
  deepEqual([ratioOf(cells[1]), ratioOf(lowestCell(cells))], [37, 10]);
});

Deno.test("a growth cell is repeated in pairs while its ratio is above 12x", async () => {
  const outcomeOf = async (...ratios: number[]) => {
    const [first, ...later] = ratios.map((ratio) => grown("node", { cpuMs: 100 * ratio }));
    const cells = await repeatInDoubt(first, 2, () => Promise.resolve(later.shift() ?? failed));
    return [cells.length, ratioOf(lowestCell(cells))];
  };
  deepEqual(await outcomeOf(12), [1, 12]);
  deepEqual(await outcomeOf(22, 11, 14), [3, 11]);
  deepEqual(await outcomeOf(90, 80, 85, 100, 95), [5, 80]);
  deepEqual(await outcomeOf(13, 9), [3, Infinity]);
});

Deno.test("the growth verdict follows all measurements of the repeated cells", () => {
  const cellsOf = (...costs: number[]) => costs.map((cpuMs) => grown("node", { cpuMs }));
  const passing = [cellsOf(500), cellsOf(2_200, 1_300, 1_100)];
  const passed = verdictOf(passing, 7);
  match(passed, /^- List \(keys\), HTTP: 11.0 \/ 1.0 .*22.0, 13.0, 11.0\)\n\n/);
  match(passed, /highest 11.0x.*\*\*Passed\*\* with seed 7: 0 of 2 [^\n]*$/s);
  match(verdictOf([...passing, cellsOf(1_600), [failed]], 7), /wrong result.*Failed.* 2 of 4/s);
});

Deno.test("the growth tables mark what fails, and list the worst first", () => {
  const cells = [grown("node", { cpuMs: 4_000, mebibytes: 80 }), failed];
  equal(ratioTable(cells).split("\n")[2], "| List (keys) | **40.0 / 2.0** | **failed** |");
  match(costTable(cells), /CLI.*\n.*HTTP \| 1,000 \| 100 → 4,000 \| 40 → 80 \|/);
});

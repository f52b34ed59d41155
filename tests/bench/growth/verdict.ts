/**
 * The ratios of the growth benchmark, and its tables.
 *
 * @module
 */
import { type Interface, interfaces } from "./interfaces.ts";

/** What a process has used beyond its startup. The memory is its peak. */
export interface Cost {
  readonly cpuMs: number;
  readonly mebibytes: number;
}

export interface Costs {
  readonly node: Cost;
  readonly client: Cost;
}

/** One feature through one interface. */
export type Cell =
  & { readonly feature: string; readonly interface: Interface; readonly size: number }
  & ({ readonly small: Costs; readonly large: Costs } | { readonly error: string });

/** Ten times the work may cost this much. */
export const ratioMax = 15;

/** A smaller cost counts as this, because clock ticks and garbage collection would decide its ratio. */
export const costMin: Cost = { cpuMs: 50, mebibytes: 32 };

const sides = ["node", "client"] as const;
const measures = ["cpuMs", "mebibytes"] as const;

/** Returns the higher ratio of the node and the client, which is infinite for a failed run. */
export function ratioOf(cell: Cell, chosen: readonly (keyof Cost)[] = measures): number {
  if ("error" in cell) return Infinity;
  return Math.max(
    ...sides.flatMap((side) =>
      chosen.map((measure) =>
        Math.max(cell.large[side][measure], costMin[measure]) /
        Math.max(cell.small[side][measure], costMin[measure])
      )
    ),
  );
}

export function passes(cell: Cell): boolean {
  return ratioOf(cell) <= ratioMax;
}

/** Returns the measurement with the median ratio, or a failed one. */
export function medianCell(cells: readonly Cell[]): Cell {
  return cells.find((cell) => "error" in cell) ??
    cells.toSorted((a, b) => ratioOf(a) - ratioOf(b))[cells.length >> 1];
}

/** Returns a row for each feature, with the ratios of CPU time and memory for each interface. */
export function ratioTable(cells: readonly Cell[]): string {
  const columns = (Object.keys(interfaces) as Interface[])
    .filter((name) => cells.some((cell) => cell.interface === name));
  const rows = [...Map.groupBy(cells, ({ feature }) => feature)].map(([feature, row]) => [
    feature,
    ...columns.map((name) => row.filter((cell) => cell.interface === name).map(ratiosOf).join()),
  ]);
  return table(["Feature", ...columns.map((name) => interfaces[name])], rows);
}

/** Returns a row for each cell, the worst first, with the costs at both sizes. */
export function costTable(cells: readonly Cell[]): string {
  return table(
    ["Feature", "Interface", "Size", "Node ms", "Node MiB", "Client ms", "Client MiB", "Ratios"],
    cells.toSorted((a, b) => ratioOf(b) - ratioOf(a)).map(costRow),
  );
}

export function costRow(cell: Cell): string[] {
  const costs = sides.flatMap((side) =>
    measures.map((measure) =>
      "error" in cell
        ? ""
        : [cell.small, cell.large].map((costs) => whole(costs[side][measure])).join(" → ")
    )
  );
  return [cell.feature, interfaces[cell.interface], whole(cell.size), ...costs, ratiosOf(cell)];
}

function ratiosOf(cell: Cell): string {
  if ("error" in cell) return "**failed**";
  const text = measures.map((measure) => ratioOf(cell, [measure]).toFixed(1)).join(" / ");
  return passes(cell) ? text : `**${text}**`;
}

function whole(value: number): string {
  return Math.round(value).toLocaleString("en-US");
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return [head, head.map((_, at) => at === 0 ? "---" : "--:"), ...rows]
    .map((row) => `| ${row.join(" | ")} |`).join("\n");
}

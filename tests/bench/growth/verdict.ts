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
  /** The estimate of its startup, if that was measured in another process. `cpuMs` may then be negative. */
  readonly subtractedCpuMs?: number;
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

/** Above this, the noise of a single measurement could decide the verdict. */
export const certainRatioMax = 12;

/** A smaller cost counts as this, because clock ticks and garbage collection would decide its ratio. */
export const costMin: Cost = { cpuMs: 50, mebibytes: 32 };

const sides = ["node", "client"] as const;
const measures = ["cpuMs", "mebibytes"] as const;

/** Returns the higher ratio of the node and the client, which is infinite for a failed run. */
export function ratioOf(
  cell: Cell,
  chosen: readonly (typeof measures[number])[] = measures,
): number {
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

/**
 * Returns the lowest of each cost at each size, or a failed measurement. Other processes can only add
 * to a cost, and a cost that really grows is in every measurement.
 */
export function lowestCell(cells: readonly Cell[]): Cell {
  const measured = cells.filter((cell) => "small" in cell);
  const lowest = (size: "small" | "large", side: keyof Costs): Cost => {
    const minOf = (figureOf: (cost: Cost) => number) =>
      Math.min(...measured.map((cell) => figureOf(cell[size][side])));
    // What is added to a subtracted startup lowers the difference, so each term has its own minimum.
    return {
      cpuMs: minOf(({ cpuMs, subtractedCpuMs = 0 }) => cpuMs + subtractedCpuMs) -
        minOf(({ subtractedCpuMs = 0 }) => subtractedCpuMs),
      mebibytes: minOf(({ mebibytes }) => mebibytes),
    };
  };
  return cells.find((cell) => "error" in cell) ?? {
    ...measured[0],
    small: { node: lowest("small", "node"), client: lowest("small", "client") },
    large: { node: lowest("large", "node"), client: lowest("large", "client") },
  };
}

/**
 * Measures a program twice more while its ratio is near the limit or above it, up to `pairCountMax`
 * times. Returns all measurements.
 */
export async function repeatInDoubt(
  first: Cell,
  pairCountMax: number,
  measureAgain: () => Promise<Cell>,
): Promise<Cell[]> {
  const cells = [first];
  for (let pairCount = 0; pairCount < pairCountMax; pairCount++) {
    const lowest = lowestCell(cells);
    if ("error" in lowest || ratioOf(lowest) <= certainRatioMax) break;
    cells.push(await measureAgain(), await measureAgain());
  }
  return cells;
}

/** Lists the programs that were repeated or do not pass, and ends with the verdict. Takes the measurements of each. */
export function verdictOf(programs: readonly (readonly Cell[])[], seed: number): string {
  const cells = programs.map(lowestCell);
  const listed = cells.flatMap((cell, at) => {
    if ("error" in cell) return `- ${nameOf(cell)}: **failed** ${cell.error}`;
    if (programs[at].length === 1 && passes(cell)) return [];
    const all = programs[at].map((one) => ratioOf(one).toFixed(1)).join(", ");
    return `- ${nameOf(cell)}: ${ratiosOf(cell)} (single measurements: ${all})`;
  });
  const measured = cells.filter((cell) => !("error" in cell));
  const summaries = measures.flatMap((measure) => {
    const sorted = measured.toSorted((a, b) => ratioOf(b, [measure]) - ratioOf(a, [measure]));
    if (sorted.length === 0) return [];
    const [highest, median] = [sorted[0], sorted[sorted.length >> 1]]
      .map((cell) => ratioOf(cell, [measure]).toFixed(1));
    const title = measure === "cpuMs" ? "CPU time" : "Memory";
    return `${title}: median ${median}x, highest ${highest}x in ${nameOf(sorted[0])}.`;
  });
  const failedCount = cells.filter((cell) => !passes(cell)).length;
  const verdict = `**${failedCount === 0 ? "Passed" : "Failed"}** with seed ${seed}: ` +
    `${failedCount} of ${cells.length} programs failed or exceeded ${ratioMax}x.`;
  return [listed.join("\n"), ...summaries, verdict].filter((part) => part !== "").join("\n\n");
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
        : [cell.small, cell.large].map((costs) => whole(Math.max(0, costs[side][measure]))).join(
          " → ",
        )
    )
  );
  return [cell.feature, interfaces[cell.interface], whole(cell.size), ...costs, ratiosOf(cell)];
}

function nameOf(cell: Cell): string {
  return `${cell.feature}, ${interfaces[cell.interface]}`;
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

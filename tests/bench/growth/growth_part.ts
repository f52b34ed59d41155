/**
 * The part `growth`: ten times the work must cost about ten times as much.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { resolve } from "node:path";
import { root } from "../../client/python_environment.ts";
import { inPieces } from "../../datasets/api.ts";
import type { RunSettings, Samples } from "../samples.ts";
import { type Feature, interfacesOf } from "./feature.ts";
import { type Interface, interfaces } from "./interfaces.ts";
import { features } from "./features.ts";
import { measure } from "./measure.ts";
import {
  type Cell,
  costRow,
  costTable,
  lowestCell,
  passes,
  ratioTable,
  repeatInDoubt,
  verdictOf,
} from "./verdict.ts";

/** Sets the exit code to 1 if a program fails or grows too much. */
export async function runGrowthPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { seed, casePattern, directory, interfaceNames = Object.keys(interfaces) } = settings;
  ok(
    interfaceNames.every((name) => name in interfaces),
    `The interfaces are ${Object.keys(interfaces).join(", ")}`,
  );
  const options = { seed, directory, checkout: resolve(settings.sourceDirectory ?? root) };
  const selected = features.filter(({ name }) => casePattern?.test(name) ?? true);
  const rows = new Map<Feature, Cell[][]>(selected.map((feature) => [feature, []]));
  const measureRow = async (feature: Feature, chosen: readonly Interface[]) => {
    const cells = await measure(feature, chosen, options);
    for (const cell of cells) {
      settings.onStep(costRow(cell).join(" | ") + ("error" in cell ? ` ${cell.error}` : ""));
    }
    return cells;
  };
  settings.onStep(`Seed ${seed}`);
  await inPieces(selected, {
    sizeOfPiece: 1,
    workerCount: 2,
    async work([feature]) {
      const chosen = interfacesOf(feature).filter((name) => interfaceNames.includes(name));
      for (const cell of await measureRow(feature, chosen)) {
        const measureAgain = async () => (await measureRow(feature, [cell.interface]))[0];
        rows.get(feature)?.push(await repeatInDoubt(cell, settings.repetitionCount, measureAgain));
      }
    },
  });
  const programs = [...rows.values()].flat();
  const cells = programs.map(lowestCell);
  ok(
    cells.length > 0,
    `No row matches. The rows are:\n${features.map(({ name }) => name).join("\n")}`,
  );
  if (!cells.every(passes)) Deno.exitCode = 1;
  samples.sections.push(
    "## Growth",
    "Costs at the given size and at ten times that size, the highest ratio first.",
    costTable(cells),
    "Ratios of CPU time / memory.",
    ratioTable(cells),
    "### Verdict",
    verdictOf(programs, seed),
  );
}

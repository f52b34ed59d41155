/**
 * `deno task coverage [TEXT...]`: prints the branch coverage of the source by folder, and writes `coverage/lcov.info`.
 *
 * It runs the default suite, and the files of the long suite whose paths contain one of the texts.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { readRunSettings } from "../support/run_settings.ts";
import { coverageTable } from "./coverage_table.ts";
import { runLongTests } from "./long.ts";
import { print, runProcess, stopChildrenOnSignal } from "./processes.ts";
import { suiteFiles } from "./suites.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

async function main(): Promise<boolean> {
  const { long } = suiteFiles();
  const paths = Deno.args.flatMap((text) => {
    const matching = long.filter((path) => path.includes(text));
    if (matching.length === 0) throw new Error(`No file of the long suite matches ${text}`);
    return matching;
  });
  using cleanup = new DisposableStack();
  Deno.mkdirSync(`${root}coverage`, { recursive: true });
  const profiles = Deno.makeTempDirSync({ dir: `${root}coverage` });
  cleanup.defer(() => Deno.removeSync(profiles, { recursive: true }));
  const flags = [`--coverage=${profiles}`, "--coverage-raw-data-only"];
  const settings = readRunSettings(new Map([["ANKYLO_TEST_TIER", "long"]]));
  const runs = [
    await runProcess(["deno", "task", "test", ...flags], { onLine: print }),
    ...await runLongTests([...new Set(paths)], { settings, flags }),
  ];
  // Tests that run the client under another configuration replace its transpiled code, which the report needs.
  await runProcess([
    "sh",
    "-c",
    "deno cache -q --lock=deno.lock --frozen client/*.ts client/*/*.ts",
  ]);
  const report = `${root}coverage/lcov.info`;
  const merged = await runProcess(["deno", "coverage", "--lcov", `--output=${report}`, profiles]);
  if (!merged.succeeded) throw new Error(`Cannot merge the profiles: ${merged.output}`);
  for (const line of merged.output.split("\n")) {
    if (line.includes("Missing transpiled") && !line.includes("/tests/")) print(line);
  }
  print(coverageTable(Deno.readTextFileSync(report), root));
  const succeeded = runs.every((run) => run.succeeded);
  if (!succeeded) print("error: Some tests failed, so the figures may be too low");
  return succeeded;
}

stopChildrenOnSignal();
Deno.exit(await main() ? 0 : 1);

/**
 * `deno task amplification [PATTERN] [--workers N] [--source]`: runs the cases whose names match against a node with a memory limit.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { print } from "../gate/processes.ts";
import { runLimited, workerCounts } from "./limited_run.ts";

const { values, positionals: [pattern = ""] } = parseArgs({
  args: Deno.args,
  allowPositionals: true,
  options: { workers: { type: "string", multiple: true }, source: { type: "boolean" } },
});
const failed: string[] = [];
for (const workerCount of values.workers?.map(Number) ?? workerCounts) {
  print(`With ${workerCount} HTTP workers:`);
  const lines = await runLimited(new RegExp(pattern), { workerCount, isFromSource: values.source });
  failed.push(...lines.map((line) => `${workerCount} workers, ${line}`));
}
print([`${failed.length} cases failed`, ...failed].join("\n"));
Deno.exit(failed.length === 0 ? 0 : 1);

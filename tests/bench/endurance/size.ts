/**
 * `deno task size [--sizes 2GB,20GB] [--seconds 600] [--resume FOLDER]`: measures the installed package with each size
 * of data, and fails if an operation scales worse than its bound. It needs `fio` and root on Linux, and works below
 * `TMPDIR`. `--resume` installs this checkout again, and continues an earlier run with its first unfinished step.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename } from "node:path";
import { parseArgs } from "node:util";
import { parseSize } from "../../../server/config/values.ts";
import { print } from "../../gate/processes.ts";
import { figure } from "../statistics.ts";
import { diskReadRate } from "./disk_rate.ts";
import { install } from "./installation.ts";
import { SizeRun } from "./size_run.ts";
import { boundOf, type Measurement } from "./size_verdict.ts";

/** The peak is at the split: the node with its index and history, twice that in free space, and the archived log. */
const diskBytesPerByte = 4;
const folderPrefix = "ankylo_size_";

const { values } = parseArgs({
  options: {
    sizes: { type: "string", default: "2GB,20GB" },
    seconds: { type: "string", default: "600" },
    resume: { type: "string" },
  },
});
const labels = values.sizes.split(",");
const sizes = labels.map((label) => parseSize(label) ?? 0);
const overwriteSeconds = Number(values.seconds);
ok(sizes.every((size) => size >= 1e6), "--sizes must be a list such as 2GB,20GB, from 1MB on");
ok(overwriteSeconds > 0, "--seconds must be a positive number");
const { bavail, bsize } = statfsSync(tmpdir());
const fittingBytes = bavail * bsize / diskBytesPerByte;
ok(
  values.resume !== undefined || Math.max(...sizes) <= fittingBytes,
  `The largest size that fits into ${tmpdir()} is ${figure(fittingBytes / 1e9)} GB`,
);

const home = values.resume
  ? Deno.realPathSync(values.resume)
  : Deno.makeTempDirSync({ prefix: folderPrefix });
ok(basename(home).startsWith(folderPrefix), `${home} is not the folder of an earlier run`);
print(`After a failure, the data and logs stay for --resume ${home}`);
for (const depth of [1, 64]) {
  print(`Random reads of the disk, ${depth} at a time: ${figure(diskReadRate(home, depth))}/s`);
}
const command = await install(Deno.makeTempDirSync({ dir: home, prefix: "package_" }));
const runs: Measurement[][] = [];
for (const [at, sizeBytes] of sizes.entries()) {
  print(`# ${labels[at]}`);
  const folder = `${home}/${labels[at]}`;
  runs.push(await new SizeRun({ command, folder, sizeBytes, overwriteSeconds }).run());
}

print(`| Operation | ${labels.join(" | ")} |\n| - |${" -: |".repeat(labels.length)}`);
const smallest = sizes.indexOf(Math.min(...sizes));
for (const [row, baseline] of runs[smallest].entries()) {
  const cells = runs.map((run, at) => {
    const bound = boundOf(baseline, sizes[at] / sizes[smallest]);
    const text = `${figure(run[row].value)}${baseline.kind === "rate" ? "/s" : " s"}`;
    if (run[row].value <= bound) return text;
    Deno.exitCode = 1;
    return `${text} (FAILED: above ${figure(bound)} s)`;
  });
  print(`| ${baseline.name} | ${cells.join(" | ")} |`);
}
if (Deno.exitCode === 0) Deno.removeSync(home, { recursive: true });

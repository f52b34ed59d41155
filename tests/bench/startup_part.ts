/**
 * Measures how long commands take to start: from the npm package, from source with the flags of the installed
 * command, and with a plain `deno run`.
 *
 * Runs alternate with those of the checkout in `--before`. If that checkout has a built package in `lib/`, it is used.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { cpSync, existsSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { RunningProcess } from "../support/running_process.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { figure, median, medianRatio } from "./statistics.ts";

/** A program and its arguments. */
type Words = readonly string[];

interface Figures {
  readonly time: number;
  readonly CPU: number;
  readonly memory?: number;
}

const root = fileURLToPath(new URL("../../", import.meta.url));
const units = [["time", "ms"], ["CPU", "ms"], ["memory", "MiB"]] as const;
const cases = [
  "get, npm",
  "get, source",
  "get, deno run",
  "status, npm",
  "--help, npm",
  "serve, npm",
  "serve, source",
];

export async function runStartupPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, sourceDirectory } = settings;
  const chosen = chosenCases(settings, cases);
  const systems = new Map([["ankylo", await launchersOf(root, `${directory}/new`)]]);
  if (sourceDirectory !== undefined) {
    systems.set("before", await launchersOf(resolve(sourceDirectory), `${directory}/old`));
  }
  const node = await AnkyloNode.start(`${directory}/startup`, []);
  try {
    await node.api.batch([{ op: "set", key: "a", value: 1 }]);
    const url = `http://127.0.0.1:${node.peer.port}`;
    for (const name of chosen) {
      const [command, launcher] = name.split(", ");
      settings.onStep(name);
      // Round 0 fills Deno's caches.
      for (let round = 0; round <= settings.repetitionCount; round++) {
        for (const [system, launchers] of systems) {
          const words = [...launchers[launcher], command, ...command === "get" ? ["a"] : []];
          const figures =
            await (command === "serve" ? untilReady(words, directory) : untilExit(words, url));
          for (const [kind, unit] of round === 0 ? [] : units) {
            const value = figures[kind];
            if (value !== undefined) {
              samples.add({ metric: `${name}: ${kind}`, system, value, unit });
            }
          }
        }
      }
    }
  } finally {
    await node.remove();
  }
  if (systems.has("before")) samples.sections.push(comparison(samples, chosen));
}

/** Installs a checkout's package in a project, with this Deno. Returns the ways to start its command. */
async function launchersOf(checkout: string, project: string): Promise<Record<string, Words>> {
  const [deno, installed] = [Deno.execPath(), `${project}/node_modules/ankylo`];
  const copy = (name: string) =>
    cpSync(`${checkout}/${name}`, `${installed}/${name}`, { recursive: true });
  copy("package.json");
  if (checkout !== root && existsSync(`${checkout}/lib/main.mjs`)) ["bin", "lib"].forEach(copy);
  else {
    const { buildPackage } = await import(pathToFileURL(`${checkout}/deploy/npm/build.ts`).href);
    await buildPackage(installed);
  }
  Deno.mkdirSync(`${project}/node_modules/deno`);
  Deno.symlinkSync(deno, `${project}/node_modules/deno/deno`);
  const task: string = JSON.parse(Deno.readTextFileSync(`${checkout}/deno.json`)).tasks.ankylo;
  const flags = task.split(" ").filter((word) => word.startsWith("--"));
  const main = resolve(checkout, "server/main.ts");
  return {
    "npm": [`${installed}/bin/ankylo`],
    "source": [deno, "run", ...flags, main],
    // V8 rejects cached code that was compiled with other flags.
    "deno run": [deno, "run", "-A", ...flags.filter((flag) => flag.startsWith("--v8")), main],
  };
}

async function untilExit([program, ...args]: Words, url: string): Promise<Figures> {
  const [startSeconds, startMs] = [cpuSeconds(Deno.pid), performance.now()];
  const child = new RunningProcess(args, { program, environment: { ANKYLO_URL: url } });
  equal(await child.ended, 0, child.lines.join("\n"));
  return { time: performance.now() - startMs, CPU: 1_000 * (cpuSeconds(Deno.pid) - startSeconds) };
}

async function untilReady([program, ...args]: Words, directory: string): Promise<Figures> {
  const flags = ["--data-dir", Deno.makeTempDirSync({ dir: directory }), "--listen", "127.0.0.1:0"];
  const startMs = performance.now();
  await using child = new RunningProcess([...args, ...flags], { program });
  ok(await child.ready, child.lines.join("\n"));
  const time = performance.now() - startMs;
  return { time, CPU: 1_000 * cpuSeconds(child.pid), memory: residentMebibytes(child.pid) };
}

function comparison(samples: Samples, names: readonly string[]): string {
  const rows = names.map((name) => {
    const cells = units.map(([kind, unit]) => {
      const [now, before] = ["ankylo", "before"].map((system) =>
        samples.values(`${name}: ${kind}`, system)
      );
      if (now.length === 0) return "";
      return `${figure(median(now))} / ${figure(median(before))} ${unit}: ${
        medianRatio(now, before).toFixed(2)
      }x`;
    });
    return `| ${name} | ${cells.join(" | ")} |`;
  });
  const head = ["| command | time | CPU | memory |", "| --- | --- | --- | --- |"];
  return ["## Startup, now / before", "", ...head, ...rows].join("\n");
}

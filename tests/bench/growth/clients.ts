/**
 * Runs the program of a feature through one interface, and measures the client beyond its startup.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { python } from "../../client/python_environment.ts";
import { commandFlags } from "../../support/command_process.ts";
import { locked } from "../../support/lockfile.ts";
import { resetPeakMemory, residentMebibytes } from "../process_meter.ts";
import type { Feature, Job } from "./feature.ts";
import type { Interface } from "./interfaces.ts";
import type { Scene } from "./scene.ts";
import type { Cost } from "./verdict.ts";

export interface MeteredClient extends AsyncDisposable {
  run(scene: Scene, job: Job): Promise<{ result: unknown; cost: Cost }>;
}

/** The code that is measured, and the node that it talks to. */
export interface Target {
  readonly checkout: string;
  readonly url: string;
  readonly etcdPort: number;
  readonly folder: string;
}

/** Ends a client process that hangs. */
const lifetimeMsMax = 600_000;
/** The checkouts whose CLI is in the code cache. */
const cachedCheckouts = new Set<string>();

export async function startClient(
  feature: Feature,
  chosen: Interface,
  target: Target,
): Promise<MeteredClient> {
  if (chosen === "cli") return await commandClient(feature, target);
  if (chosen === "node") {
    const cost = { cpuMs: 0, mebibytes: 0 };
    return {
      run: async (scene, job) => ({ result: await feature.node?.(scene, job), cost }),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }
  const { checkout, url, etcdPort } = target;
  const command = chosen === "python"
    ? [python, "-B", pathOf("driver.py"), feature.python ?? "", url]
    : [
      ...[Deno.execPath(), "run", "-A", "--no-check", ...locked, pathOf("driver.ts")],
      ...[feature.name, chosen, checkout, url, `${etcdPort}`],
    ];
  return await driverClient(command, checkout);
}

async function driverClient(
  [program, ...args]: string[],
  checkout: string,
): Promise<MeteredClient> {
  const env = { PYTHONPATH: `${checkout}/client/python`, DENO_KV_ACCESS_TOKEN: "unused" };
  const child = spawn(program, args, {
    env: { ...Deno.env.toObject(), ...env, NO_COLOR: "1" },
    timeout: lifetimeMsMax,
  });
  await once(child, "spawn");
  const [pid, closed, errors] = [child.pid ?? 0, once(child, "close"), text(child.stderr)];
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const receive = async (): Promise<{ cpuMs: number; result: unknown }> => {
    const { done, value } = await lines.next();
    if (done) throw new Error(`The client has ended: ${await errors}`);
    return JSON.parse(value);
  };
  await receive();
  const idleMebibytes = residentMebibytes(pid);
  return {
    async run({ posts }, job) {
      resetPeakMemory(pid);
      child.stdin.write(`${JSON.stringify({ ...job, posts })}\n`);
      const { cpuMs, result } = await receive();
      const mebibytes = Math.max(0, residentMebibytes(pid, "VmHWM") - idleMebibytes);
      return { result, cost: { cpuMs, mebibytes } };
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await closed;
    },
  };
}

async function commandClient(feature: Feature, target: Target): Promise<MeteredClient> {
  if (!cachedCheckouts.has(target.checkout)) await runTimed("list none/", "", target);
  cachedCheckouts.add(target.checkout);
  // Measured for each client, because the error of a shared figure would bias every repetition.
  const { cost: startup } = await runTimed("list none/", "", target);
  return {
    async run(_scene, job) {
      const total = { cpuMs: 0, mebibytes: 0, subtractedCpuMs: 0 };
      const result = await feature.cli?.(async (line, stdin = "") => {
        const { output, cost } = await runTimed(line, stdin, target);
        total.cpuMs += cost.cpuMs - startup.cpuMs;
        total.subtractedCpuMs += startup.cpuMs;
        total.mebibytes = Math.max(total.mebibytes, cost.mebibytes - startup.mebibytes);
        return output;
      }, job);
      return { result, cost: total };
    },
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

/** Runs a command under GNU `time`. In the line, `FOLDER` stands for a path that may have spaces. */
async function runTimed(
  line: string,
  stdin: string,
  { checkout, url, folder }: Target,
): Promise<{ output: string; cost: Cost }> {
  const usagePath = `${folder}/usage`;
  const child = spawn("time", [
    ...["--format", "%U %S %M", "--output", usagePath, "timeout", `${lifetimeMsMax / 1_000}`],
    ...[Deno.execPath(), "run", ...commandFlags, "-A", "--no-check", `${checkout}/server/main.ts`],
    ...line.split(" ").map((word) => word.replace("FOLDER", folder)),
  ], { env: { ...Deno.env.toObject(), ANKYLO_URL: url, NO_COLOR: "1" } });
  child.stdin.end(stdin);
  const [[code], output, errors] = await Promise.all([
    once(child, "close"),
    text(child.stdout),
    text(child.stderr),
  ]);
  ok(code === 0, `ankylo ${line}: ${errors.slice(-500) || output.slice(-500)}`);
  const [user, system, kibibytes] = Deno.readTextFileSync(usagePath).split(" ").map(Number);
  return { output, cost: { cpuMs: (user + system) * 1_000, mebibytes: kibibytes / 1_024 } };
}

function pathOf(file: string): string {
  return fileURLToPath(new URL(file, import.meta.url));
}

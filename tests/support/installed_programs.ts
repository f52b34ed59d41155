/**
 * Third-party clients and servers that long tests run.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { findProgram } from "./programs.ts";
import { RunningProcess } from "./running_process.ts";

/** `.ci/run` installs the programs and sets this, so that a missing one fails its tests. */
export const areProgramsRequired = Deno.env.get("ANKYLO_TEST_PROGRAMS") === "required";

/** Returns whether to run a test that needs these programs. */
export function canUse(...names: readonly string[]): boolean {
  return areProgramsRequired || names.every((name) => existsSync(pathOf(name)));
}

/** Starts a server, and waits until it accepts connections on a loopback port. */
export async function startListening(
  [name, ...args]: readonly string[],
  port: number,
): Promise<RunningProcess> {
  const process = new RunningProcess(args, { program: pathOf(name) });
  try {
    await untilPasses(async () => (await Deno.connect({ hostname: "127.0.0.1", port })).close());
  } catch {
    await process[Symbol.asyncDispose]();
    ok(false, `${name} did not start:\n${process.lines.join("\n")}`);
  }
  return process;
}

/** Repeats a check until it stops throwing, for up to a minute. */
export async function untilPasses(check: () => unknown): Promise<void> {
  for (const endMs = performance.now() + 60_000;; await delay(50)) {
    try {
      return void await check();
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

/** Debian installs servers outside the `PATH` of ordinary users. */
function pathOf(name: string): string {
  return findProgram(name) ?? `/usr/sbin/${name}`;
}

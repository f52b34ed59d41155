/**
 * Short forms of the commands that the tests of `ankylo undo` run.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { runCli } from "../../../../server/cli/run.ts";
import { type CliOutcome, fakeIo, type RunVerb } from "../harness.ts";

/** Runs command lines, which are split at spaces. */
export class Commands {
  constructor(readonly run: RunVerb, readonly flags: readonly string[] = []) {}

  /** Runs a command, checks its exit code, and returns all that it printed. */
  async text(line: string, exitCode = 0): Promise<string> {
    const { stdout, stderr, exitCode: actual } = await this.run([
      ...line.split(" "),
      ...this.flags,
    ]);
    equal(actual, exitCode, `${line}\n${stdout}${stderr}`);
    return stdout + stderr;
  }

  async json(line: string, exitCode = 0): Promise<Record<string, string>[]> {
    const text = await this.text(`${line} --output json`, exitCode);
    return text.split("\n").filter((one) => one.startsWith("{")).map((one) => JSON.parse(one));
  }

  /** Writes keys in one transaction, and deletes those with null. Returns the versionstamp. */
  async write(values: Readonly<Record<string, unknown>>): Promise<string> {
    const mutations = Object.entries(values)
      .map(([key, value]) => value === null ? { op: "delete", key } : { op: "set", key, value });
    const stdin = JSON.stringify({ mutations });
    const done = await this.run(["txn", "-", "-o", "json", ...this.flags], { stdin });
    equal(done.exitCode, 0, done.stderr);
    return JSON.parse(done.stdout).versionstamp;
  }

  /** Returns a versionstamp between the writes so far and the next one. */
  mark(): Promise<string> {
    return this.write({ mark: 1 });
  }

  async values(prefix = "u/"): Promise<Record<string, unknown>> {
    const entries = await this.json(`export ${prefix}`);
    return Object.fromEntries(entries.map(({ key, value }) => [key, value]));
  }
}

/** Returns the keys `u/0` and so on. */
export function users(count: number, valueOf: (at: number) => unknown): Record<string, unknown> {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`u/${at}`, valueOf(at)]));
}

/** Runs an undo, and some other work between its preview and its first write. */
export async function undoAround(line: string, work: () => Promise<unknown>): Promise<CliOutcome> {
  const { io, outcome } = fakeIo();
  let working: Promise<unknown> | undefined;
  const write = async (chunk: string | Uint8Array): Promise<void> => {
    await (working ??= work());
    await io.write(chunk);
  };
  return outcome(await runCli(line.split(" "), { ...io, write }));
}

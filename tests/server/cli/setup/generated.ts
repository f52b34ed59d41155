/**
 * Runs `ankylo gen cluster`, and inspects what it writes and prints.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readdirSync } from "node:fs";
import { cli, type CliOutcome } from "../harness.ts";

/** Runs the command, which must succeed. */
export async function generate(
  directory: string,
  args: readonly string[],
  environment: Record<string, string> = {},
): Promise<CliOutcome> {
  const outcome = await cli(["gen", "cluster", "--dir", directory, ...args], { environment });
  equal(outcome.exitCode, 0, outcome.stderr);
  return outcome;
}

/** Returns the text of all files below a directory, by relative path. */
export function filesIn(directory: string): Record<string, string> {
  return Object.fromEntries(
    readdirSync(directory, { recursive: true, encoding: "utf8" }).sort()
      .filter((path) => Deno.statSync(`${directory}/${path}`).isFile)
      .map((path) => [path, Deno.readTextFileSync(`${directory}/${path}`)]),
  );
}

/** Returns the settings in a node's directory. */
export function settingsIn(directory: string): Record<string, unknown> {
  return JSON.parse(Deno.readTextFileSync(`${directory}/ankylo.json`));
}

/** Changes the settings in a node's directory. */
export function editSettings(directory: string, changes: Record<string, unknown>): void {
  const text = JSON.stringify({ ...settingsIn(directory), ...changes });
  Deno.writeTextFileSync(`${directory}/ankylo.json`, text);
}

/** Returns the certificate in a node's directory. */
export function certificateIn(directory: string): X509Certificate {
  return new X509Certificate(Deno.readTextFileSync(`${directory}/node.pem`));
}

/** Returns the commands below the first printed title that contains a text. */
export function commandsBelow({ stdout }: CliOutcome, title: string): string {
  const commands = new RegExp(`${title}.*:\n\n((?: {4}.*\n)+)`).exec(stdout)?.[1];
  ok(commands !== undefined, `${title} in ${stdout}`);
  return commands;
}

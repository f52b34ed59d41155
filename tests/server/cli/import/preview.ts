/**
 * Previews the import of a text, without a cluster.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { runCli } from "../../../../server/cli/run.ts";
import { type CliOutcome, fakeIo } from "../harness.ts";

export type Input = string | Uint8Array;

export interface Preview extends CliOutcome {
  readonly first: readonly Record<string, string>[];
  /** Each key with its value. */
  readonly entries: readonly string[];
}

/** @param flags Separated by spaces, and optionally in single quotes, as messages print them. */
export async function preview(
  chunks: Iterable<Uint8Array>,
  flags: string,
  source = "-",
): Promise<Preview> {
  const { io, outcome } = fakeIo();
  const words = [...flags.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
  const args = ["import", source, "--dry-run", "-o", "json", ...words];
  const result = outcome(await runCli(args, { ...io, stdin: ReadableStream.from(chunks) }));
  const first: Record<string, string>[] = JSON.parse(result.stdout || "{}").first ?? [];
  return { ...result, first, entries: first.map(({ key, preview }) => `${key} ${preview}`) };
}

/** Tiny chunks put boundaries inside characters, escapes and line endings. */
export function* pieces(input: Input): Generator<Uint8Array> {
  const bytes = Buffer.from(input);
  for (let at = 0; at < bytes.length; at += 3) yield bytes.subarray(at, at + 3);
}

/**
 * Fixtures for importing from real servers.
 *
 * @module
 */
import { equal, match, ok } from "node:assert/strict";
import type { SourceContext } from "../../../../server/cli/import/source.ts";
import { certificates } from "../../../support/certificates.ts";
import type { CliOutcome } from "../harness.ts";

/** Every password in these tests contains `s3cret`. */
export const password = "s3cret@:/#?%ü";

export function sourceContext(overrides: Partial<SourceContext> = {}): SourceContext {
  return {
    follow: false,
    signal: new AbortController().signal,
    recordSizeBytesMax: 2 ** 26,
    note() {},
    omit() {},
    explain() {},
    log() {},
    environment: () => undefined,
    ...overrides,
  };
}

/** Checks a command's exit code and output, which must never contain a password. */
export async function expectOutcome(
  running: Promise<CliOutcome>,
  code: number,
  ...patterns: RegExp[]
): Promise<void> {
  const { exitCode, stdout, stderr } = await running;
  const output = stdout + stderr;
  equal(exitCode, code, output);
  for (const pattern of patterns) match(output, pattern);
  ok(!output.includes("s3cret"), output);
  // Only the server's warnings have a code.
  ok(!/^warning: \w+_\w+: /m.test(output), output);
}

/** Reads a percent-encoded key from the node. */
export async function stored(url: string, key: string): Promise<
  { bytes: number[]; text: string; type?: string; expiresAtMs: number } | undefined
> {
  const response = await fetch(`${url}/v1/kv/${key}`);
  const bytes = await response.bytes();
  if (response.status === 404) return undefined;
  equal(response.status, 200);
  return {
    bytes: [...bytes],
    text: new TextDecoder().decode(bytes),
    type: response.headers.get("content-type")?.split(";")[0],
    expiresAtMs: Date.parse(response.headers.get("ankylo-expires-at") ?? ""),
  };
}

/** Writes the files `ca`, `cert` and `key`, and returns the URL parameters that name them. */
export async function writeTlsFiles(folder: string): Promise<string> {
  for (const [name, text] of Object.entries(await certificates("source", "IP:127.0.0.1"))) {
    Deno.writeTextFileSync(`${folder}/${name}`, text);
    Deno.writeTextFileSync(`${folder}/windows+${name}`, `\ufeff${text.replaceAll("\n", "\r\n")}`);
  }
  return `cacert=${folder}/windows+ca&cert=${folder}/windows+cert&key=${folder}/windows+key`;
}

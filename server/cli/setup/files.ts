/**
 * File access of `ankylo gen cluster`. Writes are atomic, so an interrupted run can be repeated.
 *
 * @module
 */
import { closeSync, existsSync, fsyncSync, openSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { readTextFile, trimmedLines } from "../../config/text_file.ts";
import { CliError } from "../support/cli_error.ts";

/** The contents of a directory, by file name. */
export type Files = Readonly<Record<string, string | Uint8Array>>;

/** Creates or replaces a file that only its owner can read. */
export function writeFile(path: string, content: string | Uint8Array): void {
  writeAtomically(path, (temporary) => writeSynced(temporary, content));
}

/** Creates a directory that only its owner can read. @throws if it exists and has files. */
export function writeDirectory(path: string, files: Files): void {
  writeAtomically(path, (temporary) => {
    Deno.mkdirSync(temporary, { mode: 0o700 });
    for (const [name, content] of Object.entries(files)) {
      writeSynced(join(temporary, name), content);
    }
  });
}

/** Reads a key or certificates, if the file exists. It accepts the same forms as a node. */
export function readPem(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  return `${trimmedLines(readTextFile(path)).filter((line) => line !== "").join("\n")}\n`;
}

/** Returns the error for a file that is missing, or does not fit the others. */
export function unusable(path: string, why: string): CliError {
  return new CliError("invalid_setup", `Cannot use ${path}: ${why}`);
}

function writeAtomically(path: string, write: (temporary: string) => void): void {
  const temporary = join(dirname(path), `.${basename(path)}.tmp`);
  rmSync(temporary, { recursive: true, force: true });
  write(temporary);
  Deno.renameSync(temporary, path);
}

function writeSynced(path: string, content: string | Uint8Array): void {
  const descriptor = openSync(path, "wx", 0o600);
  try {
    writeFileSync(descriptor, content);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

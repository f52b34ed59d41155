/**
 * The disk and the encryption keys of commands that read or write data without a server.
 *
 * @module
 */
import type { Command } from "commander";
import { DenoDisk, type Disk } from "../../../storage/env/mod.ts";
import { readKeyRing } from "../../config/key_file.ts";
import { type CliIo, givenPath } from "../cli_io.ts";

/** Options of every verb that reads or writes data without a server. */
export interface KeyOptions {
  readonly encryptionKeyFile?: string;
}

/** Adds `--encryption-key-file`. */
export function withKeys(command: Command): Command {
  const description = "encryption key file (or ANKYLO_ENCRYPTION_KEY_FILE)";
  return command.option("--encryption-key-file <file>", description);
}

/** Returns the key file in the options or the environment. */
export function keyFileOf(io: CliIo, options: KeyOptions): string | undefined {
  const path = options.encryptionKeyFile ?? io.environment("ANKYLO_ENCRYPTION_KEY_FILE");
  return path === undefined ? undefined : givenPath(io, path);
}

/** Returns the disk of this machine, with the keys of that file. @throws {ConfigError} */
export function diskOf(io: CliIo, options: KeyOptions): Disk {
  return new DenoDisk(undefined, readKeyRing(keyFileOf(io, options)));
}

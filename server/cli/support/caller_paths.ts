/**
 * Relative paths of `serve` and `check` under `deno task`, which runs in the checkout instead of the caller's directory.
 *
 * Earlier releases used a path that existed in the checkout. Such a path is refused, because the node would otherwise
 * start without its data or with other keys.
 *
 * @module
 */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { type CliIo, givenPath } from "../cli_io.ts";
import { ConfigError } from "../../config/config_error.ts";
import { settingDefault } from "../../config/settings.ts";

/** Resolves a path of `serve` in the caller's directory. @throws {ConfigError} if the checkout has it. */
export function servedPath(io: CliIo, path: string, { isDataDirectory = false } = {}): string {
  const given = givenPath(io, path);
  if (given === resolve(path)) return path;
  if (isDataDirectory ? isDataInCheckout(path, given) : existsSync(path)) {
    throw new ConfigError(
      "invalid_config",
      `Cannot use ${path}: it now means ${given}, but earlier releases used ${resolve(path)}, ` +
        "which exists; give the absolute path of the one that you want",
    );
  }
  if (isDataDirectory) io.writeError(`note: the data directory is ${given}\n`);
  return given;
}

/** Resolves the data directory of `check`. @throws {ConfigError} if only the checkout has it. */
export function checkedDirectory(io: CliIo, path: string = settingDefault("dataDir")): string {
  const given = givenPath(io, path);
  if (given !== resolve(path) && (hasNode(given) || !isDataInCheckout(path, given))) return given;
  return servedPath(io, path, { isDataDirectory: true });
}

/** An empty volume or a directory that has lost its `NODE` file counts too, but a source folder such as `storage` does not. */
function isDataInCheckout(path: string, given: string): boolean {
  if (hasNode(path)) return true;
  if (hasNode(given) || !statSync(path, { throwIfNoEntry: false })?.isDirectory()) return false;
  const names = readdirSync(path);
  return names.includes("LOCK") || names.every((name) => name === "lost+found");
}

function hasNode(directory: string): boolean {
  return existsSync(join(directory, "NODE"));
}

/**
 * Relative paths of `serve` and `check` under `deno task`, which runs in the checkout instead of the caller's directory.
 *
 * Earlier releases resolved these paths in the checkout, so files that exist there must still be found.
 *
 * @module
 */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { type CliIo, givenPath } from "../cli_io.ts";
import { settingDefault } from "../../config/settings.ts";

/** Resolves a path of `serve`. The checkout takes precedence, so that an upgraded node keeps its data and keys. */
export function servedPath(io: CliIo, path: string, { isDataDirectory = false } = {}): string {
  const given = givenPath(io, path);
  if (given === resolve(path)) return path;
  if (!(isDataDirectory ? isDataInCheckout(path, given) : existsSync(path))) {
    if (isDataDirectory) io.writeError(`note: the data directory is ${given}\n`);
    return given;
  }
  io.writeError(
    `note: using the existing ${resolve(path)}; give an absolute path to use ${given}\n`,
  );
  return path;
}

/** Resolves the data directory of `check`. The caller's directory takes precedence. */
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

/**
 * Makes a configuration independent of the working directory, which a program that embeds a node may change.
 *
 * @module
 */
import { isAbsolute, resolve } from "node:path";
import { isPath, ServerConfig, type Setting } from "./config.ts";
import { isSetting } from "./settings.ts";
import { ignoring } from "../../storage/env/mod.ts";

/**
 * Returns the configuration with absolute file and directory settings, and with its `workingDirectory` recorded.
 *
 * Symbolic links are not resolved: secrets are commonly rotated by replacing one. Archive URLs stay as given, because a
 * standby compares them with the stored ones.
 */
export function withAbsolutePaths(config: ServerConfig): ServerConfig {
  const workingDirectory = config.workingDirectory ?? currentDirectory();
  if (workingDirectory === undefined) return config;
  const resolved = (setting: Setting): Setting => ({
    ...setting,
    ...isPath(setting) && { value: absolutePath(String(setting.value), workingDirectory) },
    ...isSetting(setting.field, "dataDir") && { workingDirectory },
  });
  return new ServerConfig(new Map(config.settings.map((one) => [one.field.name, resolved(one)])));
}

function absolutePath(path: string, directory: string): string {
  if (isAbsolute(path)) return path;
  // After a symbolic link, `..` is the parent of its target, which only the system knows.
  return /[^./]\/+\.\.(\/|$)/.test(path) ? `${directory}/${path}` : resolve(directory, path);
}

/** Returns undefined if the directory was deleted, in which case only absolute paths work anyway. */
function currentDirectory(): string | undefined {
  return ignoring(Deno.errors.NotFound, () => Deno.cwd());
}

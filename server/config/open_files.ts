/**
 * Chooses how many file descriptors a node may use for tables.
 *
 * @module
 */
import { launcherValue, readFiles } from "./cgroup_memory.ts";
import type { ServerConfig } from "./config.ts";
import { tableFileCountDefault } from "./fields.ts";

const countMax: number = 16_384;

/** Returns `tableFilesMax`, by default a quarter of the process's limit. */
export function tableFileCountMax(config: ServerConfig, limit: number = openFileLimit()): number {
  if (config.text("tableFilesMax") !== undefined) return config.number("tableFilesMax");
  return Math.min(countMax, Math.max(tableFileCountDefault, Math.floor(limit / 4)));
}

/** Returns the process's limit on open files, or 0 if it is unknown. It is found in the same ways as the cgroup limits. */
export function openFileLimit(): number {
  const text = launcherValue("ANKYLO_OPEN_FILE_LIMIT") ??
    /^Max open files +(\d+)/m.exec(readFiles(["/proc/self/limits"]))?.[1];
  return Number(text) || 0;
}

/**
 * Chooses how many file descriptors a node may use for tables.
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";
import type { ServerConfig } from "./config.ts";
import { tableFileCountDefault } from "./fields.ts";

const countMax: number = 16_384;

/** Returns `tableFilesMax`, by default a quarter of the process's limit. @param limits As in `/proc/self/limits`. */
export function tableFileCountMax(config: ServerConfig, limits: string = processLimits()): number {
  if (config.text("tableFilesMax") !== undefined) return config.number("tableFilesMax");
  const limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? 0);
  return Math.min(countMax, Math.max(tableFileCountDefault, Math.floor(limit / 4)));
}

function processLimits(): string {
  const path = "/proc/self/limits";
  const isGranted = () => Deno.permissions.querySync({ name: "read", path }).state === "granted";
  // The file exists only on Linux, and Deno requires --allow-all for it.
  return ignoring(Error, () => isGranted() ? Deno.readTextFileSync(path) : "") ?? "";
}

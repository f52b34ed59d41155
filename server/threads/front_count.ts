/**
 * The number of fronts: the setting `httpWorkers`, and what the machine and the process allow.
 *
 * @module
 */
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { ConfigError, type ServerConfig } from "../config/config.ts";
import { frontModule } from "./front_thread.ts";

/** A request costs a front about four times what it costs a data thread. More would only wait. */
const frontsPerDataThread = 4;
const denoVersionMin = "2.9.3";
/** The folders from which a front loads its modules. */
const rooms = ["server", "sharding", "consensus", "storage"];

/** The HTTP workers that a server is to start. */
export interface WorkerPlan {
  readonly count: number;
  /** The reason why `auto` cannot use any. */
  readonly lack?: string;
}

/** Returns the number that `auto` stands for. Each thread has a core; from five on, one is left to the system. */
export function autoFrontCount(coreCount: number, dataThreadCount = 1): number {
  const freeCount = coreCount - dataThreadCount - (coreCount > 4 ? 1 : 0);
  return coreCount <= 2
    ? 0
    : Math.max(0, Math.min(freeCount, frontsPerDataThread * dataThreadCount));
}

/** Returns the files or folders that the process must be able to read, to start a front. */
export function frontSources(): readonly string[] {
  if (frontModule.protocol !== "file:") return [];
  const path = fileURLToPath(frontModule);
  const root = dirname(dirname(dirname(path)));
  return path.endsWith(".ts") ? rooms.map((room) => `${root}/${room}`) : [path];
}

/**
 * Returns the number of fronts for a node that listens, and the reason if `auto` has to do without them.
 *
 * @throws {ConfigError} if a number is given that cannot be had.
 */
export function frontCountOf(
  config: ServerConfig,
  { coreCount = navigator.hardwareConcurrency, denoVersion = Deno.version.deno } = {},
): WorkerPlan {
  const given = config.word("httpWorkers");
  // The runtime counts the cores that the process may use: it minds affinity and the quota of a container.
  const count = given === "auto"
    ? Math.min(
      autoFrontCount(coreCount, config.number("dataThreads")),
      memoryPlan(memoryLimitOf(config)).threadCount,
    )
    : Number(given);
  const lack = count === 0 ? undefined : lackForFronts(denoVersion);
  if (lack === undefined) return { count };
  if (given === "auto") return { count: 0, lack };
  const message = `Cannot use httpWorkers=${given} (${config.source("httpWorkers")}): ${lack}`;
  throw new ConfigError("invalid_config", message);
}

function lackForFronts(denoVersion: string): string | undefined {
  if (Deno.build.os !== "linux") {
    return "only Linux balances the connections of a port across threads";
  }
  if (denoVersion.localeCompare(denoVersionMin, "en", { numeric: true }) < 0) {
    return `HTTP workers require Deno ${denoVersionMin} or later, because a cancelled request can ` +
      `abort Deno ${denoVersion}; run "deno upgrade" or use --http-workers 0`;
  }
  // Without the flag the runtime ends the process at the first shared port.
  if (!("listenDatagram" in Deno)) return "give deno --unstable-net";
  const closed = frontSources()
    .filter((path) => Deno.permissions.querySync({ name: "read", path }).state !== "granted");
  return closed.length === 0 ? undefined : `give deno --allow-read=${closed.join(",")}`;
}

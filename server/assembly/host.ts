/**
 * Creates the adapters through which the deterministic core uses the host.
 *
 * @module
 */
import {
  type Clock,
  DenoDisk,
  filePool,
  type Logger,
  MeteredDisk,
  ServingClock,
} from "../../storage/env/mod.ts";
import { checkSchedules } from "../config/archive_settings.ts";
import type { ServerConfig } from "../config/config.ts";
import { readKeyRing } from "../config/key_file.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import { tableFileCountMax } from "../config/open_files.ts";
import { stderrBuffer } from "../telemetry/log_buffer.ts";
import { ConsoleLogger } from "../telemetry/logger_console.ts";
import { type AssembleOptions, isMainThread } from "./options.ts";
import { warnOfSettings } from "./warnings.ts";

/** The clock, the log and the disk of one data thread. */
export interface Host {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly disk: MeteredDisk;
  readonly dataDirectory: string;
}

/** Creates the adapters that `options.parts` does not replace. @throws {ConfigError} */
export function openHost(options: AssembleOptions): Host {
  const { config, parts = {} } = options;
  const clock = parts.clock ?? new ServingClock();
  const logger = parts.logger ?? consoleLogger(config);
  if (isMainThread(options)) warnOfSettings(config, logger);
  const keys = readKeyRing(config.text("encryptionKeyFile"));
  filePool.shareWith(config.number("dataThreads"), tableFileCountMax(config), {
    threadCountMax: memoryPlan(memoryLimitOf(config)).threadCount,
  });
  const disk = new MeteredDisk(parts.disk ?? new DenoDisk(options.reserve, keys), clock);
  const dataDirectory = config.word("dataDir");
  if (isMainThread(options)) checkSchedules(config, clock.wallMicros() / 1_000);
  return { clock, logger, disk, dataDirectory };
}

/** Returns the log on stderr. Only a fatal error waits for its reader, and not for long. */
function consoleLogger(config: ServerConfig): Logger {
  const reportOf = (count: number): string => logger.lineOf("warn", "log_lines_dropped", { count });
  const logger: ConsoleLogger = new ConsoleLogger({
    level: config.word("logLevel"),
    format: config.word("logFormat"),
    write: (line, event) =>
      event === "fatal" ? stderrBuffer.flushSync(line) : stderrBuffer.add(line, reportOf),
  });
  return logger;
}

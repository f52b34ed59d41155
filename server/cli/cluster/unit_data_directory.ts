/**
 * Chooses between the systemd unit's data directory and that of the configuration file.
 *
 * The unit sets `ANKYLO_DATA_DIR`, which drop-ins rely on, and marks that value as a mere default
 * by repeating it in `ANKYLO_DEFAULT_DATA_DIR`. Units up to 0.5.0 overrode the file, so a node's data may be in the
 * default directory although its file names another. That is an error, since the node would start empty.
 *
 * @module
 */
import { existsSync, statSync } from "node:fs";
import { type ConfigSources, readConfig, refuse, type ServerConfig } from "../../config/config.ts";

/** Like `readConfig`, but the file's `dataDir` replaces an unused default. @throws {ConfigError} */
export function readUnitConfig(sources: ConfigSources): ServerConfig {
  const config = readConfig(sources);
  const unitDirectory = config.word("dataDir");
  if (unitDirectory !== sources.environment?.("ANKYLO_DEFAULT_DATA_DIR")) return config;
  const configured = readConfig({
    ...sources,
    environment: (name) => name === "ANKYLO_DATA_DIR" ? undefined : sources.environment?.(name),
  });
  if (!configured.source("dataDir").startsWith("file ")) return config;
  if (!hasData(unitDirectory)) return configured;
  const directory = configured.word("dataDir");
  if (hasData(directory)) {
    if (identityOf(directory) === identityOf(unitDirectory)) return config;
    const reason = `the default directory ${unitDirectory} has data too; ` +
      `remove dataDir to use that data, or move ${unitDirectory} away`;
    throw refuse(configured, "dataDir", reason);
  }
  const reason = `the node's data is in ${unitDirectory}; ` +
    `remove dataDir to use it there, or move its contents to ${directory}`;
  throw refuse(configured, "dataDir", reason);
}

/** A directory that has lost some of its files counts too. One that the process cannot read was never its own. */
function hasData(path: string): boolean {
  return Deno.permissions.querySync({ name: "read", path }).state === "granted" &&
    ["NODE", "log", "groups"].some((name) => existsSync(`${path}/${name}`));
}

function identityOf(path: string): string {
  const { dev, ino } = statSync(path);
  return `${dev}:${ino}`;
}

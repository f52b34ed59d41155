/**
 * Parses the options of `ankylo gen cluster` that end up in the nodes' directories.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { configDirectoryPrefix, isPath, parseFlags, settingName } from "../../config/config.ts";
import { flagOf } from "../../config/field.ts";
import { readKeyFile } from "../../config/key_file.ts";
import { isSetting } from "../../config/settings.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import { type Files, unusable } from "./files.ts";
import { generatedSettings, type Settings } from "./node_settings.ts";

/** What the user has chosen for the nodes of a run. */
export interface GivenSettings {
  readonly settings: Settings;
  /** The files that `settings` name, by their name in a node's directory. */
  readonly files: Files;
  /** Lines for the file `environment`. */
  readonly variables: readonly string[];
}

/** Stands for a run without such options. */
export const nothingGiven: GivenSettings = { settings: {}, files: {}, variables: [] };

/** The options from which {@linkcode GivenSettings} are read. */
export interface SettingOptions {
  readonly archive?: string;
  readonly follow?: string;
  /** Each is `NAME=VALUE`. */
  readonly set?: readonly string[];
  /** The names of variables of this process. */
  readonly env?: readonly string[];
}

/**
 * Reads the options, and checks each setting as a node would.
 *
 * @param isLocal Whether the nodes run on this machine, so that a relative path has a meaning for them.
 * @throws {CliError} @throws {ConfigError}
 */
export async function readGivenSettings(
  io: CliIo,
  options: SettingOptions,
  { isLocal }: { readonly isLocal: boolean },
): Promise<GivenSettings> {
  const flags = flagsOf(options);
  const config = parseFlags({
    flags,
    resolvePath(path, field): string {
      if (isLocal || field.shape === "FILE") return givenPath(io, path);
      if (path.startsWith("/")) return path;
      throw usageError(
        `Cannot use ${flagOf(field)} ${path} on other machines: give an absolute path`,
      );
    },
  });
  const { checkSchedules, readArchives } = await import("../../config/archive_settings.ts");
  const { openStore } = await import("../../object_stores/open_store.ts");
  checkSchedules(config, Date.now());
  for (const url of [...readArchives(config).map(({ url }) => url), config.text("follow")]) {
    // This machine's AWS variables say nothing about those of the nodes.
    if (url !== undefined) openStore(url, { environment: () => undefined });
  }
  const settings: Record<string, unknown> = {};
  const files: Record<string, Uint8Array> = {};
  for (const setting of config.settings.filter(({ field }) => field.name in flags)) {
    const { field, value } = setting;
    if (field.shape === "FILE" && isPath(setting)) {
      const name = flagOf(field).replace(/^--(.*?)(-file)?$/, "$1");
      if (!existsSync(String(value))) throw unusable(String(value), "it is not on this machine");
      if (isSetting(field, "encryptionKeyFile", "archiveKeyFile")) {
        readKeyFile(String(value), { mayLackIds: isSetting(field, "archiveKeyFile") });
      }
      files[name] = Deno.readFileSync(String(value));
      settings[field.name] = configDirectoryPrefix + name;
    } else {
      // A duration or a size keeps its unit.
      settings[field.name] = typeof value === "number" ? flags[field.name] : value;
    }
  }
  return { settings, files, variables: options.env?.map((name) => variableLine(io, name)) ?? [] };
}

function flagsOf({ archive, follow, set = [] }: SettingOptions): Record<string, string> {
  const flags = new Map<string, string>();
  if (archive !== undefined) flags.set("archive", archive);
  if (follow !== undefined) flags.set("follow", follow);
  for (const text of set) {
    const [, given, value] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
    if (given === undefined) throw usageError("--set takes NAME=VALUE, such as retention=1h");
    const name = settingName(given);
    if (flags.has(name)) throw usageError(`${name} is set twice; keep one`);
    if (name === "zone") throw usageError("Cannot use --set zone: use --zone");
    if (generatedSettings.includes(name)) {
      throw usageError(`Cannot use --set ${name}: this command generates that setting`);
    }
    flags.set(name, value);
  }
  return Object.fromEntries(flags);
}

/** Returns a line that both systemd and a POSIX shell read as the variable's value in this process. */
function variableLine(io: CliIo, name: string): string {
  // The text may be NAME=SECRET, so it is not repeated.
  if (!/^[A-Za-z_]\w*$/.test(name)) {
    throw usageError("--env takes only the name of a variable, and copies its value");
  }
  if (name.startsWith("ANKYLO_")) throw usageError(`Cannot use --env ${name}: use --set`);
  const value = io.environment(name);
  if (!value) throw usageError(`Cannot use --env ${name}: it is empty, or not exported`);
  if (/['\r\n]/.test(value)) {
    throw usageError(`Cannot use --env ${name}: its value has a single quote or a line break`);
  }
  return `${name}='${value}'`;
}

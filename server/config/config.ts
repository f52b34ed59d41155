/**
 * Reads the configuration of a node: flags over environment over file over defaults.
 *
 * 1. The first source that has a field of `fields.ts` counts. `serve --print-config` and error texts
 *    name it.
 * 2. The value is parsed and checked. An unknown field or a wrong value gives an error of one line that
 *    names field and source.
 * 3. Fields that belong together are checked together: without tokens, a cluster secret and TLS, a node
 *    listens on loopback only.
 *
 * A removed setting is an error in every source (`removed_settings.ts`). `serve` also refuses a
 * variable whose name nearly is a setting's (`near_misses.ts`).
 *
 * @module
 */
import { dirname } from "node:path";
import { frameAlignmentBytes } from "../node/defaults.ts";
import { parseBoolean } from "../formats/booleans.ts";
import {
  durationHint,
  durationText,
  keepHint,
  keepText,
  parseDurationMs,
  parseKeepMs,
} from "../formats/durations.ts";
import { archiveUrls } from "./archive_url.ts";
import { cpuSlowdown } from "./cgroup_cpu.ts";
import { correctionOf } from "./corrections.ts";
import { type ConfigField, type ConfigValue, environmentNameOf, flagOf } from "./field.ts";
import { configFields, etcdHistoryBytesDefault, etcdValueSizeBytesDefault } from "./fields.ts";
import { memorySettings } from "./memory_settings.ts";
import { refuseRemovedVariables, removalText, removedSettings } from "./removed_settings.ts";
import {
  isSetting,
  type NumberSettingName,
  type SettingArgument,
  type SettingName,
  type SettingText,
  type SwitchSettingName,
} from "./settings.ts";
import {
  addressHint,
  defaultPort,
  etcdPort,
  formatHostPort,
  formatSize,
  isLoopback,
  parseHostPort,
  parseListenAddress,
  parseSize,
  serverUrl,
  sizeHint,
} from "./values.ts";
import { ConfigError } from "./config_error.ts";

const listenNames = ["listen", "peerListen", "etcdListen"] as const;
const secretNames: readonly SettingName[] = ["accessToken", "accessTokenFile", "clusterSecretFile"];

export { ConfigError, type ConfigErrorCode } from "./config_error.ts";

/** At the start of a path, this stands for the directory of the configuration file. */
export const configDirectoryPrefix = "${configDir}/";

/** A field with its value. */
export interface Setting {
  readonly field: ConfigField;
  /** Undefined if it is not set and has no default. */
  readonly value: ConfigValue | undefined;
  /** The source of the value, for people: `flag --listen`, `default`. */
  readonly source: string;
  /** Set if the value is not quite what was given: the reason, which a node logs. */
  readonly notice?: string;
  /** Set on `dataDir` by `withAbsolutePaths`, so that it reaches worker threads with the settings. */
  readonly workingDirectory?: string;
}

/** The sources of a configuration. */
export interface ConfigSources {
  /** Values by field name, from the command line or a program. */
  readonly flags?: Readonly<Record<string, unknown>>;
  /** Returns a variable of the environment. */
  readonly environment?: (name: string) => string | undefined;
  /** The path of a JSON file, and its text. */
  readonly file?: { readonly path: string; readonly text: string };
  /** Returns the path to use for a file or directory that was given (default: the same path). */
  readonly resolvePath?: (path: string, field: ConfigField) => string;
}

/** The configuration of a node, by field name. A misspelled name, or one of the wrong kind, does not compile. */
export class ServerConfig {
  readonly #settings: ReadonlyMap<string, Setting>;

  constructor(settings: ReadonlyMap<string, Setting>) {
    this.#settings = settings;
  }

  /** All fields with their values, in the order of the table. */
  get settings(): readonly Setting[] {
    return [...this.#settings.values()];
  }

  /** The directory in which relative `file:` URLs are resolved, once a server has fixed it. */
  get workingDirectory(): string | undefined {
    return this.#settings.get("dataDir" satisfies SettingName)?.workingDirectory;
  }

  /** Returns the value of a field as text, or `undefined` if it has none. */
  text<Name extends string>(name: SettingArgument<Name>): string | undefined {
    const { value } = this.#setting(name);
    return value === undefined ? undefined : String(value);
  }

  /** Returns the value of a field that has a default, as text. */
  word<Name extends string>(name: SettingArgument<Name>): SettingText<Name> {
    // `readConfig` accepts no other value than a field's choices.
    return String(this.#setting(name).value ?? "") as SettingText<Name>;
  }

  /** Returns the value of a numeric field, in milliseconds, bytes or as a count. */
  number<Name extends string>(name: SettingArgument<Name, NumberSettingName>): number {
    return Number(this.#setting(name).value);
  }

  /** Returns the value of a boolean field. */
  isOn<Name extends string>(name: SettingArgument<Name, SwitchSettingName>): boolean {
    return this.#setting(name).value === true;
  }

  /** Returns the source of a field's value. */
  source<Name extends string>(name: SettingArgument<Name>): string {
    return this.#setting(name).source;
  }

  #setting(name: string): Setting {
    const setting = this.#settings.get(name);
    if (setting === undefined) throw new TypeError(`Unknown setting ${name}`);
    return setting;
  }
}

/**
 * Reads a configuration.
 *
 * @throws {ConfigError} for the first error.
 */
export function readConfig(sources: ConfigSources): ServerConfig {
  const flags = sources.flags ?? {};
  const file = sources.file === undefined ? {} : parseConfigFile(sources.file);
  refuseUnknown(flags, () => "flags");
  refuseUnknown(file, () => `file ${sources.file?.path}`);
  if (sources.environment !== undefined) refuseRemovedVariables(sources.environment);
  const settings = new Map<string, Setting>();
  for (const field of configFields) settings.set(field.name, readField(field, sources, file));
  const isOpen = secretNames.every((name) => settings.get(name)?.value === undefined);
  for (const [name, setting] of settings) {
    if (!isOpen || !isSetting(setting.field, ...listenNames)) continue;
    const given = String(findField(setting.field, sources, file)?.raw).trim();
    if (!given.startsWith(":")) continue;
    const notice = `${given} listens on loopback only, because other interfaces require ` +
      "--access-token-file and --cluster-secret-file";
    settings.set(name, { ...setting, value: `127.0.0.1${given}`, notice });
  }
  completeMemory(settings);
  const election = settings.get("electionTimeout" satisfies SettingName) as Setting;
  if (election.source === "default") {
    const value = Math.round(Number(election.value) * cpuSlowdown());
    settings.set(election.field.name, { ...election, value });
  }
  const valueSize = settings.get("valueSizeMax" satisfies SettingName) as Setting;
  const hasEtcd = settings.get("etcdListen" satisfies SettingName)?.value !== undefined;
  if (hasEtcd && valueSize.source === "default") {
    settings.set(valueSize.field.name, { ...valueSize, value: etcdValueSizeBytesDefault });
  }
  const history = settings.get("etcdHistoryMax" satisfies SettingName) as Setting;
  const hasRetention = settings.get("retention" satisfies SettingName)?.source !== "default";
  if (hasEtcd && !hasRetention && history.source === "default") {
    settings.set(history.field.name, { ...history, value: etcdHistoryBytesDefault });
  }
  const config = new ServerConfig(settings);
  refuseExposure(config);
  refuseHalfPairs(config);
  return config;
}

/** Parses some flags of a node, without the checks that need its whole configuration. @throws {ConfigError} */
export function parseFlags(sources: Pick<ConfigSources, "flags" | "resolvePath">): ServerConfig {
  refuseUnknown(sources.flags ?? {}, () => "flags");
  return new ServerConfig(
    new Map(configFields.map((field) => [field.name, readField(field, sources, {})])),
  );
}

/** Returns a value as text that a configuration file can have. */
export function formatValue(field: ConfigField, value: ConfigValue | undefined): string {
  if (value === undefined) return "";
  if (field.isSecret) return "***";
  // A URL may have a password, though no setting takes one there.
  if (typeof value !== "number") return String(value).replaceAll(/:\/\/[^/]*@/g, "://***@");
  if (isSetting(field, "backupKeep")) return keepText(value);
  if (field.kind === "duration") return durationText(value);
  return field.kind === "size" ? formatSize(value) : String(value);
}

/** Returns the allowed values of a field, for people: `1B to 16MiB`, `none, deflate or zstd`. */
export function formatBounds(field: ConfigField): string {
  if (field.choices !== undefined) {
    return `${field.choices.slice(0, -1).join(", ")} or ${field.choices.at(-1)}`;
  }
  if (field.bounds !== undefined) {
    const [smallest, largest] = field.bounds;
    return `${formatValue(field, smallest)} to ${formatValue(field, largest)}`;
  }
  if (field.format !== undefined) return `${field.format.rule}, such as ${field.format.example}`;
  if (field.kind === "switch") return "true or false";
  return field.kind === "address" ? "HOST:PORT" : "text";
}

/** Returns whether a setting names a file or a directory. */
export function isPath({ field, value }: Pick<Setting, "field" | "value">): boolean {
  if (isSetting(field, "archiveKeyFile") && value === "none") return false;
  return value !== undefined && (field.shape === "FILE" || field.shape === "DIR");
}

function completeMemory(settings: Map<string, Setting>): void {
  const sizes = memorySettings((name) => settings.get(name)?.value as number | undefined);
  for (const [name, value] of Object.entries(sizes)) {
    const setting = settings.get(name) as Setting;
    if (setting.value === undefined) {
      settings.set(name, { ...setting, value });
    } else if (value > Number(setting.value)) {
      const notice = `its components add up to ${formatSize(value)}, and take precedence`;
      settings.set(name, { ...setting, notice });
    }
  }
}

/** Returns the fields of a configuration file by setting name, with unchecked values. @throws {ConfigError} */
export function parseConfigFile(
  file: { path: string; text: string },
): Readonly<Record<string, unknown>> {
  let parsed: unknown;
  try {
    parsed = JSON.parse(file.text);
  } catch (error) {
    // The parser quotes the text around the mistake, where a token may stand.
    const [place = ""] = / \(line \d+ column \d+\)$/.exec(String(error)) ?? [];
    throw new ConfigError(
      "invalid_config",
      `Cannot read file ${file.path}: it is not JSON${place}${jsonHint(file.text)}`,
    );
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed)) {
    throw new ConfigError(
      "invalid_config",
      `Cannot read file ${file.path}: it is not a JSON object`,
    );
  }
  // The parser keeps only the last of two equal keys.
  const keys = [...file.text.matchAll(/("(?:[^"\\]|\\.)*")(\s*:)?/g)].filter((match) => match[2])
    .map((match) => settingName(JSON.parse(match[1])));
  const repeated = keys.find((name, at) => keys.indexOf(name) < at);
  if (repeated !== undefined) {
    const message = `Cannot read file ${file.path}: ${repeated} is set twice; keep one`;
    throw new ConfigError("invalid_config", message);
  }
  return Object.fromEntries(
    Object.entries(parsed).map(([given, value]) => [settingName(given), value]),
  );
}

/** Returns `dataDir` for `data-dir` or `DATA_DIR`. An unknown name is unchanged. */
export function settingName(given: string): string {
  const letters = given.replaceAll(/[-_]/g, "").toLowerCase();
  const names = [...configFields, ...removedSettings].map(({ name }) => name);
  return names.find((name) => name.toLowerCase() === letters) ?? given;
}

function jsonHint(text: string): string {
  if (text.trim() === "") return "; the file is empty, so write at least {}";
  if (text.trimStart().startsWith("```")) return "; remove the Markdown code fence";
  if (/\\(?!["/bfnrt]|u[\da-fA-F]{4})/.test(text.replaceAll("\\\\", ""))) {
    return "; double each backslash in a path, or use forward slashes";
  }
  const syntax = text.replaceAll(/"(?:[^"\\]|\\.)*"/g, '""');
  if (/\/[/*]|#/.test(syntax)) return "; remove the comments";
  if (/\b(NaN|Infinity|True|False|None)\b/.test(syntax)) {
    return "; NaN, Infinity, True, False and None are not JSON values";
  }
  if (/,\s*[}\]]/.test(syntax)) return "; remove the trailing comma";
  return /['“”]/.test(syntax) ? "; use straight double quotes" : "";
}

function refuseUnknown(given: Readonly<Record<string, unknown>>, source: () => string): void {
  for (const name of Object.keys(given)) {
    if (configFields.some((field) => field.name === name)) continue;
    const removed = removedSettings.find((setting) => setting.name === name);
    const found = removed === undefined
      ? `Unknown setting ${JSON.stringify(name)}`
      : removalText(removed);
    throw new ConfigError("invalid_config", `${found} (${source()})`);
  }
}

function readField(
  field: ConfigField,
  sources: ConfigSources,
  file: Readonly<Record<string, unknown>>,
): Setting {
  const found = findField(field, sources, file);
  if (found === undefined) return { field, value: field.default, source: "default" };
  const { raw, source } = found;
  const value = isSetting(field, "advertise", "etcdAdvertise") && typeof raw === "string"
    ? parseValue(field, serverUrl(raw, hasTls(sources, file) ? "https" : "http", usualPort(field)))
    : parseValue(field, raw);
  if (value === undefined) {
    throw new ConfigError(
      "invalid_config",
      `Cannot use ${field.name}=${shownValue(field, raw)} (${source}): expected ${describe(field)}${
        hintOf(field, typeof raw === "object" ? "" : String(raw))
      }`,
    );
  }
  if (typeof value !== "string") return { field, value, source };
  const resolvePath = (given: string): string => {
    const path = sources.file !== undefined && given.startsWith(configDirectoryPrefix)
      ? `${dirname(sources.file.path)}/${given.slice(configDirectoryPrefix.length)}`
      : given;
    return sources.resolvePath?.(path, field) ?? path;
  };
  if (isSetting(field, "archive", "follow")) {
    return { field, value: archiveUrls(value, resolvePath), source };
  }
  return { field, value: isPath({ field, value }) ? resolvePath(value) : value, source };
}

function usualPort(field: ConfigField): number {
  if (isSetting(field, "etcdListen", "etcdAdvertise")) return etcdPort;
  return isSetting(field, "listen", "advertise") ? defaultPort : defaultPort + 1;
}

function hasTls(sources: ConfigSources, file: Readonly<Record<string, unknown>>): boolean {
  return configFields.some((field) =>
    isSetting(field, "tlsCert") && findField(field, sources, file)
  );
}

/** Returns the end of the error message for an invalid value, or "". */
export function hintOf(field: ConfigField, text: string): string {
  if (text === "" && isProtective(field)) {
    return "; an empty value may be a mistake, so unset it to get the default";
  }
  if (isSetting(field, "backupKeep")) return keepHint(text);
  if (field.kind === "duration") return durationHint(text);
  if (field.kind === "address") return addressHint(text);
  return field.kind === "size" ? sizeHint(text) : correctionOf(field, text);
}

/** A value that failed to reach its variable must not start a node without its data, its backups or its protection. */
function isProtective(field: ConfigField): boolean {
  return field.isSecret === true || field.shape === "FILE" || field.shape === "DIR" ||
    isSetting(field, "cluster", "join", "archive", "follow", "delay") ||
    isSetting(field, "retention", "backupKeep", "backupKeepFull");
}

/** Returns the value of the nearest source, as it was given. */
function findField(
  field: ConfigField,
  sources: ConfigSources,
  file: Readonly<Record<string, unknown>>,
): { readonly raw: unknown; readonly source: string } | undefined {
  const flag = sources.flags?.[field.name];
  if (flag !== undefined) return { raw: flag, source: `flag ${flagOf(field)}` };
  const variable = environmentNameOf(field);
  const text = sources.environment?.(variable);
  if (text !== undefined && (text !== "" || isProtective(field))) {
    return { raw: text, source: `environment ${variable}` };
  }
  if (!Object.hasOwn(file, field.name)) return undefined;
  return { raw: file[field.name], source: `file ${sources.file?.path}` };
}

function shownValue(field: ConfigField, raw: unknown): string {
  return field.isSecret ? "this value" : oneLine(JSON.stringify(raw) ?? String(raw));
}

/** Returns the valid values of a field, for an error message. */
export function describe(field: ConfigField): string {
  switch (field.kind) {
    case "duration":
      return `a duration such as 500ms, 10min or 7d, ${formatBounds(field)}`;
    case "size":
      return `a size such as 4096, 64MiB or 1GB, ${formatBounds(field)}`;
    case "integer":
      return `an integer, ${formatBounds(field)}`;
    case "text":
      return field.format === undefined ? "a non-empty string" : formatBounds(field);
    case "address":
      return `HOST:PORT, such as 127.0.0.1:${usualPort(field)}`;
    default:
      return formatBounds(field);
  }
}

/** Parses a value from any source. Returns undefined if it is invalid. */
export function parseValue(field: ConfigField, raw: unknown): ConfigValue | undefined {
  if (field.kind === "switch") return parseSwitch(raw);
  if (field.kind === "integer" || field.kind === "duration" || field.kind === "size") {
    const value = parseNumber(field, raw);
    if (value === undefined || field.bounds === undefined) return value;
    const isWithin = value >= field.bounds[0] && value <= field.bounds[1];
    return isWithin ? value : undefined;
  }
  if (field.isList && Array.isArray(raw) && raw.every((item) => typeof item === "string")) {
    return parseValue(field, raw.join(","));
  }
  const isListen = isSetting(field, ...listenNames);
  const isCount = field.shape === "N|auto";
  if ((isListen || isCount) && typeof raw === "number") return parseValue(field, String(raw));
  if (typeof raw !== "string" || raw === "") return undefined;
  const word = raw.trim().toLowerCase();
  if (field.choices !== undefined) {
    return field.choices.find((choice) => choice === (word === "warning" ? "warn" : word));
  }
  const text = isCount ? word : raw;
  if (field.pattern !== undefined && !field.pattern.test(text)) return undefined;
  if (field.kind !== "address") return text;
  const address = (isListen ? parseListenAddress : parseHostPort)(raw.trim());
  return address === undefined ? undefined : formatHostPort(address);
}

function parseNumber(field: ConfigField, raw: unknown): number | undefined {
  // A number without a unit is a count or bytes. A duration needs its unit.
  if (typeof raw === "number") {
    return parseNumber(field, String(raw));
  }
  if (typeof raw !== "string") return undefined;
  if (isSetting(field, "backupKeep")) return parseKeepMs(raw);
  if (field.kind === "duration") return parseDurationMs(raw);
  if (field.kind === "size") return parseSize(raw);
  return /^\d{1,15}$/.test(raw.trim()) ? Number(raw) : undefined;
}

function parseSwitch(raw: unknown): boolean | undefined {
  return typeof raw === "object" ? undefined : parseBoolean(String(raw));
}

function refuseExposure(config: ServerConfig): void {
  const hasToken = config.text("accessToken") ?? config.text("accessTokenFile");
  const hasSecret = config.text("clusterSecretFile");
  for (const name of listenNames) {
    const address = parseHostPort(config.word(name));
    if (address === undefined || isLoopback(address.host)) continue;
    const missing: string[] = [];
    if (hasToken === undefined) missing.push("--access-token-file (or --access-token)");
    if (hasSecret === undefined) missing.push("--cluster-secret-file");
    if (missing.length === 0) continue;
    throw refuse(config, name, `a non-loopback address requires ${missing.join(" and ")}`);
  }
  if (config.text("tlsCert") !== undefined || config.isOn("plaintextTokens")) return;
  // The rule for the peer port depends on the members: see `assembly/peers.ts`.
  for (const name of ["listen", "etcdListen"] as const) {
    const address = parseHostPort(config.word(name));
    if (address === undefined || isLoopback(address.host)) continue;
    const why = "tokens would cross the network unencrypted; set --tls-cert and --tls-key, or " +
      "--plaintext-tokens if a TLS proxy or a service mesh encrypts the traffic";
    throw refuse(config, name, why);
  }
}

function refuseHalfPairs(config: ServerConfig): void {
  const pairs = [
    ["tlsCert", "tlsKey"],
    ["tlsKey", "tlsCert"],
    ["peerTlsCert", "peerTlsKey"],
    ["peerTlsKey", "peerTlsCa"],
    ["peerTlsCa", "peerTlsCert"],
    ["peerTlsMode", "peerTlsCert"],
    ["previousClusterSecretFile", "clusterSecretFile"],
    ["etcdAdvertise", "etcdListen"],
    ["etcdClientCa", "etcdListen"],
    ["etcdClientCa", "tlsCert"],
    ["etcdDefaultToken", "etcdListen"],
    // Without a root token, every client would have all permissions.
    ["etcdDefaultToken", config.text("accessToken") ? "accessToken" : "accessTokenFile"],
    ["jwtIssuersFile", config.text("accessToken") ? "accessToken" : "accessTokenFile"],
  ] as const;
  for (const [given, missing] of pairs) {
    const isGiven = config.text(given) !== (given === "peerTlsMode" ? "auto" : undefined);
    if (!isGiven || config.text(missing) !== undefined) continue;
    throw refuse(config, given, `${missing} is missing`);
  }
  const segmentSizeBytes = config.number("logSegmentSize");
  if (segmentSizeBytes % frameAlignmentBytes !== 0) {
    throw refuse(config, "logSegmentSize", `expected a multiple of ${frameAlignmentBytes}`);
  }
}

/** Returns the error for a setting that cannot be used. It shows the value and its source. */
export function refuse(config: ServerConfig, name: SettingName, why: string): ConfigError {
  return new ConfigError(
    "invalid_config",
    `Cannot use ${name}=${config.word(name)} (${config.source(name)}): ${why}`,
  );
}

function oneLine(text: string): string {
  return text.replaceAll(/\s+/g, " ");
}

/**
 * Reads the settings of archives: their URLs, and this node's part of the backup policy.
 *
 * The `--backup-*` settings apply to all archives, and a URL's parameters override them for one:
 * `s3://shop/yearly?keep=3650d&full=0+3+1+1+*`. Defaults are left out, so that they never override a stored policy.
 *
 * @module
 */
import { Cron } from "npm:croner@11.2.3";
import type { ArchiveSettings, BackupPolicy } from "../node/mod.ts";
import { keepHint, parseKeepMs } from "../formats/durations.ts";
import { policyParameters, splitUrls } from "./archive_url.ts";
import { ConfigError, type ServerConfig } from "./config.ts";
import { withoutSecrets } from "./values.ts";
import type { SettingName } from "./settings.ts";
import { ignoring } from "../../storage/env/mod.ts";

/** The limits of expiry. */
export interface KeepTerms {
  /** The recovery window; absent if it is unknown. */
  readonly keepMs?: number;
  readonly keepFullCount: number;
}

/** An archive of `--archive`. */
export interface ArchiveSetup extends ArchiveSettings {
  /** Without the parameters of the policy. */
  readonly url: string;
}

type PartialPolicy = { -readonly [Field in keyof BackupPolicy]?: BackupPolicy[Field] };

/** The setting of each schedule. Its URL parameter is named like the job. */
const scheduleSettings = {
  full: "backupFull",
  differential: "backupDifferential",
  incremental: "backupIncremental",
  drill: "backupDrill",
} as const;

type ScheduledJob = keyof typeof scheduleSettings;
const scheduledJobs = Object.keys(scheduleSettings) as readonly ScheduledJob[];

const neverOccurs = 'never occurs; correct the date, or write "never" to turn the job off';

/** Reads the settings that apply to every archive. @throws {ConfigError} */
export function readArchiveSettings(config: ServerConfig): ArchiveSettings {
  const isExplicit = (name: SettingName): boolean => config.source(name) !== "default";
  const flags: PartialPolicy = {};
  for (const job of scheduledJobs) {
    const name = scheduleSettings[job];
    if (isExplicit(name)) flags[job] = checkedCron(config, name, config.word(name));
  }
  if (isExplicit("backupKeep")) flags.keepMs = config.number("backupKeep");
  if (isExplicit("backupKeepFull")) flags.keepFullCount = config.number("backupKeepFull");
  return {
    everyMs: config.number("archiveEvery"),
    backlogBytesMax: config.number("archiveBacklog"),
    bytesPerSecond: config.number("backupIoMax"),
    flags,
    nextTime,
  };
}

/** Reads `--archive`. @throws {ConfigError} */
export function readArchives(config: ServerConfig): readonly ArchiveSetup[] {
  const urls = splitUrls(config.text("archive"));
  const settings = readArchiveSettings(config);
  return urls.map((given) => {
    const [place, query = ""] = given.split(/\?(.*)/s);
    if (!/^(file:|s3:\/\/)./.test(place)) {
      throw refuse(
        config,
        "archive",
        "expected file:///PATH or s3://BUCKET/PREFIX, or a path that begins with / or ./",
      );
    }
    const rest = new URLSearchParams(query);
    const urlParameters = readUrlPolicy(config, rest);
    for (const name of policyParameters) rest.delete(name);
    return { ...settings, urlParameters, url: rest.size === 0 ? place : `${place}?${rest}` };
  });
}

/**
 * Refuses different URLs that the cluster would know by one name, because only one of them would get any data.
 *
 * @throws {ConfigError} `invalid_config`.
 */
export function checkTargets(
  archives: readonly { readonly target: string; readonly url: string }[],
): void {
  for (const { target, url } of archives) {
    if (archives.every((other) => other.target !== target || other.url === url)) continue;
    throw new ConfigError(
      "invalid_config",
      `Cannot use --archive: two URLs name ${target}; remove the first, which has had no effect, ` +
        "or give it another prefix",
    );
  }
}

/** Refuses a schedule that never occurs. @throws {ConfigError} `invalid_config`. */
export function checkSchedules(config: ServerConfig, nowMs: number): void {
  for (const job of impossibleJobs(readArchiveSettings(config).flags, nowMs)) {
    throw refuse(config, scheduleSettings[job], `the schedule ${neverOccurs}`);
  }
  for (const { urlParameters = {} } of readArchives(config)) {
    const [job] = impossibleJobs(urlParameters, nowMs);
    if (job !== undefined) throw refuse(config, "archive", `the ${job} schedule ${neverOccurs}`);
  }
}

/** Tells whether a text is "never", or a cron expression that occurs after a time. */
export function isUsableSchedule(text: string, afterMs: number): boolean {
  return ignoring(Error, () => text === "never" || nextTime(text, afterMs) !== undefined) ?? false;
}

function impossibleJobs(policy: PartialPolicy, nowMs: number): ScheduledJob[] {
  return scheduledJobs.filter((job) => !isUsableSchedule(policy[job] ?? "never", nowMs));
}

function readUrlPolicy(config: ServerConfig, given: URLSearchParams): PartialPolicy {
  const repeated = [...given.keys()].find((name) => given.getAll(name).length > 1);
  if (repeated !== undefined) throw refuse(config, "archive", `${repeated} is given twice`);
  const policy: PartialPolicy = {};
  for (const job of scheduledJobs) {
    const text = given.get(job);
    if (text !== null) policy[job] = checkedCron(config, "archive", text);
  }
  const keep = given.get("keep");
  if (keep !== null) {
    policy.keepMs = parseKeepMs(keep);
    const why = `keep=${keep} is not a duration such as 30d${keepHint(keep)}`;
    if (policy.keepMs === undefined) throw refuse(config, "archive", why);
  }
  const count = given.get("keep_full");
  if (count !== null) {
    policy.keepFullCount = Number(count);
    const why = `keep_full=${count} is not a number from 1 to 999`;
    if (!/^[1-9]\d{0,2}$/.test(count)) throw refuse(config, "archive", why);
  }
  return policy;
}

function checkedCron(config: ServerConfig, setting: SettingName, text: string): string {
  try {
    if (text !== "never") nextTime(text, 0);
    return text;
  } catch {
    const why =
      `${text} is not a cron expression such as "0 3 * * 0" (minute, hour, day, month, weekday)`;
    throw refuse(config, setting, why);
  }
}

/** Returns the next time of a cron expression. @throws if the expression is malformed. */
export function nextTime(cron: string, afterMs: number): number | undefined {
  return new Cron(cron, { paused: true, mode: "5-part" }).nextRun(new Date(afterMs))?.getTime();
}

function refuse(config: ServerConfig, name: SettingName, why: string): ConfigError {
  const given = config.word(name);
  const shown = name === "archive" ? splitUrls(given).map(withoutSecrets).join(",") : given;
  const message = `Cannot use ${name}=${shown} (${config.source(name)}): ${why}`;
  return new ConfigError("invalid_config", message);
}

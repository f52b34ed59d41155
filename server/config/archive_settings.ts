/**
 * Reads the fields about archives: their URLs, and the schedule of backups.
 *
 * The fields count for all archives. One that needs another schedule has it in its URL:
 * `s3://shop/yearly?keep=3650d&full=0+3+1+1+*`.
 *
 * @module
 */
import { Cron } from "npm:croner@11.0.0";
import type { BackupSchedule, NextTime } from "../node/mod.ts";
import { durationHint, parseDurationMs } from "../wire/durations.ts";
import { splitUrls } from "./archive_url.ts";
import { ConfigError, type ServerConfig } from "./config.ts";
import { withoutSecrets } from "./values.ts";
import type { SettingName } from "./settings.ts";

/** The part of an archive that `expire` leaves. */
export interface KeepTerms {
  /** Time before the newest moment. */
  readonly keepMs: number;
  readonly keepFullCount: number;
}

/** An archive that the node is to work for. */
export interface ArchiveSetup {
  /** Without the parameters of the schedule. */
  readonly url: string;
  readonly everyMs: number;
  readonly backlogBytesMax: number;
  readonly schedule: BackupSchedule;
}

/** Parameters of a URL, by the field in whose place they stand. */
const parameters = {
  backupFull: "full",
  backupDifferential: "differential",
  backupIncremental: "incremental",
  backupDrill: "drill",
  backupKeep: "keep",
  backupKeepFull: "keep_full",
} as const;

const timesNames = [
  "backupFull",
  "backupDifferential",
  "backupIncremental",
  "backupDrill",
] as const;
type TimesName = typeof timesNames[number];

const neverOccurs = 'never occurs; correct the date, or write "never" to turn the job off';

/**
 * Reads the fields about archives.
 *
 * @throws {ConfigError} for the first error.
 */
export function readArchives(config: ServerConfig): readonly ArchiveSetup[] {
  const urls = splitUrls(config.text("archive"));
  // A wrong schedule is told before it is needed.
  const fallback = scheduleOf(config, new URLSearchParams());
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
    const schedule = query === "" ? fallback : scheduleOf(config, rest);
    for (const name of Object.values(parameters)) rest.delete(name);
    return {
      url: rest.size === 0 ? place : `${place}?${rest}`,
      everyMs: config.number("archiveEvery"),
      backlogBytesMax: config.number("archiveBacklog"),
      schedule,
    };
  });
}

/**
 * Describes the archive settings that have no effect. They are not errors, because earlier releases started with them.
 *
 * @param archives With their complete URLs, and the names by which the cluster knows them.
 */
export function archiveWarnings(
  archives: readonly (Pick<ArchiveSetup, "url" | "schedule"> & { readonly target: string })[],
  nowMs: number,
): string[] {
  const usedUrls = new Map(archives.map(({ target, url }) => [target, url]));
  return archives.flatMap(({ target, url, schedule }) => {
    const used = usedUrls.get(target);
    if (used !== url) {
      return `nothing is archived to ${url}: ${used} has the same bucket and prefix, and only the last one is used; ` +
        "give the unused archive another prefix";
    }
    return impossibleJobs(schedule, nowMs)
      .map((name) => `the ${parameters[name]} schedule of ${target} ${neverOccurs}`);
  });
}

/**
 * Refuses a schedule that never occurs. Only for a new data folder: an upgraded node must still start.
 *
 * @throws {ConfigError} `invalid_config`.
 */
export function checkSchedules(config: ServerConfig, nowMs: number): void {
  const [field] = impossibleJobs(scheduleOf(config, new URLSearchParams()), nowMs);
  if (field !== undefined) throw refuse(config, field, `the schedule ${neverOccurs}`);
  const [name] = readArchives(config).flatMap(({ schedule }) => impossibleJobs(schedule, nowMs));
  if (name !== undefined) {
    throw refuse(config, "archive", `the ${parameters[name]} schedule ${neverOccurs}`);
  }
}

function impossibleJobs(schedule: BackupSchedule, nowMs: number): TimesName[] {
  return timesNames.filter((name) => {
    const nextTime = schedule[parameters[name]];
    return nextTime !== undefined && nextTime(nowMs) === undefined;
  });
}

function scheduleOf(config: ServerConfig, given: URLSearchParams): BackupSchedule {
  const timesOf = (name: TimesName): NextTime | undefined => {
    const parameter = given.get(parameters[name]);
    const text = parameter ?? config.word(name);
    try {
      return text === "never" ? undefined : nextTimeOf(text);
    } catch {
      const why =
        `${text} is not a cron expression such as "0 3 * * 0" (minute, hour, day, month, weekday)`;
      throw refuse(config, parameter === null ? name : "archive", why);
    }
  };
  const keep = given.get(parameters.backupKeep);
  const keepMs = keep === null ? config.number("backupKeep") : parseDurationMs(keep);
  if (keepMs === undefined) {
    throw refuse(
      config,
      "archive",
      `keep=${keep} is not a duration such as 30d${durationHint(keep ?? "")}`,
    );
  }
  const count = given.get(parameters.backupKeepFull);
  if (count !== null && !/^[1-9]\d{0,2}$/.test(count)) {
    throw refuse(config, "archive", `keep_full=${count} is not a number from 1 to 999`);
  }
  return {
    full: timesOf("backupFull"),
    differential: timesOf("backupDifferential"),
    incremental: timesOf("backupIncremental"),
    drill: timesOf("backupDrill"),
    keepMs,
    keepFullCount: count === null ? config.number("backupKeepFull") : Number(count),
    bytesPerSecond: config.number("backupIoMax"),
  };
}

/** Returns the times of a cron expression. @throws if it is none. */
function nextTimeOf(expression: string): NextTime {
  const cron = new Cron(expression, { paused: true, mode: "5-part" });
  return (afterMs) => cron.nextRun(new Date(afterMs))?.getTime();
}

function refuse(config: ServerConfig, name: SettingName, why: string): ConfigError {
  const given = config.word(name);
  const shown = name === "archive" ? splitUrls(given).map(withoutSecrets).join(",") : given;
  const message = `Cannot use ${name}=${shown} (${config.source(name)}): ${why}`;
  return new ConfigError("invalid_config", message);
}

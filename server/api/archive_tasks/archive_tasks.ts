/**
 * Work on an archive that needs no cluster. A node runs it as a job, and the command line by itself if it is
 * given a URL.
 *
 * @module
 */
import {
  type ArchiveObserver,
  checkStore,
  createLongTermBackup,
  EncryptedStore,
  type ObjectDamage,
  probeRestore,
  readThreats,
  RecoveryTargets,
  type Scratch,
  versionOfWallTime,
  withCopies,
  withObserver,
  withSelectedLogs,
} from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import {
  flag,
  givenMoment,
  integerText,
  keepDuration,
  textField,
  unreadable,
  type ValuesOf,
} from "../../formats/fields.ts";
import { timeText } from "../../formats/times.ts";
import { nextTime } from "../../config/archive_settings.ts";
import { settingBounds, settingDefault } from "../../config/settings.ts";
import { dropManually, expireManually, type ExpiryTools } from "./manual_expiry.ts";
import { runVerification, type VerifyingCluster } from "./verification.ts";

/** The kinds of work. */
export const archiveTasks = ["verify", "expire", "keep", "check"] as const;

/** One of {@linkcode archiveTasks}. */
export type ArchiveTask = typeof archiveTasks[number];

/** It becomes a path in the store, so no part of it is `.` or `..`. */
const pastPattern = /^\.*[\w-][\w.-]*(?:\/kept\/\w[\w.-]*)?$/;

/** The name of a past, or of a moment that is kept in it. */
export const pastName = textField(
  "a timeline of the archive, as listed by `ankylo backup`",
  (given) => pastPattern.test(given) ? given : undefined,
);

/** Parameters of the work. */
export const taskQuery = {
  name: textField(
    "up to 63 letters, digits and . _ -",
    (given) => /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(given) ? given : undefined,
  ),
  at: givenMoment,
  keep: keepDuration(),
  keep_full: integerText(...settingBounds("backupKeepFull")),
  past: pastName,
  drop_past: pastName,
  dry_run: flag,
};

/** The parameters that each task reads. A backup or a drill reads none. */
const parametersOfTasks: Readonly<Record<string, readonly string[] | undefined>> = {
  verify: ["past"],
  expire: ["keep", "keep_full", "past", "drop_past", "dry_run"],
  keep: ["name", "at", "past"],
  check: ["past"],
} satisfies Record<ArchiveTask, readonly (keyof typeof taskQuery)[]>;

/** Refuses the parameters that a job would not read. @throws {RequestError} `invalid_request`. */
export function checkTaskParameters(type: string, given: ValuesOf<typeof taskQuery>): void {
  const isDrop = type === "expire" && given.drop_past !== undefined;
  const read = isDrop ? ["drop_past", "dry_run"] : parametersOfTasks[type] ?? [];
  for (const [parameter, value] of Object.entries(given)) {
    if (value === undefined || value === false || read.includes(parameter)) continue;
    throw unreadable(
      { parameter },
      `it does not apply to ${isDrop ? "drop_past" : `type=${type}`}`,
    );
  }
}

/** The means for the work. */
export interface TaskTools extends ExpiryTools {
  /** Returns a place for pieces of the log that are looked at. */
  scratch(): Scratch;
  /** The past that is meant if the parameters do not say it: the one of the cluster. */
  readonly past?: string;
  /** The timeline from which that cluster has its data. */
  readonly source?: string;
  /** The damage that the cluster knows. */
  readonly damaged?: readonly ObjectDamage[];
  /** Receives the damage that the work meets. By default, the store's observer does. */
  readonly observer?: ArchiveObserver;
  readonly cluster?: VerifyingCluster;
  onProgress?(progress: { readonly doneBytes: number; readonly totalBytes: number }): void;
}

/**
 * Does the work, and returns its result as plain JSON.
 *
 * @throws {RequestError} `invalid_request` for a parameter that is missing.
 * @throws {ArchiveError}
 */
export async function runArchiveTask(
  task: ArchiveTask,
  tools: TaskTools,
  given: ValuesOf<typeof taskQuery>,
): Promise<object> {
  const { clock, onProgress, observer } = tools;
  const store = observer ? withObserver(tools.store, observer) : tools.store;
  const { name, past } = given;
  switch (task) {
    case "verify": {
      const encrypted = tools.store instanceof EncryptedStore ? tools.store : undefined;
      return await runVerification({ ...tools, store, encrypted }, past);
    }
    case "expire": {
      const isDryRun = given.dry_run === true;
      const dropped = given.drop_past;
      if (dropped !== undefined) return await dropManually(tools, { timeline: dropped, isDryRun });
      const { keep: keepMs = tools.terms?.keepMs, keep_full: count } = given;
      if (keepMs === undefined) throw missing("keep", "the length of the recovery window");
      const request = {
        store,
        clock,
        timeline: past ?? tools.past,
        source: tools.source,
        damaged: tools.damaged,
        isSingleTimeline: past !== undefined,
        keepMs,
        keepFullCount: count ?? tools.terms?.keepFullCount ?? settingDefault("backupKeepFull"),
        isDryRun,
      };
      return await expireManually(tools, request);
    }
    case "keep": {
      if (name === undefined) throw missing("name", "the name under which it is kept");
      const at = given.at?.isTime === true
        ? await versionOfWallTime(store, {
          wallMicros: given.at.micros,
          mayBeCommitTime: given.at.mayBeCommitTime,
          timeline: past,
        })
        : given.at?.micros;
      const targets = await RecoveryTargets.read({
        store,
        past: past ?? (at === undefined ? tools.past : undefined),
        own: tools.past,
      });
      const { timeline: { folder }, version } = await targets.resolve(at);
      const request = { store, clock, name, timeline: folder.slice(0, -1), version, onProgress };
      const { sizeBytes } = await createLongTermBackup({
        ...request,
        store: withCopies(store),
        scratch: tools.scratch(),
      });
      return { name, time: timeText(version), sizeBytes };
    }
    case "check": {
      const checked = await checkStore({ store, clock });
      const remarks = [...checked.remarks, ...await probeContents({ ...tools, store }, past)];
      // A cluster's archiver knows more, and adds its own list.
      if (tools.past !== undefined) return { ...checked, remarks };
      const threats = await readThreats(store, {
        past,
        nowMs: clock.wallMicros() / 1_000,
        nextTime,
      });
      return { ...checked, remarks, threats };
    }
  }
}

/** Samples what a restore reads, and returns warnings. Only the cluster itself must have the keys. */
async function probeContents(tools: TaskTools, past = tools.past): Promise<readonly string[]> {
  try {
    const store = await withSelectedLogs(tools.store);
    await probeRestore({ store, clock: tools.clock, scratch: tools.scratch(), timeline: past });
    return [];
  } catch (error) {
    const lacksKey = error instanceof Error && "code" in error && error.code === "key_missing";
    if (!lacksKey || tools.past !== undefined) throw error;
    return [
      `Its contents were not read: give --encryption-key-file or --key-file. ${error.message}`,
    ];
  }
}

/** Returns a time as RFC 3339 text; null for none. */
export function timeOrNull(version: number | undefined): string | null {
  return version === undefined ? null : timeText(version);
}

function missing(parameter: string, meaning: string): RequestError {
  const message = `Missing parameter ${parameter}: ${meaning}`;
  return new RequestError("invalid_request", message, { parameter });
}

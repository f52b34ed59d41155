/**
 * Interprets the `--to` of a restore: a time, a versionstamp, the name of a restore point, or `latest`.
 * `RecoveryTargets` chooses the timeline, and this file words its refusals as options to pass.
 *
 * @module
 */
import {
  describeNearest,
  getRestorePoint,
  listRestorePoints,
  type PendingLogChoice,
  type Period,
  type RecoveryTargets,
  type ResolvedSource,
  resolveSource,
  restorableEnd,
  type TargetScope,
  TimelineChoiceError,
  type TimelineInventory,
  timelineOf,
} from "../../node/mod.ts";
import { timelineUrl } from "../../config/archive_url.ts";
import { versionstampText } from "../../formats/times.ts";
import { type PlacedTime, placeTime } from "./archive_clock.ts";
import { versionsAdvice } from "./archive_options.ts";
import { CliError } from "../support/cli_error.ts";
import { localTimeText, readMoment, withLocalTimes } from "../support/moment_argument.ts";
import { shellWord } from "../support/output.ts";

/** The archive does not reach a recovery target, as opposed to having several meanings for it. */
export class UncoveredError extends CliError {
  constructor(message: string) {
    super("not_covered", message);
  }
}

/** An open archive. */
export interface OpenArchive extends TargetScope {
  /** The URL, without secrets. */
  readonly target: string;
  /** The URL for commands that are printed: with endpoint, region and addressing style. */
  readonly url?: string;
}

/** A restorable recovery target. */
export interface FoundMoment extends PlacedTime {
  /** The timeline through whose history it is read. */
  readonly past: TimelineInventory;
  /** For `latest`: descriptions of later writes that it lacks. */
  readonly missing: readonly string[];
  /** The earlier timelines that this one is not known to continue. */
  readonly unrelated: readonly TimelineInventory[];
}

/** A period, and the version that the target has in it. */
type Candidate = Period & PlacedTime;

/** Resolves a recovery target. @throws {CliError} `invalid_usage`, `not_covered`. @throws {ArchiveError} */
export async function findMoment(
  archive: OpenArchive,
  text: string,
  pendingLogs: PendingLogChoice = {},
): Promise<FoundMoment & Omit<ResolvedSource, "target">> {
  const asked = readMoment(text, Date.now());
  const pick = async (targets: RecoveryTargets, scope: TargetScope) => {
    const moment = await chooseMoment({ ...archive, ...scope }, targets, { text, asked });
    return { timeline: moment.past, version: moment.version, moment };
  };
  const { target, ...source } = await resolveSource(archive, { ...pendingLogs, pick });
  return { ...target.moment, ...source };
}

async function chooseMoment(
  archive: OpenArchive,
  targets: RecoveryTargets,
  { text, asked }: { readonly text: string; readonly asked: ReturnType<typeof readMoment> },
): Promise<FoundMoment> {
  const periods = targets.periods.filter(({ restorableSpans }) => restorableSpans.length > 0);
  if (periods.length === 0) {
    const reason = `there is no complete full backup in ${archive.past ?? "it"}` +
      versionsAdvice(archive.target);
    throw new UncoveredError(`Cannot restore from ${archive.target}: ${reason}`);
  }
  // A name such as "yesterday" takes precedence over the time that it spells.
  const name = asked.kind === "latest" ? undefined : asked.name;
  const candidates = name === undefined
    ? []
    : await findPoint(archive, pointPeriods(targets), name);
  const isPoint = candidates.length > 0;
  try {
    if (asked.kind === "latest") {
      const { timeline, version, missing, concurrent = [] } = await targets.latest();
      await refuseShadowed(archive, periods, { text, version });
      const lacking = [...missing, ...concurrent].map(withLocalTimes);
      return { past: timeline, version, missing: lacking, unrelated: [] };
    }
    if (asked.kind === "point" && !isPoint) throw await unknownPoint(archive, periods, asked.name);
    const wanted = {
      text,
      version: asked.kind === "point" || isPoint ? candidates[0].version : asked.version,
    };
    if (!isPoint) {
      await refuseShadowed(archive, periods, wanted);
      for (const period of periods) {
        candidates.push({ ...period, ...await placeTime(archive.store, period, wanted) });
      }
    }
    const chosen = targets.choose(candidates);
    if (chosen === undefined) throw uncovered(wanted.version, candidates);
    const { timeline: past, version, clockNote, isAmbiguous } = chosen;
    if (isAmbiguous) {
      throw new CliError(
        "not_covered",
        `The time is ambiguous, so give a versionstamp: ${clockNote}`,
      );
    }
    return { past, version, clockNote, missing: [], unrelated: targets.unrelatedTo(past) };
  } catch (error) {
    if (!(error instanceof TimelineChoiceError)) throw error;
    const message = `${withLocalTimes(error.reason)}; choose ${
      choicesText(archive, error.choices)
    }`;
    throw new CliError("not_covered", message);
  }
}

/** Returns the options that select each of some timelines. */
export function choicesText(archive: OpenArchive, timelines: readonly TimelineInventory[]): string {
  return timelines
    .map((one) => `${fromOption(archive, one.folder)} (up to ${localTimeText(restorableEnd(one))})`)
    .join(" or ");
}

function fromOption({ target, url = target }: OpenArchive, folder: string): string {
  return `--from ${shellWord(timelineUrl(url, `${timelineOf(folder)}/`))}`;
}

/** A long-term backup has its restore point in its last folder, even if the version precedes that promotion. */
function pointPeriods({ periods }: RecoveryTargets): Period[] {
  return periods.map((period) => {
    const { folder, restorableSpans } = period.timeline;
    return folder === period.folder ? { ...period, restorableSpans } : period;
  }).filter(({ restorableSpans }) => restorableSpans.length > 0);
}

/** Returns the periods that may have a restore point's version: those of its timeline. None for an unknown name. */
async function findPoint(
  archive: OpenArchive,
  periods: readonly Period[],
  name: string,
): Promise<Candidate[]> {
  const found: { readonly timeline: string; readonly version: number }[] = [];
  for (const { folder, through } of periods) {
    const version = (await getRestorePoint(archive.store, folder, name))?.version;
    if (version !== undefined && version <= through) {
      found.push({ timeline: timelineOf(folder), version });
    }
  }
  // A running cluster means the newest timeline of its own history that has the name.
  const history = periods.find(({ folder }) => folder === `${archive.own}/`)?.timeline.history ??
    [];
  const points =
    history.map(({ folder, through }) =>
      found.filter(({ timeline, version }) => timeline === timelineOf(folder) && version <= through)
    ).findLast(({ length }) => length > 0) ?? found;
  const choices = new Set(points.map(({ timeline, version }) => {
    const options = `${fromOption(archive, timeline)} --to ${versionstampText(version)}`;
    return `${options} (${localTimeText(version)})`;
  }));
  if (choices.size > 1) {
    const message = `Ambiguous restore point: ${choices.size} are named ${name}; choose `;
    throw new CliError("not_covered", message + [...choices].join(" or "));
  }
  return periods.filter(({ folder }) => timelineOf(folder) === points.at(0)?.timeline)
    .map((period) => ({ ...period, version: points[0].version }));
}

/** Refuses a time, or `latest`, that is also the name of a long-term backup of another version. */
async function refuseShadowed(
  { store }: OpenArchive,
  periods: readonly Period[],
  { text, version }: { readonly text: string; readonly version: number },
): Promise<void> {
  const kept = periods.findLast(({ folder }) => folder.endsWith(`/kept/${text}/`));
  const point = kept && await getRestorePoint(store, kept.folder, text);
  if (point === undefined || point.version === version) return;
  const message = `Ambiguous recovery target: ${text} is also the name of a kept backup; choose ` +
    `--to "${localTimeText(point.version)}" for that backup, or --to "${localTimeText(version)}"`;
  throw new CliError("not_covered", message);
}

async function unknownPoint(
  { store }: OpenArchive,
  periods: readonly Period[],
  name: string,
): Promise<CliError> {
  const names = new Set<string>();
  for (const { folder, through } of periods.toReversed()) {
    for (const point of await listRestorePoints(store, folder)) {
      if (point.version <= through) names.add(point.name);
    }
  }
  const known = names.size === 0
    ? "the archive has no restore points"
    : `available names include ${[...names].slice(0, 10).join(", ")}`;
  return new CliError("not_covered", `Restore point ${name} not found: ${known}`);
}

function uncovered(asked: number, candidates: readonly Candidate[]): UncoveredError {
  const { version, clockNote } = candidates[candidates.length - 1];
  return new UncoveredError(
    `Cannot restore to ${localTimeText(asked)}: the archive has no such recovery point; ` +
      withLocalTimes(describeNearest(candidates, version)) + (clockNote ? `; ${clockNote}` : ""),
  );
}

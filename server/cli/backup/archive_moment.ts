/**
 * The place of a moment in an archive: the past that has it, and its version.
 *
 * @module
 */
import {
  getRestorePoint,
  listRestorePoints,
  listTimelineRecords,
  type ObjectStore,
  readInventory,
  type TimelineInventory,
  unrelatedTimelines,
  whyNotLatest,
} from "../../node/mod.ts";
import { timelineUrl } from "../../config/archive_url.ts";
import { versionstampText } from "../../wire/times.ts";
import { type PlacedTime, placeTime } from "./archive_clock.ts";
import { CliError } from "../support/cli_error.ts";
import { localTimeText, readMoment } from "../support/moment_argument.ts";
import { shellWord } from "../support/output.ts";

const quietMicros = 120_000_000;

/** The archive does not reach a recovery target, as opposed to having several meanings for it. */
export class UncoveredError extends CliError {
  constructor(message: string) {
    super("not_covered", message);
  }
}

/** An open archive. */
export interface OpenArchive {
  readonly store: ObjectStore;
  /** The URL, without secrets. */
  readonly target: string;
  /** The URL for commands that are printed: with endpoint, region and addressing style. */
  readonly url?: string;
  /** The only past to be looked at, if the URL names one. */
  readonly past?: string;
  /** The past of the running cluster that was asked for its archive. */
  readonly own?: string;
}

/** A moment that the archive has. */
export interface FoundMoment extends PlacedTime {
  /** The past that has it; its folder ends with "/". */
  readonly past: TimelineInventory;
}

/**
 * Surveys the pasts of an archive in which a moment is looked for, the best place last: that is the cluster's own
 * past, or else the newest.
 *
 * @throws {ArchiveError}
 */
export async function surveyPasts(
  { store, past, own }: OpenArchive,
): Promise<readonly TimelineInventory[]> {
  const pasts = await readInventory(store, {
    prefix: past === undefined ? "" : `${past}/`,
  });
  const isOwn = ({ folder }: TimelineInventory) => folder === `${own}/`;
  return [...pasts.filter((other) => !isOwn(other)), ...pasts.filter(isOwn)];
}

/**
 * Finds a moment.
 *
 * @param text As `readMoment` takes it.
 * @throws {CliError} `invalid_usage`; `not_covered` with the nearest moments that there are. @throws {ArchiveError}
 */
export async function findMoment(
  archive: OpenArchive,
  text: string,
): Promise<FoundMoment> {
  const { store, target } = archive;
  let asked = readMoment(text, Date.now());
  const pasts = (await surveyPasts(archive)).filter(({ restorableSpans }) =>
    restorableSpans.length > 0
  );
  if (pasts.length === 0) {
    // Its error says more, if the archive began without a key.
    await listTimelineRecords(store);
    const place = archive.past ?? "it";
    const message = `Cannot restore from ${target}: there is no complete full backup in ${place}`;
    throw new UncoveredError(message);
  }
  if (asked.kind === "version" && asked.name !== undefined) {
    const { name } = asked;
    for (const { folder } of pasts) {
      if (await getRestorePoint(store, folder, name) !== undefined) asked = { kind: "point", name };
    }
  }
  if (asked.kind !== "point") await refuseShadowed(archive, pasts, text);
  if (asked.kind === "latest") {
    const past = pasts.find(({ folder }) => folder === `${archive.own}/`) ??
      latestOf(pasts);
    const end = endOf(past.restorableSpans);
    // A quiet cluster writes once a minute.
    const isAlive = ({ restorableSpans }: TimelineInventory) =>
      endOf(restorableSpans) > end - quietMicros;
    const isBeside = ({ restorableSpans }: TimelineInventory) =>
      endOf(restorableSpans) > past.restorableSpans[0].from;
    refuseDoubt(
      archive,
      past,
      pasts.filter((other) => isAlive(other) && isBeside(other)),
    );
    const unrelated = await unrelatedTo(archive, past);
    if (unrelated.length > 0) {
      const message =
        `Ambiguous timeline: ${past.folder} is not known to continue the earlier ones, ` +
        "which happens when a node restarts with an empty data directory; choose " +
        `${choicesText(archive, [...unrelated, past])}`;
      throw new CliError("not_covered", message);
    }
    const omission = archive.past === undefined && past.folder !== `${archive.own}/` &&
      await whyNotLatest(store, { folder: past.folder, end });
    if (omission) throw new CliError("not_covered", omission);
    return { past, version: end };
  }
  const { version, among } = asked.kind === "version"
    ? { version: asked.version, among: pasts }
    : await findPoint(archive, pasts, asked.name);
  const placed: FoundMoment[] = [];
  for (const past of among) {
    const time = asked.kind === "version"
      ? await placeTime(store, past, { text, version })
      : { version };
    placed.push({ ...time, past });
  }
  const found = placed.filter(({ past, version }) =>
    past.restorableSpans.some(({ from, to }) => version >= from && version <= to)
  );
  const best = found.at(-1);
  if (best !== undefined) {
    refuseDoubt(archive, best.past, found.map(({ past }) => past));
    return best;
  }
  const { version: missing = version, clockNote } = placed.at(-1) ?? {};
  throw new UncoveredError(
    `Cannot restore to ${localTimeText(version)}: the archive has no such recovery point; ` +
      nearestText(among, missing) + (clockNote === undefined ? "" : `; ${clockNote}`),
  );
}

/**
 * Refuses a moment that two clusters have: both wrote into the archive at the same time, as when a restored copy was
 * started beside the old cluster. Nobody but the user knows which one is meant.
 *
 * @throws {CliError} `not_covered`.
 */
function refuseDoubt(
  archive: OpenArchive,
  { folder }: TimelineInventory,
  found: readonly TimelineInventory[],
): void {
  // What was kept is a copy of its past.
  const distinct = [...new Map(found.map((past) => [timelineOf(past.folder), past])).values()];
  if (distinct.length < 2 || folder === `${archive.own}/`) return;
  const message = `Ambiguous timeline: ${distinct.length} clusters were writing to the archive ` +
    `at that time; choose ${choicesText(archive, distinct)}`;
  throw new CliError("not_covered", message);
}

/** Refuses a time, or `latest`, that is also the name of a kept moment. @throws {CliError} `not_covered` */
async function refuseShadowed(
  archive: OpenArchive,
  pasts: readonly TimelineInventory[],
  text: string,
): Promise<void> {
  const folder = pasts.find(({ folder }) => folder.endsWith(`/kept/${text}/`))
    ?.folder;
  const point = folder === undefined
    ? undefined
    : await getRestorePoint(archive.store, folder, text);
  if (point === undefined) return;
  const asked = readMoment(text, Date.now());
  const version = asked.kind === "version" ? asked.version : endOf(latestOf(pasts).restorableSpans);
  if (version === point.version) return;
  const message = `Ambiguous recovery target: ${text} is also the name of a kept backup; choose ` +
    `--to "${localTimeText(point.version)}" for that backup, or --to ` +
    `"${localTimeText(version)}"`;
  throw new CliError("not_covered", message);
}

/** Returns the earlier timelines that one does not continue; none if the user has chosen it. */
export async function unrelatedTo(
  { store, past }: OpenArchive,
  { folder }: TimelineInventory,
): Promise<readonly TimelineInventory[]> {
  return past === undefined ? await unrelatedTimelines(store, folder) : [];
}

/** Returns the options that select each of some timelines. */
export function choicesText(
  archive: OpenArchive,
  pasts: readonly TimelineInventory[],
): string {
  return pasts.map(({ folder, restorableSpans }) =>
    `${fromOption(archive, folder)} (up to ${localTimeText(endOf(restorableSpans))})`
  ).join(" or ");
}

function fromOption({ target, url = target }: OpenArchive, folder: string): string {
  return `--from ${shellWord(timelineUrl(url, timelineOf(folder)))}`;
}

function timelineOf(folder: string): string {
  return folder.replace(/kept\/[^/]+\/$/, "");
}

/** Returns the past with the newest moment: a copy that was tried out a month ago is not the latest. */
function latestOf(pasts: readonly TimelineInventory[]): TimelineInventory {
  return pasts.reduce((best, past) =>
    endOf(past.restorableSpans) >= endOf(best.restorableSpans) ? past : best
  );
}

function endOf(restorableSpans: TimelineInventory["restorableSpans"]): number {
  return restorableSpans.at(-1)?.to ?? 0;
}

/** Returns the version of a restore point, and its past with what was kept of it: others may have the same time. */
async function findPoint(
  archive: OpenArchive,
  pasts: readonly TimelineInventory[],
  name: string,
): Promise<{ readonly version: number; readonly among: readonly TimelineInventory[] }> {
  const { store, own } = archive;
  const found: { readonly timeline: string; readonly version: number }[] = [];
  for (const { folder } of pasts) {
    const point = await getRestorePoint(store, folder, name);
    if (point !== undefined) found.push({ timeline: timelineOf(folder), version: point.version });
  }
  const owned = found.filter(({ timeline }) => timeline === `${own}/`);
  const candidates = owned.length > 0 ? owned : found;
  const choices = new Set(
    candidates.map(({ timeline, version }) =>
      `${fromOption(archive, timeline)} --to ${versionstampText(version)} (${
        localTimeText(version)
      })`
    ),
  );
  if (choices.size > 1) {
    const message = `Ambiguous restore point: ${choices.size} are named ${name}; choose ` +
      `${[...choices].join(" or ")}`;
    throw new CliError("not_covered", message);
  }
  if (choices.size === 1) {
    const [{ timeline, version }] = candidates;
    return {
      version,
      among: pasts.filter(({ folder }) => timelineOf(folder) === timeline),
    };
  }
  const names: string[] = [];
  for (const { folder } of pasts.toReversed()) {
    names.push(...(await listRestorePoints(store, folder)).map((other) => other.name));
  }
  const known = names.length === 0
    ? "the archive has no restore points"
    : `available names include ${names.slice(0, 10).join(", ")}`;
  throw new CliError("not_covered", `Restore point ${name} not found: ${known}`);
}

/** Names the moments around one that cannot be had. */
function nearestText(pasts: readonly TimelineInventory[], version: number): string {
  const spans = pasts.flatMap(({ restorableSpans }) => restorableSpans);
  const before = Math.max(...spans.map(({ to }) => to).filter((to) => to < version));
  const after = Math.min(...spans.map(({ from }) => from).filter((from) => from > version));
  return [
    before > 0 ? `the last one before it is ${localTimeText(before)}` : "there is none before it",
    after < Infinity ? `the first one after it is ${localTimeText(after)}` : "none after it",
  ].join(", ");
}

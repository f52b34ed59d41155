/**
 * Translates a time that a person names into a version of an archive, and explains the result.
 *
 * @module
 */
import {
  distinctVersions,
  type ObjectStore,
  type TimelineInventory,
  translateTime,
} from "../../node/mod.ts";
import { parseVersionstamp, timeText, versionstampText } from "../../formats/times.ts";
import { localTimeText, withLocalTimes } from "../support/moment_argument.ts";

/** A time in one timeline. */
export interface PlacedTime {
  readonly version: number;
  /** Set if the cluster's clock makes the version differ from the time, or leaves it in doubt. */
  readonly clockNote?: string;
  /** Set if the time has several meanings. `version` is then the earliest, and the note lists them. */
  readonly isAmbiguous?: boolean;
}

/** Smaller translations are not worth a note. */
const notedMicrosMin = 1_000;

/**
 * Returns the version of a time or a versionstamp.
 *
 * @param asked The text, and its value as `readMoment` returns it.
 * @throws {ArchiveError}
 */
export async function placeTime(
  store: ObjectStore,
  past: Pick<TimelineInventory, "folder" | "restorableSpans">,
  asked: { readonly text: string; readonly version: number },
): Promise<PlacedTime> {
  const text = asked.text.trim();
  const time = asked.version;
  if (parseVersionstamp(text) !== undefined || withLocalTimes(text) !== text) {
    return { version: time };
  }
  const { versions, corrected, hasSteps } = await translateTime(store, past, time);
  if (!hasSteps) return { version: time };
  const [version = corrected, ...others] = versions;
  const isMoved = Math.abs(version - time) >= notedMicrosMin;
  const isSingle = distinctVersions([...versions, corrected]).length === 1;
  if (!isMoved && isSingle) return { version };
  // Commands print commit times in these forms, to be pasted.
  const isCommitTime = time % 1_000 !== 0 && [localTimeText(time), timeText(time)].includes(text);
  if (isCommitTime && past.restorableSpans.some(({ from, to }) => from <= time && time <= to)) {
    const wall = isMoved ? `; as a time of day it is ${choice(version)}` : "";
    const clockNote = `the cluster's clock was changed: ${text} is taken as a commit time${wall}`;
    return { version: time, clockNote };
  }
  const meanings = [version, ...others].map(choice).join(" or ");
  const clockNote = `the cluster's clock was changed: ${localTimeText(time)} is ${meanings}`;
  return { version, clockNote, isAmbiguous: others.length > 0 };
}

function choice(version: number): string {
  return `versionstamp ${versionstampText(version)} (commit time ${localTimeText(version)})`;
}

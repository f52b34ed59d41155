/**
 * Passes what a command learns by reading an archive itself on to the clusters that write there.
 *
 * @module
 */
import {
  damagedCountMax,
  type EncryptedStore,
  ignoreArchiveError,
  isSurveyRequested,
  listLogAfter,
  type ObjectDamage,
  type ObjectStore,
  putDamageNotice,
  requestSurvey,
  timelineNames,
  trackedDamage,
} from "../../node/mod.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { atCommandEnd, type CliIo } from "../cli_io.ts";

/** Tells the cluster by a request, if the command has one. @param isDamage False for a gap. Never rejects. */
export type TellServer = (isDamage: boolean) => Promise<boolean>;

/** Only the newest timelines can have an archiver. */
const timelineCountMax = 8;
/** A timeline that was written within this time gets a request. A starting archiver lists the archive anyway. */
const recentMicros = 3_600_000_000;
/** A running archiver uploads at least once a minute. */
const liveMicros = 120_000_000;
const servedMsMax = 5_000;
const pollMs = 200;

/** Collects the findings of all reads from a store, and reports them when the command ends. */
export function reportFindings(io: CliIo, store: EncryptedStore, tellServer?: TellServer): void {
  let damaged = new Map<string, ObjectDamage>();
  let hasChanged = false;
  store.observer = {
    onDamage({ name, reason }): void {
      // With a key for an unencrypted archive, every object appears to be corrupt.
      if (store.usedKeyIds.size === 0 && reason.includes("it is not encrypted")) return;
      damaged.set(name, { name, reason });
      if (damaged.size < 16 * damagedCountMax) return;
      damaged = new Map(trackedDamage(damaged.values()).map((one) => [one.name, one]));
    },
    onChange: (): void => void (hasChanged = true),
  };
  atCommandEnd(io, async () => {
    const isDamage = damaged.size > 0;
    if (!isDamage && !hasChanged) return;
    if (await tellArchivers(store, trackedDamage(damaged.values())).catch(ignoreArchiveError)) {
      return;
    }
    if (await tellServer?.(isDamage) || !isDamage) return;
    io.writeError(
      "warning: the damage could not be recorded in the archive, so the cluster's status may not " +
        "show it: run `ankylo backup verify` on the cluster\n",
    );
  });
}

/** Writes the notices, and waits briefly until each running archiver has read them. @throws {ArchiveError} */
async function tellArchivers(store: ObjectStore, damaged: readonly ObjectDamage[]): Promise<true> {
  const clock = new SystemClock();
  for (const one of damaged) await putDamageNotice(store, one);
  const live: string[] = [];
  for (const timeline of (await timelineNames(store)).slice(-timelineCountMax)) {
    const nowMicros = clock.wallMicros();
    const folder = `${timeline}/`;
    const last = (await listLogAfter({ store, folder }, nowMicros - recentMicros)).segments.at(-1);
    if (last === undefined) continue;
    // An open request shows that nobody serves them.
    if (await isSurveyRequested(store, timeline)) continue;
    await requestSurvey(store, timeline);
    if (last.to > nowMicros - liveMicros) live.push(timeline);
  }
  // An older timeline has usually just been succeeded.
  const newest = live.at(-1);
  const deadlineMs = clock.monotonicMs() + servedMsMax;
  while (newest && clock.monotonicMs() < deadlineMs && await isSurveyRequested(store, newest)) {
    await clock.sleep(pollMs);
  }
  return true;
}

/**
 * Passes what a command learns by reading an archive itself on to the clusters that write there, and warns of what
 * has reached none.
 *
 * @module
 */
import {
  damagedCountMax,
  type EncryptedStore,
  ignoreArchiveError,
  isSurveyRequested,
  notifyArchivers,
  type ObjectDamage,
  type ObjectStore,
  readHistory,
  timelineOfObject,
  trackedDamage,
} from "../../node/mod.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { atCommandEnd, type CliIo } from "../cli_io.ts";

/** Tells the cluster by a request, if the command has one. @param isDamage False for a gap. Never rejects. */
export type TellServer = (isDamage: boolean) => Promise<boolean>;

const servedMsMax = 5_000;
const pollMs = 200;

/** Collects the findings of all reads from a store, and reports them when the command ends. */
export function reportFindings(io: CliIo, store: EncryptedStore, tellServer?: TellServer): void {
  let damaged = new Map<string, ObjectDamage>();
  const gapped = new Set<string>();
  let hasChanged = false;
  store.observer = {
    onDamage({ name, reason }): void {
      // With a key for an unencrypted archive, every object appears to be corrupt.
      if (store.usedKeyIds.size === 0 && reason.includes("it is not encrypted")) return;
      damaged.set(name, { name, reason });
      if (damaged.size < 16 * damagedCountMax) return;
      damaged = new Map(trackedDamage(damaged.values()).map((one) => [one.name, one]));
    },
    onChange(timeline): void {
      hasChanged = true;
      if (timeline !== undefined) gapped.add(timeline);
    },
  };
  atCommandEnd(io, async () => {
    const isDamage = damaged.size > 0;
    if (!isDamage && !hasChanged) return;
    const unheard = await tellArchivers(store, { damaged: trackedDamage(damaged.values()), gapped })
      .catch(ignoreArchiveError);
    if (unheard?.size === 0 || await tellServer?.(isDamage)) return;
    const why = unheard === undefined
      ? "the findings could not be recorded in the archive"
      : `no running cluster has responded to the findings in timeline ${[...unheard].join(", ")}`;
    io.writeError(
      `warning: ${why}, so the cluster's status may not show them: run \`ankylo backup verify\` ` +
        "on the cluster\n",
    );
  });
}

/**
 * Writes the notices, and waits briefly until the running archivers have read them.
 *
 * @param findings.gapped The timelines that have a gap in their recovery windows.
 * @returns The timelines whose findings no archiver has read.
 * @throws {ArchiveError}
 */
async function tellArchivers(
  store: ObjectStore,
  { damaged, gapped }: {
    readonly damaged: readonly ObjectDamage[];
    readonly gapped: ReadonlySet<string>;
  },
): Promise<ReadonlySet<string>> {
  const clock = new SystemClock();
  const live = await notifyArchivers(store, { damaged, nowMicros: clock.wallMicros() });
  const waiting = new Set(live);
  const withDamage = new Set(damaged.map(({ name }) => timelineOfObject(name)));
  const withGap = new Set(gapped);
  const deadlineMs = clock.monotonicMs() + servedMsMax;
  // Any other finding concerns the newest timeline. An older one has usually just been succeeded.
  const isHeard = (): boolean =>
    withDamage.size + withGap.size === 0 && !waiting.has(live.at(-1) ?? "");
  while (waiting.size > 0 && !isHeard() && clock.monotonicMs() < deadlineMs) {
    await clock.sleep(pollMs);
    for (const timeline of waiting) {
      if (await isSurveyRequested(store, timeline)) continue;
      waiting.delete(timeline);
      withGap.delete(timeline);
      for (const { folder } of await readHistory(store, timeline)) {
        withDamage.delete(timelineOfObject(folder));
      }
    }
  }
  return withDamage.union(withGap);
}

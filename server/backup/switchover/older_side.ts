/**
 * Refuses a switchover with a cluster before release 0.6.0, or one that is pinned to an earlier peer protocol.
 *
 * The procedure asks both clusters. An earlier `ankylo switchover` does not, so each cluster also reads what the archive
 * says about the other. An archive that cannot be read proves nothing, and later steps report it.
 *
 * @module
 */
import { ignoreArchiveError, type ObjectStore, registeredStandbys } from "../../../storage/mod.ts";
import { readLastSnapshot } from "../policy/archived_policy.ts";
import { olderSideError, switchoverProtocolMin } from "./switchover_steps.ts";

/** A standby registers every minute. An older registration may predate its upgrade, or its removal. */
const registrationMicrosMax = 300_000_000;

/**
 * On the primary: checks the registration of the successor.
 *
 * @param options.standbyId Without it, any standby of the timeline may be the successor.
 * @throws {SwitchoverError} `older_version`
 */
export async function refuseOlderStandby(
  store: ObjectStore,
  { timeline, standbyId, nowMicros }: {
    readonly timeline: string;
    readonly standbyId?: string;
    readonly nowMicros: number;
  },
): Promise<void> {
  const standbys = await registeredStandbys(store, nowMicros).catch(ignoreArchiveError) ?? [];
  const candidates = standbys.filter((one) =>
    nowMicros - one.publishedAt < registrationMicrosMax &&
    (standbyId === undefined ? one.timeline === timeline : one.clusterId === standbyId)
  );
  const isOlder = candidates.length > 0 &&
    candidates.every(({ protocol }) => (protocol ?? 0) < switchoverProtocolMin);
  if (isOlder) throw olderSideError("standby");
}

/**
 * On the standby: checks the release of the primary's archiver. The archive does not tell whether it is pinned.
 *
 * @throws {SwitchoverError} `older_version`
 */
export async function refuseOlderPrimary(store: ObjectStore, timeline: string): Promise<void> {
  const snapshot = await readLastSnapshot(store, timeline).catch(ignoreArchiveError);
  if (snapshot === undefined) return;
  // Every archiver begins with a snapshot, in which it marks its own archive since release 0.6.0.
  if (!snapshot.backupPolicy?.archives.some(({ isWritten }) => isWritten)) {
    throw olderSideError("primary");
  }
}

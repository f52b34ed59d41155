/**
 * Passes the backup policy from a cluster to its standbys and restored copies.
 *
 * Every configuration snapshot contains the policy of its archive. A successor that continues an archive reads the
 * policy there, so a delayed or failed import or another mount path cannot make it delete backups. For an archive
 * that no predecessor has written, it uses the copy that it has imported with the cluster settings.
 *
 * @module
 */
import {
  configurationsIn,
  getMetadata,
  ifReadable,
  listConfigurations,
  type ListedConfiguration,
  listPendingLogs,
  listTimelineRecords,
  type ObjectStore,
  predecessorOf,
} from "../../../storage/mod.ts";
import {
  type ArchiveState,
  clusterIdsOf,
  type ClusterSettings,
  type Configuration,
  type MetaState,
  nothingImported,
  type PolicyHandover,
  sourceTimeline,
  type StoredPolicy,
  wasRestored,
} from "../../../sharding/backup/mod.ts";
import { defaultPolicy } from "./backup_policy.ts";

/** The policy of a cluster without a predecessor. */
export const initialPolicy: StoredPolicy = { inEffect: defaultPolicy, setByCommand: {} };

/** The policy after a predecessor that has recorded none. It may have kept backups for any length of time. */
const unknownPolicy: StoredPolicy = {
  inEffect: { ...defaultPolicy, keepMs: null },
  setByCommand: {},
};

/** Returns the cluster settings that belong in a snapshot. */
export function archivedSettings(settings: ClusterSettings): ClusterSettings {
  const { policyHandover: _handover, adoptedArchive: _adopted, ...archived } = settings;
  return archived;
}

/**
 * Returns the settings that a standby or a restore takes: those of its recovery target, with the newest policy.
 * Restoring an old state therefore cannot bring back a shorter window.
 */
export function inheritedSettings(
  atTarget: Configuration | undefined,
  newest: Configuration | undefined,
): ClusterSettings {
  const settings = archivedSettings((atTarget ?? nothingImported).settings);
  const handover = newest?.backupPolicy;
  return handover ? { ...settings, policyHandover: JSON.stringify(handover) } : settings;
}

/** Returns the handover in a cluster's settings, if there is one. */
export function storedHandover({ settings }: MetaState): PolicyHandover | undefined {
  return settings.policyHandover ? JSON.parse(settings.policyHandover) : undefined;
}

/**
 * Returns the further archives of the predecessor that have no counterpart among `archives`. Paths and credentials
 * belong to a site, so a successor with as many archives is taken to have replaced them.
 */
export function missingArchives(
  state: MetaState,
  archives: readonly Pick<ArchiveState, "target">[],
): string[] {
  const expected = storedHandover(state)?.archives.map(({ target }) => target) ?? [];
  if (archives.length >= expected.length) return [];
  return expected.slice(1).filter((url) => !archives.some(({ target }) => target === url));
}

/** Returns the policy with which a cluster begins a timeline in an archive. @throws {ArchiveError} */
export async function readInheritedPolicy(
  store: ObjectStore,
  state: MetaState,
): Promise<StoredPolicy> {
  const handover = storedHandover(state);
  const isSuccessor = state.standby !== undefined || wasRestored(state);
  const fallback = isSuccessor || handover !== undefined ? unknownPolicy : initialPolicy;
  const handedOver = handover?.archives.map(({ timeline }) => timeline) ?? [];
  const predecessors = new Set([sourceTimeline(state), ...handedOver]);
  const related = new Set(predecessors);
  let inherited = handover?.policy ?? fallback;
  let others: StoredPolicy[] = [];
  for (const record of (await listTimelineRecords(store, { isLenient: true })).toReversed()) {
    const isPredecessor = predecessors.has(record.name) ||
      clusterIdsOf(state).some((id) => id === record.clusterId);
    if (!isPredecessor && !related.has(predecessorOf(record) ?? "")) continue;
    related.add(record.name);
    // A pending log holds a change of flags for the first minute after the restart.
    const name = (await lastSnapshots(store, record.name)).at(-1)?.name;
    if (name === undefined) continue;
    // A snapshot may be corrupt, encrypted with a retired key, or from a release before 0.5.0.
    const snapshot = await ifReadable(getMetadata<Configuration>(store, name));
    const policy = snapshot?.backupPolicy?.policy ?? fallback;
    if (isPredecessor) inherited = policy;
    others = isPredecessor ? [] : [...others, policy];
  }
  return others.reduce(withLongerRetention, inherited);
}

/** Returns a policy that keeps at least as much as the last one in a timeline. @throws {ArchiveError} */
export async function withArchivedRetention(
  policy: StoredPolicy,
  { store, timeline }: { readonly store: ObjectStore; readonly timeline: string },
): Promise<StoredPolicy> {
  const last = (await lastSnapshots(store, timeline)).at(-1);
  const snapshot = last && await ifReadable(getMetadata<Configuration>(store, last.name));
  return withLongerRetention(policy, snapshot?.backupPolicy?.policy ?? policy);
}

/**
 * Adds the retention of another cluster that has continued the predecessor, and whose timeline this cluster may
 * expire. That may have been the primary, or a copy that was only tried out, so it never shortens anything.
 */
function withLongerRetention(policy: StoredPolicy, other: StoredPolicy): StoredPolicy {
  let { inEffect, setByCommand } = policy;
  for (const field of ["keepMs", "keepFullCount"] as const) {
    const value = other.inEffect[field];
    if ((value ?? Infinity) <= (inEffect[field] ?? Infinity)) continue;
    inEffect = { ...inEffect, [field]: value };
    if (field in setByCommand || field in other.setByCommand) {
      setByCommand = { ...setByCommand, [field]: value };
    }
  }
  return { inEffect, setByCommand };
}

/** Lists the last snapshot of a timeline and of each of its pending logs, oldest first. @throws {ArchiveError} */
export async function lastSnapshots(
  store: ObjectStore,
  timeline: string,
): Promise<ListedConfiguration[]> {
  const own = await listConfigurations(store, `${timeline}/`);
  const logs = await listPendingLogs(store, timeline);
  return [own, ...logs.map(({ objects }) => configurationsIn(objects))]
    .flatMap((snapshots) => snapshots.slice(-1))
    .sort((left, right) => left.version - right.version);
}

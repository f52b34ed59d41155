/**
 * The rules of every protocol feature: when a node may use it, and which nodes it keeps from joining.
 *
 * A replica stops at a command that it cannot decode, and an unreachable member may run any version. Each row
 * chooses between waiting for that member and risking that it stops until it is upgraded. `feature_gate.ts` applies
 * the rows to proposals and joins.
 *
 * @module
 */
import type { Feature } from "../../consensus/mod.ts";
import { type FeatureSources, knownOlderMember } from "./features.ts";
import { type AdminGroup, type ClusterParts, shardsOf } from "./parts.ts";
import { isThread, votingMembers } from "./state/machines.ts";
import { wasRestored } from "./state/meta_state.ts";
import { olderShardCountMax } from "./state/shards_state.ts";

/**
 * The members that must support a feature before a node uses it.
 *
 * | Policy | Until the feature is in use | From then on |
 * | --- | --- | --- |
 * | `peer` | The receiver of the message; the sender calls `peerSupports` | The same |
 * | `all` | All members | The same |
 * | `all_then_seen` | All members | Those seen since this node started |
 * | `all_then_reachable` | All members | The reachable ones |
 * | `all_then_none` | All members | None |
 * | `reachable` | The reachable members | The same |
 *
 * Prefer `all` for work that can wait or has a fallback, and `all_then_none` with `isRecorded` for client operations.
 */
type Policy =
  | "peer"
  | "all"
  | "all_then_seen"
  | "all_then_reachable"
  | "all_then_none"
  | "reachable";

/** What a node knows of the members and of the data. Without the latter, a feature counts as unused. */
export type GateSources =
  & FeatureSources
  & Pick<ClusterParts, "hasCatalog" | "hasLinks" | "usesExactJson" | "hasCompoundUnique">
  & { readonly metaGroup: Pick<AdminGroup, "membership"> };

/** A sign that the cluster has used a feature. */
interface Use {
  /** Proves it, for both the policy and joins. */
  isInUse?(sources: GateSources, feature: Feature): boolean | undefined;
  /** Cannot rule it out. This keeps older nodes from joining, but does not relax the policy. */
  mayBeInUse?(parts: ClusterParts): boolean | undefined;
  /** Completes "NAME runs an older version, …". Null if this sign alone refuses no join. */
  readonly joinRefusal: string | null;
}

/** The rules of one feature. */
export interface FeatureRule {
  readonly policy: Policy;
  /** Empty if the feature leaves nothing behind that a joining node must understand. */
  readonly uses: readonly Use[];
  /** Builds the error message from a reason such as "n3 is unreachable". Absent if the callers word it, or fall back. */
  message?(reason: string): string;
  /** The first use is committed to the meta group. From then on, nodes of an older protocol cannot join. */
  readonly isRecorded?: true;
  /** The proposer selects it by the policy, so only a reachable older member rejects a command that has it. */
  readonly isPreselected?: true;
  /** This node supports it even with an older `--peer-protocol`. */
  readonly exemptsSelf?: true;
}

const betweenPeers: FeatureRule = { policy: "peer", uses: [] };

/** One row per feature. A join is refused with the message of the first use that applies. */
export const featureTable: Readonly<Record<Feature, FeatureRule>> = {
  heartbeatNotes: betweenPeers,
  batchedCalls: betweenPeers,
  followerLoad: betweenPeers,
  batchedReads: betweenPeers,
  decodedSecret: betweenPeers,
  pushedLogEnds: betweenPeers,
  unchangedReports: betweenPeers,
  relay: betweenPeers,
  flushRequests: betweenPeers,
  processIds: betweenPeers,
  endorsements: betweenPeers,
  abandonedInAnswers: betweenPeers,
  cleanStop: betweenPeers,
  stopStates: betweenPeers,
  handoverNotes: betweenPeers,
  snapshotCalls: betweenPeers,
  writeSequences: betweenPeers,
  readinessProbes: betweenPeers,
  archiverRedundancy: betweenPeers,
  boundedFencingCheck: betweenPeers,
  rangeHashes: betweenPeers,

  archives: { policy: "reachable", uses: [] },
  extendedMutations: { policy: "reachable", uses: [] },
  ttlRenewal: { policy: "reachable", uses: [] },
  rangeDeleteWithin: { policy: "reachable", uses: [] },
  // An older replica applies a marked move correctly. Only as a leader does it ignore the mark.
  markedMoves: { policy: "reachable", uses: [] },
  outlastingParts: { policy: "all", uses: [] },
  lastArchiveMove: { policy: "all", uses: [] },
  // Only the voters of the shard in question are checked.
  evenLeaders: { policy: "reachable", uses: [] },
  // Release 0.3.0 stores the field without reading it.
  cpuShares: { policy: "reachable", uses: [] },
  // Only release 0.2.0 checks this, before it stores a last attempt in the dead-letter queue. Later releases never
  // store one there, but still extend and release such attempts, as their protocol version promises.
  lastAttempts: { policy: "reachable", uses: [], exemptsSelf: true },
  totals: {
    policy: "reachable",
    uses: [],
    message: (reason) =>
      `Cannot compute totals or group by several fields: ${reason}; upgrade it first`,
  },
  // These two are recorded as `patches`, which came with the same protocol version.
  valueChecks: { policy: "reachable", uses: [] },
  rangeChecks: { policy: "reachable", uses: [] },
  // The row of `resumableResharding` covers the joins of these two.
  resharding: { policy: "all", uses: [] },
  placement: {
    policy: "all",
    uses: [],
    message: (reason) => `${reason}, and all members must support shard placement`,
  },
  // An older member would never become ready as a reserve, and as a leader it would promote all reserves.
  reserves: { policy: "all_then_seen", uses: [{ isInUse: hasReserves, joinRefusal: null }] },

  resumableResharding: {
    policy: "all",
    uses: [{
      isInUse: ({ machine }) => machine.state.shards !== undefined,
      joinRefusal: "and shards were split, merged or moved",
    }],
    message: (reason) => `${reason}, and all members are needed to create shards`,
  },
  catalog: {
    policy: "reachable",
    uses: [{
      isInUse: (parts) => parts.hasCatalog?.(),
      joinRefusal: "and indexes or partitions were declared",
    }],
  },
  links: {
    policy: "reachable",
    uses: [{ isInUse: (parts) => parts.hasLinks?.(), joinRefusal: "which does not support links" }],
  },
  // It must be possible to revoke a token while a member is down.
  access: {
    policy: "all_then_none",
    uses: [{
      isInUse: ({ machine }) => machine.state.access !== undefined,
      joinRefusal: "which does not support permissions",
    }],
  },
  reconciliation: {
    policy: "all",
    uses: [{
      mayBeInUse: (parts) => parts.mayHaveDeclaredRules?.(),
      joinRefusal: "which cannot read the changes of retention rules in this cluster",
    }, {
      isInUse: ({ machine }) => machine.state.reconciliation !== undefined,
      joinRefusal: "and the cluster has had a forced recovery",
    }],
  },
  // Waiting for an unreachable member could lose the writes in a pending log.
  configurationImport: {
    policy: "reachable",
    uses: [{
      isInUse: ({ machine }) => machine.state.standby?.imported !== undefined,
      joinRefusal: "which cannot import the configuration of an archive",
    }],
  },
  exactJson: {
    policy: "all_then_reachable",
    isPreselected: true,
    uses: [{
      isInUse: (parts) => parts.usesExactJson?.(),
      joinRefusal: "which does not support the exact numbers in this cluster's counters or indexes",
    }],
    message: untilSupported("calculate exactly near or beyond 2^53"),
  },
  leases: {
    policy: "all_then_none",
    ...recorded("which does not support leases"),
    message: untilSupported("use leases"),
  },
  patches: {
    policy: "all_then_none",
    ...recorded("which does not support patches, conditions or range checks", {
      mayBeInUse: mayHaveRestoredPatches,
      joinRefusal: "which may not read the link records that were restored",
    }),
    message: untilSupported("use patches, fields, keepTtl, conditions or range checks"),
  },
  jobs: {
    policy: "all_then_none",
    ...recorded("which does not support the job IDs in this cluster's queues"),
    message: untilSupported("use job IDs"),
  },
  jobReruns: {
    policy: "all_then_none",
    ...recorded("which would drop the jobs that are to run once more"),
    message: untilSupported("replace jobs"),
  },
  itemRoles: {
    policy: "all_then_none",
    ...recorded("which cannot edit a job and a result in one transaction"),
  },
  queueVacuum: { policy: "reachable", uses: [] },
  bulkColocation: { policy: "all", uses: [] },
  holderChecks: {
    policy: "all_then_none",
    ...recorded("which does not support fenced writes"),
    message: untilSupported("check a lock or a lease"),
  },
  upserts: {
    policy: "all_then_none",
    ...recorded("which does not support upserts or strict conditions"),
    message: untilSupported("use upsert, orAbsent or conditions on plain numbers"),
  },
  patchTtls: {
    policy: "all_then_none",
    ...recorded("which cannot apply a patch with a TTL"),
    message: untilSupported("set a TTL in a merge or a patch"),
  },
  arrayPaths: {
    policy: "all_then_none",
    // An archive keeps the indexes, but not the record of the feature.
    ...recorded("which does not support array positions", {
      mayBeInUse: (parts) => parts.hasArrayPathIndexes?.(),
      joinRefusal: "which cannot maintain the indexes on array elements in this cluster",
    }),
    message: untilSupported("use array positions in conditions"),
  },
  wholeValues: {
    policy: "all_then_none",
    ...recorded("which does not support the path . in conditions and indexes", {
      mayBeInUse: (parts) => parts.hasWholeValueIndexes?.(),
      joinRefusal: "which cannot maintain the indexes on whole values in this cluster",
    }),
    message: untilSupported("use the path . in a write's conditions or in an index"),
  },
  etcd: {
    policy: "all_then_none",
    ...recorded("which cannot read what etcd clients have written to this cluster"),
    message: untilSupported("write through etcd's API"),
  },
  bulkDeletions: {
    policy: "all_then_none",
    ...recorded("which cannot apply the bulk deletions of this cluster"),
    message: untilSupported("delete so many keys at once"),
  },
  compareChecks: {
    policy: "all_then_none",
    ...recorded("which cannot apply the contended etcd transactions of this cluster"),
  },
  // A member that is down may be the reason for the switchover.
  switchover: {
    policy: "reachable",
    ...recorded("and the cluster has taken part in a switchover"),
    message: (reason) => `A switchover needs peer protocol 16, and ${reason}`,
  },
  timelines: {
    policy: "reachable",
    ...recorded("which cannot follow this cluster's changes of role and timeline"),
    message: (reason) => `Following a new timeline needs peer protocol 17, and ${reason}`,
  },
  // The command `recover_archived` also records the feature.
  timelineLinks: {
    policy: "all_then_none",
    ...recorded("which cannot follow this cluster's timelines across a forced recovery"),
  },
  retryScopes: {
    policy: "all_then_none",
    ...recorded("which cannot import idempotency records"),
  },
  // The command `naming_key` also records the feature.
  tokenNaming: {
    policy: "all_then_none",
    ...recorded("which cannot read the IDs of this cluster's unnamed tokens"),
  },
  standbyHistory: {
    policy: "all_then_none",
    ...recorded("which cannot maintain the history and indexes of a standby"),
  },
  backupPolicy: {
    policy: "all_then_none",
    ...recorded("which would ignore the backup policy of this cluster"),
    message: untilSupported("change the backup policy"),
  },
  standbyControl: {
    policy: "all",
    ...recorded(null),
    message: untilSupported("use the control of a standby"),
  },
  leaderLayout: {
    policy: "all",
    uses: [{
      isInUse: ({ machine }) => machine.state.leaderChoice !== undefined,
      joinRefusal: "which cannot read the layout of this cluster's leaders",
    }],
  },
  manyShards: {
    policy: "all",
    uses: [{
      mayBeInUse: hasManyShards,
      joinRefusal: `which supports ${olderShardCountMax} shards`,
    }],
    message: (reason) => `${reason}, which supports ${olderShardCountMax} shards`,
  },
  dataThreads: {
    policy: "all_then_none",
    uses: [{
      isInUse: ({ machine }) => machine.state.members.some(isThread),
      joinRefusal: "which does not support data threads",
    }],
    message: (reason) => `${reason}, and all members must support data threads`,
  },
  compoundUnique: {
    policy: "all_then_reachable",
    uses: [{
      isInUse: (parts) => parts.hasCompoundUnique?.(),
      joinRefusal: "which cannot enforce the unique indexes with several fields in this cluster",
    }],
    message: untilSupported("create a unique index with several fields"),
  },
  rounds: inCrossShardSteps("rounds"),
  expiringReadLocks: inCrossShardSteps("expiringReadLocks"),
  failurePositions: inCrossShardSteps("failurePositions"),
  batchCommands: {
    policy: "all_then_none",
    ...recorded("which cannot apply the batches of this cluster"),
  },
};

/** Returns the row of a feature that cross-shard transactions use as soon as all members support it. */
function inCrossShardSteps(feature: Feature): FeatureRule {
  return {
    policy: "all",
    uses: [{
      mayBeInUse: (parts) => parts.mayHaveStepsWith?.(feature),
      joinRefusal: "which cannot apply the cross-shard transactions of this cluster",
    }],
  };
}

/** Returns the columns of a feature whose first use is committed to the meta group. */
function recorded(
  joinRefusal: string | null,
  ...otherUses: Use[]
): Pick<FeatureRule, "isRecorded" | "uses"> {
  const isInUse: Use["isInUse"] = ({ machine }, feature) =>
    machine.state.features?.includes(feature);
  return { isRecorded: true, uses: [{ isInUse, joinRefusal }, ...otherUses] };
}

function untilSupported(action: string): (reason: string) => string {
  return (reason) => `Cannot ${action} until all members support it: ${reason}`;
}

function hasReserves({ machine, metaGroup }: GateSources): boolean {
  const { learners } = metaGroup.membership;
  return votingMembers(machine.state.members).some(({ nodeId }) => learners.includes(nodeId));
}

/** An archive keeps the marks of patches in linked keys, but not the record that patches were used. */
function mayHaveRestoredPatches(parts: ClusterParts): boolean {
  const { state } = parts.machine;
  return (wasRestored(state) || state.standby !== undefined) && parts.hasLinks?.() === true &&
    knownOlderMember(parts, "patches") === undefined;
}

/** Counts the shards that a running split will add. */
function hasManyShards(parts: ClusterParts): boolean {
  const { current, job } = shardsOf(parts);
  const addedCount = job === undefined ? 0 : Math.max(0, job.ranges.length - job.sources.length);
  return current.length + addedCount > olderShardCountMax;
}

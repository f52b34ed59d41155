/**
 * The versions of the peer protocol, and the features that each introduced.
 *
 * Two nodes use the highest version that both support; `--peer-protocol` lowers what a node offers, until the upgrade
 * is finalized. A version covers replicated commands as well as the wire format. A replica stops applying its log at a
 * command that it does not know, so each feature has a row in `sharding/cluster/feature_table.ts` that says when it
 * may be used.
 *
 * A released number never changes, and gains no features. Add a feature under the unreleased version, or raise
 * {@linkcode protocolVersionMax}.
 *
 * @module
 */

/** Oldest supported version. Calls in versions 1 and 2 have no ID, so duplicates could not be detected. */
export const protocolVersionMin = 3;
/** Newest supported version. */
export const protocolVersionMax = 19;

/** The first version that supports each feature, oldest first. */
export const protocolSince = {
  /** Heartbeats and their responses carry a note for the state machine. */
  heartbeatNotes: 4,

  /** The meta group records archives and the state of a standby. */
  archives: 5,

  /** The mutations `touch`, `kv_sum`, `kv_min`, `kv_max` and `set_stamped`. */
  extendedMutations: 6,

  /** The meta group records splits and merges. Starting one requires `resumableResharding`. */
  resharding: 7,

  /** A restore can renew TTLs. */
  ttlRenewal: 8,

  /** Shards are placed on a subset of the nodes and move between them. */
  placement: 9,

  /** A split or merge resumes after the loss of its worker. */
  resumableResharding: 10,
  /** A cross-shard range delete can commit although keys expire after it is prepared. */
  outlastingParts: 10,
  /** A range delete can be coordinated by a shard that does not contain the range. */
  rangeDeleteWithin: 10,

  /** Each shard has a catalog of indexes and partitions. */
  catalog: 11,

  /** Cross-cluster replication: link settings, positions, replicated writes and conflict resolution. */
  links: 12,

  /** The meta group holds access state, such as API-issued tokens. */
  access: 13,
  /** Additional data threads join as members. */
  dataThreads: 13,
  /** Several calls travel in one item (`many.ts`). */
  batchedCalls: 13,

  /** A heartbeat response may end with the follower's applied index and sync latency. */
  followerLoad: 14,
  /** A cluster may have more than 64 shards. */
  manyShards: 14,
  /** Leaders are spread exactly evenly. Nodes that disagree on the rule would pass leaderships back and forth. */
  evenLeaders: 14,
  /** One call carries the heartbeats of many quiet groups, or the read indexes of many shards. */
  batchedReads: 14,
  /** A standby imports the archived configuration and the pending log. */
  configurationImport: 14,
  /** Shards are reconciled after a forced recovery, and `set_retention` changes all shards atomically. */
  reconciliation: 14,
  /** Arithmetic, queries and indexes keep large numbers exact, and JSON with a BOM or a `+json` type has fields. */
  exactJson: 14,
  /** The handshake uses the decoded text of the secret file, whatever its encoding and line endings. */
  decodedSecret: 14,
  /** A node reports the end of its log when it has grown, so its peers do not poll. */
  pushedLogEnds: 14,
  /** A node's periodic report of its shards may be replaced by a note that it has not changed. */
  unchangedReports: 14,

  /** Members relay frames between two members whose direct link is down (`relay.ts`). */
  relay: 15,
  /** A member of a group with a witness asks the data voters to flush (`group/log_relief.ts`). */
  flushRequests: 15,
  /** A node tells the random ID of its process, for the shard map of clients. */
  processIds: 15,
  /** A follower's request carries its term, which may confirm the leader (`raft/read_index.ts`). */
  endorsements: 15,
  /** Contended cross-shard transactions share their locks in rounds (`sharding/router/rounds.ts`). */
  rounds: 15,
  /** Client leases: the mutation, the envelope field and the call to their leader. */
  leases: 15,
  /** A query step computes totals, and groups by several fields. */
  totals: 15,
  /** Patches, arithmetic on a field, and sets that keep the TTL (`sharding/shard/commands/edit.ts`). */
  patches: 15,
  /** A unique index may have several fields. */
  compoundUnique: 15,
  /** A transaction can check conditions on a value (`sharding/shard/commands/check.ts`). */
  valueChecks: 15,
  /** A node can extend a queue item's last attempt, which is stored in the dead-letter queue. */
  lastAttempts: 15,
  /** A transaction can check and lock a range (`sharding/shard/commands/range_check.ts`). */
  rangeChecks: 15,
  /** The answer of a replica names the versions that a restore has discarded. */
  abandonedInAnswers: 15,

  /** A planned switchover: the write fence of the primary, and the decision of the standby. */
  switchover: 16,
  /** A standby can be paused, and a promotion has a target and may be forced. */
  standbyControl: 16,
  /** Voters are chosen by zone, so a data node may stay a learner (`sharding/placement/voters.ts`). */
  reserves: 16,
  /** A stopping node has the others pause their writes and complete the archives (`server/backup/archiving/clean_stop.ts`). */
  cleanStop: 16,
  /** The read locks of a cross-shard transaction expire (`sharding/shard/commands/locks.ts`). */
  expiringReadLocks: 16,
  /** A former leader's vote tells its successor which versions it has used (`group/succession.ts`). */
  handoverNotes: 16,
  /** One call draws a version and closes it in the shards that the oracle's node leads (`read_index_batcher.ts`). */
  snapshotCalls: 16,
  /** Jobs have IDs, records and markers (`server/queues/formats/job_keys.ts`). */
  jobs: 16,
  /** A transaction can check that a lock or a lease is still held (`sharding/shard/commands/holder_check.ts`). */
  holderChecks: 16,
  /** A transaction is marked as a queue move, which runs on a full disk (`sharding/shard/commands/transaction.ts`). */
  markedMoves: 16,
  /** A merge can create its document, and a value check can be strict or accept an absent key. */
  upserts: 16,
  /** Paths select array positions, and unique indexes pair an element's fields (`sharding/shard/documents/positions.ts`). */
  arrayPaths: 16,
  /** Leaders gather on the oracle's node until spreading helps (`sharding/placement/leader_layout.ts`). */
  leaderLayout: 16,
  /** Write counters in values, leases with chosen IDs, and members' etcd URLs (`server/etcd/`). */
  etcd: 16,

  /** A transaction can compare an attribute of a key (`sharding/shard/commands/compare_check.ts`). */
  compareChecks: 17,
  /** A batch's writes to one key reach the leader in one call (`sharding/shard/replica/forwarding.ts`). */
  writeSequences: 17,
  /** A merge or a patch can set a TTL (`sharding/shard/commands/edit.ts`). */
  patchTtls: 17,
  /** A cross-shard deletion may lock more keys than other transactions (`sharding/shard/model/lock_limit.ts`). */
  bulkDeletions: 17,
  /** A running job can be marked to run once more (`server/queues/reruns.ts`). */
  jobReruns: 17,
  /** The leader layout records the CPU share of a throttled node (`sharding/placement/layout_planner.ts`). */
  cpuShares: 17,
  /** A node asks the others to vacuum the items of a queue (`server/routes/queues/queue_reclaimer.ts`). */
  queueVacuum: 17,
  /** The idempotency record of a bulk enqueue holds a hash range (`server/queues/colocation.ts`). */
  bulkColocation: 17,
  /** A node tells whether it is about to stop (`server/node/admin/stop_guard.ts`). */
  stopStates: 17,
  /** A standby keeps change records and maintains its indexes (`sharding/shard/commands/import.ts`). */
  standbyHistory: 17,
  /** A promotion continues its parent timeline, and clusters change roles (`sharding/cluster/state/cluster_role.ts`). */
  timelines: 17,
  /** A standby imports idempotency records, and the meta group records the retry scope. */
  retryScopes: 17,
  /** The meta group records the key for the IDs of unnamed tokens (`server/access/token_naming.ts`). */
  tokenNaming: 17,

  /** A node probes its permissions for the cluster's next role (`server/backup/readiness.ts`). */
  readinessProbes: 18,
  /** An archiver applies the stored backup policy. */
  backupPolicy: 18,
  /** A standby stores the archive that it has moved from. */
  lastArchiveMove: 18,
  /** A node responds to a starting peer's fencing check even while its archive hangs. */
  boundedFencingCheck: 18,

  /** A mutation names the role of its result (`sharding/shard/model/item_role.ts`). */
  itemRoles: 19,
  /** A node tells whether it lacks an archive (`server/backup/archiving/archiver_redundancy.ts`). */
  archiverRedundancy: 19,
  /** The path `.` in queries, checks and indexes (`sharding/shard/documents/whole_value.ts`). */
  wholeValues: 19,
  /** A cross-shard transaction reports its first failing mutation (`sharding/shard/commands/part.ts`). */
  failurePositions: 19,
  /** `recover-quorum` keeps the archives, and a promotion from any earlier timeline of a cluster fences it. */
  timelineLinks: 19,
  /** The operations of a batch share a command and an idempotency record (`sharding/shard/commands/batch.ts`). */
  batchCommands: 19,
  /** A member hashes one range of its replica (`sharding/shard/maintenance/state_comparison.ts`). */
  rangeHashes: 19,
} as const;

/** The name of a protocol feature. */
export type Feature = keyof typeof protocolSince;

/** Tells whether a protocol version includes a feature. */
export function versionSupports(version: number, feature: Feature): boolean {
  return version >= protocolSince[feature];
}

/** Tells whether a node supported a feature when it was last connected. False if it never was. */
export function peerSupports(
  channel: { protocolOf(nodeId: number): number },
  nodeId: number,
  feature: Feature,
): boolean {
  return versionSupports(channel.protocolOf(nodeId), feature);
}

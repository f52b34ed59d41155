/**
 * Type and meaning of every metric.
 *
 * The rooms report plain numbers; only this table knows which of them are counters. `METRICS.md`
 * shows the same table to operators, and a test compares both with a running node.
 *
 * @module
 */

/** Type of a metric, in Prometheus' words. */
export type MetricKind = "counter" | "gauge" | "histogram";

/**
 * Metrics by the path of their number in the statistics, in snake case: type, meaning and, if it
 * differs from the path, name. `ankylo_` stands before each name, `_total` after that of a counter.
 */
export const metricCatalog: Readonly<Record<string, readonly [MetricKind, string, string?]>> = {
  build_info: ["gauge", "Always 1; the labels name the versions of Ankylo and of Deno"],
  uptime_seconds: ["gauge", "Time since the node was opened"],
  value_size_bytes_max: ["gauge", "Largest value that the node accepts"],
  certificate_end_time: ["gauge", "End of a certificate in use, in seconds since 1970"],

  http_requests: ["counter", "Answers, by operation and class of status"],
  http_request_duration_seconds: [
    "histogram",
    "Time from the arrival of a request to the start of its answer, by operation",
  ],
  http_requests_in_work: ["gauge", "Requests being answered"],
  http_body_size_bytes_in_flight: ["gauge", "Request bodies in memory"],
  http_answer_size_bytes_in_flight: ["gauge", "Large answers that clients have not read yet"],
  http_query_size_bytes_in_flight: ["gauge", "Memory that queries under way count with"],
  http_cursors_held: ["gauge", "List cursors that keep a version readable"],
  http_streams_open: ["gauge", "Open NDJSON streams"],
  http_watches_open: ["gauge", "Open watches over HTTP"],

  process_cpu_seconds: ["counter", "CPU time of the process"],
  process_event_loop_delay_seconds: ["histogram", "Delay of a timer that is due every 0.5 s"],
  process_event_loop_delay_seconds_max: ["gauge", "Longest such delay since the last scrape"],
  process_garbage_collection_seconds: [
    "histogram",
    "Time for which garbage collections stopped the process, by kind of collection",
  ],
  process_resident_size_bytes: ["gauge", "Resident memory"],
  process_heap_used_bytes: ["gauge", "JavaScript heap in use"],
  process_external_bytes: ["gauge", "Memory of buffers outside the JavaScript heap"],

  forwarding_forwarded: ["counter", "Requests passed on to another node"],
  forwarding_retried: ["counter", "Repeated attempts to pass a request on"],
  forwarding_failed: ["counter", "Requests passed on that no node answered"],

  raft_term: ["gauge", "Current term of the Raft group, as this node knows it"],
  raft_leader: ["gauge", "1 if this node leads the Raft group; for data, those of all shards"],
  raft_leader_known: [
    "gauge",
    "1 if this node knows a leader of the Raft group; for data, of every shard",
  ],
  member_alive: ["gauge", "1 if this node is connected to the member"],
  member_lag_entries: ["gauge", "Log entries of the data that the member still lacks, if known"],
  cluster_is_leader: ["gauge", "1 if this node leads a shard"],
  cluster_clock_offset_seconds: [
    "gauge",
    "Distance of this node's clock from those of most voters; positive if it is ahead",
    "clock_offset_seconds",
  ],
  cluster_time_offset_seconds: [
    "gauge",
    "Distance of the time of versions from the clocks of most voters; positive if it is ahead",
    "time_offset_seconds",
  ],
  cluster_members: ["gauge", "Members that hold the data, this node included"],
  cluster_follower_lag_count_max: [
    "gauge",
    "Log entries that the slowest follower still lacks; 0 on a node that does not lead",
    "cluster_follower_lag_entries_max",
  ],
  cluster_reads_locals: ["counter", "Reads answered without asking another node", "reads_local"],
  cluster_reads_confirmed: [
    "counter",
    "Reads for which this leader asked a majority whether it still leads",
    "reads_confirmed",
  ],
  cluster_reads_asked: ["counter", "Reads for which this node asked the leader", "reads_asked"],
  cluster_forwarding_forwarded: ["counter", "Commands sent to the leader", "commands_forwarded"],
  cluster_forwarding_served: [
    "counter",
    "Commands and reads received from other nodes",
    "commands_served",
  ],
  cluster_forwarding_retried: [
    "counter",
    "Repeated attempts to send a command to the leader",
    "commands_retried",
  ],
  cluster_comparison_compared: [
    "counter",
    "Members whose data was compared with the data of this node",
    "comparison_compared",
  ],
  cluster_comparison_differences: [
    "counter",
    "Comparisons that found different data: an operator is needed",
    "comparison_differences",
  ],
  cluster_comparison_missed: [
    "counter",
    "Comparisons that the member did not answer",
    "comparison_missed",
  ],
  damage_damages: ["counter", "Times that damaged data was found in the tree", "damage_met"],
  damage_repaired: ["counter", "Times that damaged data was replaced from another member"],
  damage_fetched_bytes: [
    "counter",
    "Bytes fetched from other members to replace damaged blocks",
  ],
  damage_is_damaged: ["gauge", "1 while data of this node is damaged", "data_damaged"],
  damage_kepts: [
    "gauge",
    "Sets of damaged data kept aside in the data folder",
    "damaged_data_kept",
  ],

  standby_lag_seconds: [
    "gauge",
    "Age of the data of a cluster that follows an archive; absent for all others",
  ],
  archive_is_protected: [
    "gauge",
    "1 once the cluster can be restored from the archive; only the node that works for it has this",
    "archive_protected",
  ],
  archive_rpo_seconds: [
    "gauge",
    "Age of the newest moment that can be restored; absent while there is none",
  ],
  archive_backlog_bytes: ["gauge", "Log that the archive still lacks"],
  archive_shipped: ["counter", "Pieces of the log put into the archive", "archive_pieces"],
  archive_shipped_bytes: ["counter", "Bytes of the log put into the archive"],
  archive_failed: ["counter", "Calls of the store that failed"],
  archive_gaps: ["counter", "Times that log was given up because the archive was away too long"],
  archive_last_full_time: ["gauge", "Time of the last full backup, in seconds since 1970"],
  archive_last_backup_time: ["gauge", "Time of the last backup, in seconds since 1970"],
  archive_last_drill_time: ["gauge", "Time of the last drill, in seconds since 1970"],
  archive_is_drill_failed: ["gauge", "1 if the last drill failed", "archive_drill_failed"],
  archive_jobs_successes: ["counter", "Jobs that ended well", "archive_job_successes"],
  archive_jobs_failures: ["counter", "Jobs that failed", "archive_job_failures"],
  archive_jobs_last_at_seconds: [
    "gauge",
    "Time at which the last job ended, in seconds since 1970",
    "archive_job_last_time",
  ],
  archive_jobs_last_took_seconds: [
    "gauge",
    "Time that the last job took",
    "archive_job_duration_seconds",
  ],
  archive_jobs_last_size_bytes: [
    "gauge",
    "Bytes that the last job wrote, read or deleted",
    "archive_job_size_bytes",
  ],
  archive_drill_rto_seconds: ["gauge", "Time that the restore of the last drill took"],

  host_groups: ["gauge", "Raft groups on this node"],
  host_awakes: [
    "gauge",
    "Raft groups that send heartbeats or wait for them; idle groups sleep",
    "host_groups_awake",
  ],
  host_strays: [
    "counter",
    "Messages received for a group or a node that is not here",
    "host_stray_messages",
  ],
  host_open_sources: [
    "gauge",
    "Snapshots that other nodes are fetching from this node",
    "snapshot_sources_open",
  ],
  host_served: ["counter", "Snapshot pieces sent to other nodes", "snapshot_served_pieces"],
  host_served_bytes: [
    "counter",
    "Bytes of snapshot pieces sent to other nodes",
    "snapshot_served_bytes",
  ],
  host_fetched: ["counter", "Snapshot pieces fetched from other nodes", "snapshot_fetched_pieces"],
  host_fetched_bytes: [
    "counter",
    "Bytes of snapshot pieces fetched from other nodes",
    "snapshot_fetched_bytes",
  ],

  cluster_peers_sent_frames: ["counter", "Frames sent to peers", "peer_sent_frames"],
  cluster_peers_sent_bytes: ["counter", "Bytes sent to peers", "peer_sent_bytes"],
  cluster_peers_received_frames: [
    "counter",
    "Frames received from peers",
    "peer_received_frames",
  ],
  cluster_peers_received_bytes: ["counter", "Bytes received from peers", "peer_received_bytes"],
  cluster_peers_dropped_frames: [
    "counter",
    "Frames not sent to peers because too many were waiting",
    "peer_dropped_frames",
  ],
  cluster_peers_lost_messages: [
    "counter",
    "Raft messages not sent because the node was not connected",
    "peer_lost_messages",
  ],
  cluster_peers_malformed_frames: [
    "counter",
    "Frames from peers that could not be read",
    "peer_malformed_frames",
  ],
  cluster_peers_calls: ["counter", "Calls made to peers", "peer_calls"],
  cluster_peers_failed_calls: [
    "counter",
    "Calls to peers that got no answer",
    "peer_failed_calls",
  ],
  transport_opens: ["gauge", "Open connections with peers", "peer_connections_open"],
  transport_accepted: ["counter", "Connections opened by peers", "peer_connections_accepted"],
  transport_dialed: ["counter", "Connections opened to peers", "peer_connections_dialed"],
  transport_refused: [
    "counter",
    "Connections refused because the other side could not prove its identity",
    "peer_connections_refused",
  ],
  transport_malformed: [
    "counter",
    "Connections closed because they carried something other than frames",
    "peer_connections_malformed",
  ],
  transport_dropped_frames: [
    "counter",
    "Frames dropped because no connection could take them",
    "peer_connection_dropped_frames",
  ],
  transport_queued_bytes: ["gauge", "Bytes waiting to be sent to peers", "peer_queued_bytes"],

  time_closed_version: [
    "gauge",
    "Version that linearizable reads see; every later commit gets a higher one",
    "closed_version",
  ],
  time_watermark_age_seconds: [
    "gauge",
    "Age of the oldest version that something keeps, counted from the closed version",
    "watermark_age_seconds",
  ],
  time_holders: ["gauge", "Snapshots in use", "snapshot_holders"],
  time_rules: ["gauge", "Retention rules for prefixes", "retention_rules"],
  indexes_declared: ["gauge", "Indexes in the shards of this node"],
  indexes_buildings: [
    "gauge",
    "Indexes that a shard of this node is still building",
    "indexes_building",
  ],
  versions: [
    "gauge",
    "Stored entries: live, or dead because they were replaced or deleted; estimated",
  ],
  watermark_holder: ["gauge", "1 for the kind of holder that keeps the oldest version readable"],

  progress_applied_index: ["gauge", "Last log entry applied"],
  progress_durable_index: ["gauge", "Last log entry in sstables; a restart replays the later ones"],
  progress_last_version: ["gauge", "Version of the last commit, in microseconds since 1970"],
  progress_watermark: ["gauge", "Oldest readable version of keys without a retention rule"],
  progress_oldest_held_version: [
    "gauge",
    "Oldest version in use by a snapshot; absent without one",
  ],

  watch_watches: ["gauge", "Open watches", "watches_open"],
  watch_laggings: ["gauge", "Watches that read old changes from the tree", "watches_lagging"],
  watch_lag_seconds_max: [
    "gauge",
    "Age of the oldest change that a watch has not delivered yet",
    "watch_lag_seconds",
  ],
  watch_queued_bytes: ["gauge", "Changes in memory that wait for watches"],
  watch_delivered_events: ["counter", "Changes delivered to watches"],
  watch_resets: ["counter", "Watches ended because they could not go on without a gap"],

  commands_put: ["counter", "Puts applied, including those replayed after a restart"],
  commands_delete: ["counter", "Deletes of one key applied"],
  commands_delete_range: ["counter", "Deletes of a range applied"],
  commands_transaction: ["counter", "Transactions applied"],
  commands_revert: ["counter", "Keys set back to an old version"],
  commands_retention: ["counter", "Changes of retention rules applied"],
  commands_advance: ["counter", "Empty commands applied, which only move the version on"],
  commands_prepare: ["counter", "Parts of transactions over several shards prepared"],
  commands_decide: [
    "counter",
    "Transactions over several shards decided in the shard of their first key",
  ],
  commands_settle: ["counter", "Prepared parts settled: written, or given up"],
  commands_declare: ["counter", "Changes of indexes and partitions applied"],
  commands_build: ["counter", "Steps of builds of indexes"],
  commands_link: ["counter", "Commands that join keys of other clusters, or keep up links"],
  commands_resolve: ["counter", "Decisions about conflicts applied"],
  commands_claim: [
    "counter",
    "Commands and parts of transactions that have only claims of unique indexes",
  ],
  commands_reshard: ["counter", "Steps of splits and merges of shards"],
  commands_import: ["counter", "Pieces of an archive taken by a cluster that follows it"],
  commands_conflict: ["counter", "Commands refused by their condition or check"],
  commands_remembered: ["counter", "Repeated commands answered from memory"],

  shards_helds: ["gauge", "Shards whose data is on this node", "shards_held"],
  shards_led: ["gauge", "Shards that this node leads"],
  shards_locked_keys: [
    "gauge",
    "Keys on this node that transactions over several shards hold until they are decided",
    "locked_keys",
  ],
  shards_transactions_committed: [
    "counter",
    "Transactions over several shards that this node has committed",
    "shard_transactions_committed",
  ],
  shards_transactions_given_ups: [
    "counter",
    "Attempts at such transactions that were given up, for example because another one held a key",
    "shard_transactions_given_up",
  ],
  shards_transactions_orphans: [
    "counter",
    "Attempts that this node has settled after it had heard no decision",
    "shard_transactions_orphaned",
  ],
  shards_versions_givens: [
    "counter",
    "Questions for versions that this node has answered as the leader of the meta group",
    "oracle_answered",
  ],
  shards_versions_asked: [
    "counter",
    "Questions for versions that this node has sent to the leader of the meta group",
    "oracle_asked",
  ],
  shards_versions_windows: [
    "counter",
    "Windows of versions that this node has committed in the meta group",
    "oracle_windows",
  ],

  group_term: ["gauge", "Current term of the group"],
  group_leads: ["counter", "Times that this node became the leader of the group"],
  group_last_index: ["gauge", "Last entry of the group's log"],
  group_commit_index: ["gauge", "Last entry stored on a majority"],
  group_applied_index: ["gauge", "Last entry applied"],
  group_durable_index: ["gauge", "Last entry in sstables"],
  group_proposals: ["counter", "Commands proposed to the group"],
  group_refused: ["counter", "Commands refused because too many waited or the disk is full"],
  group_waiting_bytes: ["gauge", "Commands that wait for the next entry"],
  group_entries: ["counter", "Entries made of proposed commands"],
  group_entry_bytes: ["counter", "Bytes of entries made of proposed commands"],
  group_entry_wait_seconds: [
    "histogram",
    "Time from the first command of an entry until the entry was given to the log",
  ],
  group_in_flights: [
    "gauge",
    "Entries proposed by this node and not committed yet",
    "group_in_flight_entries",
  ],
  group_dropped: ["counter", "Entries proposed by this node and replaced by another leader"],
  group_installed: ["counter", "Snapshots received that replaced the data of this node"],
  group_replayed: ["gauge", "Entries applied again when the group was opened"],

  log_frames: ["counter", "Frames written to the node log; each is synced once"],
  log_records: ["counter", "Records written to the node log"],
  log_written_bytes: ["counter", "Bytes written to the node log"],
  log_syncs: ["counter", "Syncs of the node log"],
  log_failed_writes: ["counter", "Frames that could not be written, for example on a full disk"],
  log_segments: ["gauge", "Files of the node log"],
  log_size_bytes: ["gauge", "Size of the node log's files"],
  log_groups: ["gauge", "Raft groups in the node log"],
  log_torn_bytes: ["gauge", "Bytes of unfinished writes removed when the log was opened"],
  log_rewritten_bytes: ["gauge", "Bytes written again when the log was opened"],

  memory_memtable_bytes: ["gauge", "Size of all memtables"],
  memory_memtable_bytes_max: ["gauge", "Limit for all memtables"],
  memory_frozen_bytes: ["gauge", "Size of the memtables that are being written to disk"],
  memory_block_cache_bytes: ["gauge", "Size of the block cache"],
  memory_block_cache_bytes_max: ["gauge", "Limit for the block cache"],

  tree_memtable_bytes: ["gauge", "Size of the memtable that takes the writes"],
  tree_memtable_entries: ["gauge", "Entries in the memtable that takes the writes"],
  tree_frozen_memtables: ["gauge", "Memtables being written to disk"],
  tree_frozen_memtable_bytes: ["gauge", "Size of the memtables being written to disk"],
  tree_flushes: ["counter", "Memtables written to disk as sstables"],
  tree_flushed_bytes: ["counter", "Bytes of sstables written from memtables"],
  tree_stalls: ["counter", "Writes slowed or stopped because flushes or compactions are behind"],
  tree_stall_seconds: ["counter", "Time for which writes were slowed or stopped"],
  tree_level_tables: ["gauge", "Sstables of the level"],
  tree_level_size_bytes: ["gauge", "Size of the level's sstables"],
  tree_level_entries: ["gauge", "Entries of the level, tombstones included"],
  tree_level_tombstones: ["gauge", "Tombstones of the level"],
  tree_compactions: ["counter", "Compactions finished"],
  tree_compaction_read_bytes: ["counter", "Bytes read by the compaction thread"],
  tree_compaction_written_bytes: ["counter", "Bytes written by the compaction thread"],
  tree_compaction_debt_bytes: ["gauge", "Bytes that wait to be compacted"],
  tree_moved: ["counter", "Sstables moved to the next level unchanged"],
  tree_dropped: ["counter", "Old versions dropped by compactions and VACUUM"],
  tree_dropped_bytes: ["counter", "Bytes of old versions dropped by compactions and VACUUM"],
  tree_dropped_tables: ["counter", "Sstables deleted without reading them: all entries were dead"],
  tree_dead_entries: [
    "gauge",
    "Entries in sstables that were replaced or deleted, including readable ones; estimated",
  ],
  tree_dead_bytes: ["gauge", "Bytes of dead entries before compression; estimated"],
  tree_reclaimable_bytes: ["gauge", "Bytes that VACUUM could free now; estimated"],
  tree_is_vacuuming: ["gauge", "1 while VACUUM runs, started automatically or by request"],
  tree_vacuums: ["counter", "Merges made by VACUUM"],
  tree_vacuum_read_bytes: ["counter", "Bytes read by VACUUM"],
  tree_vacuum_written_bytes: ["counter", "Bytes written by VACUUM"],
  tree_throttled_seconds: ["counter", "Time for which merges paused to keep to their I/O limit"],
  tree_install_wait_seconds: [
    "histogram",
    "Time for which a change of the set of sstables waited for the change before it",
  ],
  tree_block_cache_bytes: ["gauge", "Size of the block cache, which all trees share"],
  tree_block_cache_hits: ["counter", "Blocks found in the block cache"],
  tree_block_cache_misses: ["counter", "Blocks read from disk"],
  tree_watermark: ["gauge", "Oldest version that the tree can be read at"],
  tree_last_version: ["gauge", "Newest version in the tree"],
  tree_applied_index: ["gauge", "Last log entry in the tree"],
  tree_durable_index: ["gauge", "Last log entry in the tree's sstables"],

  disk_reads: ["counter", "File reads by the main thread"],
  disk_read_bytes: ["counter", "Bytes read from files by the main thread"],
  disk_writes: ["counter", "File writes by the main thread"],
  disk_written_bytes: ["counter", "Bytes written to files by the main thread"],
  disk_opens: ["counter", "Files opened by the main thread"],
  disk_name_changes: ["counter", "Files renamed or removed by the main thread"],
  disk_failed: ["counter", "File operations that failed, for example on a full disk"],
  disk_sync_duration_seconds: ["histogram", "Duration of syncs of files and folders"],
  disk_total_bytes: ["gauge", "Size of the data disk; absent without the permission to ask"],
  disk_free_bytes: ["gauge", "Free space on the data disk; absent without the permission to ask"],
};

/**
 * Labels by path: below such a path a name is no part of the metric's name but the value of a label.
 * `{ process: { cpuSeconds: { user: 1 } } }` is `ankylo_process_cpu_seconds_total{mode="user"} 1`.
 */
export const metricLabels: Readonly<Record<string, readonly string[]>> = {
  build_info: ["version", "deno"],
  certificate_end_time: ["use"],
  http_requests: ["operation", "class"],
  http_request_duration: ["operation"],
  process_cpu_seconds: ["mode"],
  process_garbage_collection: ["kind"],
  raft_term: ["group"],
  raft_leader: ["group"],
  raft_leader_known: ["group"],
  member_alive: ["member"],
  archive: ["target"],
  archive_jobs: ["target", "job"],
  member_lag_entries: ["member"],
  versions: ["state"],
  watermark_holder: ["kind"],
  tree_level: ["level"],
};

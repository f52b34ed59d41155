/**
 * The table of planted bugs.
 *
 * @module
 */
import { accessBugs } from "./access_bugs.ts";
import { apiBugs } from "./api_bugs.ts";
import { archiveBugs } from "./archive_bugs.ts";
import { archivedCatalogBugs } from "./archived_catalog_bugs.ts";
import { archivedLinkBugs } from "./archived_link_bugs.ts";
import { auditBugs } from "./audit_bugs.ts";
import { backupBugs } from "./backup_bugs.ts";
import { boundaryBugs } from "./boundary_bugs.ts";
import type { PlantedBug } from "./mutant_runner.ts";
import { claimBugs } from "./claim_bugs.ts";
import { clientBugs } from "./client_bugs.ts";
import { clusterBugs } from "./cluster_bugs.ts";
import { conflictsBugs } from "./conflicts_bugs.ts";
import { cutBugs } from "./cut_bugs.ts";
import { http2Bugs } from "./http2_bugs.ts";
import { indexAdminBugs } from "./index_admin_bugs.ts";
import { indexBugs } from "./index_bugs.ts";
import { deadRangeBugs } from "./dead_range_bugs.ts";
import { dropBugs } from "./drop_bugs.ts";
import { keysBugs } from "./keys_bugs.ts";
import { kvConnectBugs } from "./kv_connect_bugs.ts";
import { exchangeBugs } from "./exchange_bugs.ts";
import { linkReadsBugs } from "./link_reads_bugs.ts";
import { mistakeBugs } from "./mistake_bugs.ts";
import { partitionBugs } from "./partition_bugs.ts";
import { rightsBugs } from "./rights_bugs.ts";
import { checkBugs } from "./check_bugs.ts";
import { batchBugs } from "./batch_bugs.ts";
import { legacyCommandBugs } from "./legacy_command_bugs.ts";
import { patchBugs } from "./patch_bugs.ts";
import { roundBugs } from "./round_bugs.ts";
import { ruleBugs } from "./rule_bugs.ts";
import { threadBugs } from "./thread_bugs.ts";
import { uniqueBugs } from "./unique_bugs.ts";
import { permissionBugs } from "./permission_bugs.ts";
import { placedRouterBugs } from "./placed_router_bugs.ts";
import { placementBugs } from "./placement_bugs.ts";
import { plannerBugs } from "./planner_bugs.ts";
import { failoverBugs } from "./failover_bugs.ts";
import { frontBugs } from "./front_bugs.ts";
import { portBugs } from "./port_bugs.ts";
import { queryBugs } from "./query_bugs.ts";
import { statisticsBugs } from "./statistics_bugs.ts";
import { cipherBugs } from "./cipher_bugs.ts";
import { raceBugs } from "./race_bugs.ts";
import { raftBugs } from "./raft_bugs.ts";
import { replicaBugs } from "./replica_bugs.ts";
import { restoreBugs } from "./restore_bugs.ts";
import { leakBugs } from "./leak_bugs.ts";
import { leaseBugs } from "./lease_bugs.ts";
import { reshardBugs } from "./reshard_bugs.ts";
import { shardBugs } from "./shard_bugs.ts";
import { simBugs } from "./sim_bugs.ts";
import { simulatedBugs } from "./simulated_bugs.ts";
import { lookupBugs } from "./lookup_bugs.ts";
import { speedBugs } from "./speed_bugs.ts";
import { leaderlessShardBugs, lockExpiryBugs } from "./leaderless_shard_bugs.ts";
import { combinedBugs, simulatedCombinedBugs } from "./combined_bugs.ts";
import { handoverBugs } from "./handover_bugs.ts";
import { lockClientBugs } from "./lock_client_bugs.ts";
import { cornerCaseBugs } from "./corner_case_bugs.ts";
import { queueBugs } from "./queue_bugs.ts";
import { staleReadBugs } from "./stale_read_bugs.ts";
import { linkAdminBugs } from "./link_admin_bugs.ts";
import { standbyBugs } from "./standby_bugs.ts";
import { successionBugs } from "./succession_bugs.ts";
import { swarmBugs } from "./swarm_bugs.ts";
import { failedCallBugs } from "./failed_call_bugs.ts";
import { pluralBugs } from "./plural_bugs.ts";
import { upgradeBugs } from "./upgrade_bugs.ts";
import { switchoverBugs } from "./switchover_bugs.ts";

const crashPoints = ["tests/sim/crashes/crash_points_test.ts"];
const simulation = ["tests/sim/node/simulate_test.ts"];

/** Bugs of a lone node: its log, its tree, its commands and its watches. */
export const nodeBugs: readonly PlantedBug[] = [
  {
    name: "a sync into a replaced segment is acknowledged until the next scan",
    file: "consensus/log/node_log.ts",
    find: "guard?.verifySynced(current.file.path);",
    replace: "",
    tests: ["tests/server/node/file_guard_test.ts"],
  },
  {
    name: "a busy log acknowledges syncs into a deleted segment",
    file: "server/node/files/file_guard.ts",
    find: "if (!this.#config.disk.exists(path)) this.verify(path);",
    replace: "void path;",
    tests: ["tests/server/node/file_guard_test.ts"],
  },
  {
    name: "a write into a deleted segment comes back below versions that were read",
    file: "consensus/log/node_log.ts",
    find: "await this.#withdraw(current.file, place.position);",
    replace: "",
    tests: ["tests/server/node/file_guard_test.ts"],
  },
  {
    name: "the log is not synced",
    file: "consensus/log/node_log.ts",
    find: "syncOrFail(current.file.path, () => current.file.sync());",
    replace: "undefined;",
    tests: crashPoints,
  },
  {
    name: "a command is acknowledged before the sync has ended",
    file: "consensus/log/node_log.ts",
    find: "await syncing;",
    replace: "void syncing;",
    tests: crashPoints,
  },
  {
    name: "the name of a new log segment is not made durable",
    file: "consensus/log/segment.ts",
    find: "await syncOrFail(directory, () => disk.syncDirectory(directory));",
    replace: "",
    tests: crashPoints,
  },
  {
    name: "names that a killed process left in the log's folder are trusted",
    file: "consensus/log/recovery.ts",
    find: "await syncOrFail(directory, () => disk.syncDirectory(directory));",
    replace: "",
    tests: crashPoints,
  },
  {
    name: "the name of the log's folder is not made durable",
    file: "sharding/cluster/directory/data_folder.ts",
    find: "  await disk.syncDirectory(dataDirectory);",
    replace: "",
    tests: crashPoints,
  },
  {
    name: "an sstable is not synced before the manifest names it",
    file: "storage/sstable/sstable_writer.ts",
    find: "await syncNewFile(this.#file);",
    replace: "",
    tests: crashPoints,
  },
  {
    name: "other users can read the data",
    file: "storage/env/disk_deno.ts",
    find: "const fileMode = 0o600;",
    replace: "const fileMode = 0o644;",
    tests: ["tests/storage/env/disk_deno_test.ts"],
  },
  {
    name: "a merge that has no room refuses every write",
    file: "storage/lsm/admission.ts",
    find: "if (freeBytes === undefined || freeBytes >= reservedBytes) return;",
    replace: "",
    tests: ["tests/storage/lsm/admission_test.ts"],
  },
  {
    name: "a stalled writer waits for its own tree alone",
    file: "storage/lsm/admission.ts",
    find: "await tree.memory.anyTree.progress;",
    replace: "await lifecycle.progress;",
    tests: ["tests/storage/lsm/admission_test.ts"],
  },
  {
    name: "a full disk takes no deletes",
    file: "sharding/shard/replica/log_appender.ts",
    find: "return freesRoom === true || rewriteKind !== undefined;",
    replace: "return rewriteKind !== undefined;",
    tests: ["tests/sharding/shard/replica/leader_test.ts"],
  },
  {
    name: "a new file that has no room at its sync ends the node",
    file: "storage/model/errors.ts",
    find: "throw isFull ? asStorageError(error) : asSyncFailure(error);",
    replace: "void isFull;\n    throw asSyncFailure(error);",
    tests: ["tests/storage/model/errors_test.ts", "tests/sim/crashes/disk_full_test.ts"],
  },
  {
    name: "a segment that has no room at its sync ends the node",
    file: "consensus/log/segment.ts",
    find: "if (isNew && error instanceof DiskError",
    replace: "if (false && isNew && error instanceof DiskError",
    tests: ["tests/consensus/log/segment_test.ts"],
  },
  {
    name: "the name of an sstable is not made durable",
    file: "storage/lsm/tree_files.ts",
    find: "await syncNames(this.#config.disk, this.#config.directory);",
    replace: "",
    tests: crashPoints,
  },
  {
    name: "a manifest edit is lost",
    file: "storage/lsm/manifest.ts",
    find: "writer.append(encodeEdit(edit), mark);",
    replace: "encodeEdit(edit);",
    tests: crashPoints,
  },
  {
    name: "a torn tail of the log is not cut off",
    file: "consensus/log/recovery.ts",
    find: "erase(file, { start: end, end: dirtyEnd });",
    replace: "",
    tests: ["tests/consensus/log/recovery_test.ts", ...crashPoints],
  },
  {
    name: "the log's tail is trusted without being written anew",
    file: "consensus/log/recovery.ts",
    find: "rewrite(file, { start, end });",
    replace: "",
    tests: ["tests/consensus/log/recovery_test.ts", ...crashPoints],
  },
  {
    name: "a mark of the log is not checked",
    file: "storage/log/log_reader.ts",
    find: "if (log.end >= position) return;",
    replace: "if (log.end >= 0) return;",
    tests: ["tests/sim/crashes/rot_test.ts"],
  },
  {
    name: "the checksum of a block is not checked",
    file: "storage/sstable/physical_block.ts",
    find: "if (found === wanted) return;",
    replace: "if (found !== undefined) return;",
    tests: ["tests/sim/crashes/rot_test.ts"],
  },
  {
    name: "the checksum of a frame's body is not checked",
    file: "storage/log/log_reader.ts",
    find:
      "if (!isFrameBody(body, header, { fileNumber: this.#fileNumber, position })) return undefined;",
    replace: "isFrameBody(body, header, { fileNumber: this.#fileNumber, position });",
    tests: ["tests/storage/log/log_reader_test.ts"],
  },
  {
    name: "a tombstone is dropped above deeper versions",
    file: "storage/mvcc/collect.ts",
    find: "return isAllBehindGone && !isKeptAsValue && !this.#isDeeper(key);",
    replace: "return isAllBehindGone && !isKeptAsValue;",
    tests: ["tests/storage/mvcc/collect_test.ts"],
  },
  {
    name: "a version above the watermark is dropped",
    file: "storage/mvcc/collect.ts",
    find: "Math.max(rule?.version ?? userVersion,",
    replace: "Math.max(rule?.version ?? userVersion + 40_000,",
    tests: simulation,
  },
  {
    name: "a bloom filter says no wrongly",
    file: "storage/sstable/bloom_filter.ts",
    find: "if (key !== hashedKey) hashKey(key);",
    replace: "",
    tests: ["tests/storage/sstable/bloom_filter_test.ts"],
  },
  {
    name: "a cursor skips an entry where a block ends",
    file: "storage/reads/sstable_cursor.ts",
    find: "if (this.#useBlock(this.#slot, this.#blockIndex + 1)) super.seekToFirst();",
    replace:
      "if (this.#useBlock(this.#slot, this.#blockIndex + 1)) { super.seekToFirst(); super.next(); }",
    tests: ["tests/storage/reads/sstable_cursor_test.ts"],
  },
  {
    name: "a content type goes from the list, and those behind it get other codes",
    file: "sharding/shard/model/value.ts",
    find: '  "text/plain",\n',
    replace: "",
    tests: ["tests/compat/compat_test.ts"],
  },
  {
    name: "the answer to a request is not remembered",
    file: "sharding/shard/model/request_memory.ts",
    find: "this.#store[write](treeKey, version, EntryKind.value, out.buffer, 0, out.length);",
    replace: "void treeKey;",
    tests: simulation,
  },
  {
    name: "the watermark passes a held snapshot",
    file: "sharding/shard/replica/horizon_drawing.ts",
    find: "const ownHeldVersion = this.#engine.oldestHeldVersion();",
    replace: "const ownHeldVersion = undefined;",
    tests: simulation,
  },
  {
    name: "versions follow a wall clock that went back",
    file: "storage/mvcc/version_clock.ts",
    find: "const base = Math.max(nowMicros, this.#last + 1);",
    replace: "const base = nowMicros;",
    tests: ["tests/storage/mvcc/version_clock_test.ts"],
  },
  {
    name: "a flush says that more is durable than it wrote",
    file: "storage/lsm/flush_job.ts",
    find: "files.install({ applied, added: [{ level: 0, meta }],",
    replace: "files.install({ applied: memtables.applied, added: [{ level: 0, meta }],",
    tests: crashPoints,
  },
  {
    name: "a flush takes all of the thread while writes come in",
    file: "storage/lsm/flush_job.ts",
    find: "return pauseMs > 0 ? clock.sleep(pauseMs) : clock.yield();",
    replace: "return clock.yield();",
    tests: ["tests/storage/lsm/flush_job_test.ts"],
  },
  {
    name: "a new table that does not read back halts all flushes",
    file: "storage/lsm/flush_job.ts",
    find: "if (!isCorruption(error)) throw error;",
    replace: "if (error !== undefined) throw error;",
    tests: ["tests/storage/lsm/flush_job_test.ts"],
  },
  {
    name: "all replicas flush in the same moment",
    file: "server/node/stores.ts",
    find: "    setFlushes(group.membership);\n",
    replace: "",
    tests: ["tests/server/node/stores_test.ts"],
  },
  {
    name: "nothing is refused after a sync has failed",
    file: "consensus/log/node_log.ts",
    find: "    this.#isStopped = true;\n    if (this.#hasFailed) return;",
    replace: "    if (this.#hasFailed) return;",
    tests: ["tests/consensus/log/node_log_append_test.ts", "tests/sim/crashes/io_failures_test.ts"],
  },
  {
    name: "the name of a new manifest in force is not made durable",
    file: "storage/lsm/manifest.ts",
    find: "      await syncNames(this.#disk, this.#directory);\n      this.#isUncertain = false;",
    replace: "      this.#isUncertain = false;",
    tests: ["tests/storage/lsm/manifest_test.ts", ...crashPoints],
  },
  {
    name: "the log lets go of what is applied and not yet flushed",
    file: "consensus/group/truncation.ts",
    find: "const { durableIndex } = machine;",
    replace: "const { appliedIndex: durableIndex } = machine;",
    tests: ["tests/consensus/group/truncation_test.ts"],
  },
  {
    name: "a frame whose write failed is left in the log",
    file: "consensus/log/node_log.ts",
    find: "      writer.erase();",
    replace: "",
    tests: ["tests/consensus/log/node_log_append_test.ts", "tests/sim/crashes/io_failures_test.ts"],
  },
  {
    name: "a deadline in the log is said to leave nothing behind",
    file: "consensus/group/proposals.ts",
    find: 'batch.expireHanded(nowMs, () => outcomeUnknown("its deadline has passed"));',
    replace: "batch.expireHanded(nowMs, deadlineExceeded);",
    tests: ["tests/sim/node/deadlines_test.ts"],
  },
  {
    name: "the condition of a put is not checked",
    file: "sharding/shard/commands/put.ts",
    find: "if (refusal !== undefined) return refusal;",
    replace: "void refusal;",
    tests: simulation,
  },
  {
    name: "a restart leaves out the first entry above the flush",
    file: "consensus/group/read_ahead.ts",
    find: "node.entries(from, node",
    replace: "node.entries(from + 1, node",
    tests: ["tests/consensus/group/apply_test.ts"],
  },
  {
    name: "a version above the horizon of its rule is dropped",
    file: "storage/mvcc/collect.ts",
    find: "Math.max(rule?.version ?? userVersion,",
    replace: "Math.max(rule?.version ?? 0, userVersion,",
    tests: simulation,
  },
  {
    name: "a rule that counts keeps one too few",
    file: "storage/mvcc/collect.ts",
    find: "Math.max(1, rule?.versionCount ?? 1);",
    replace: "Math.max(1, (rule?.versionCount ?? 1) - 1);",
    tests: simulation,
  },
  {
    name: "a tombstone is dropped above versions that a rule counts",
    file: "storage/mvcc/collect.ts",
    find: "const isAllBehindGone = newerCount + 1 >= this.#keptCount;",
    replace: "const isAllBehindGone = newerCount + 1 >= 1;",
    tests: simulation,
  },
  {
    name: "VACUUM goes by horizons that are not durable",
    file: "storage/compaction/merger.ts",
    find: "const { horizons } = files.applied;\n    const outcome",
    replace: "const { horizons } = this.#tree.memtables.applied;\n    const outcome",
    tests: ["tests/storage/lsm/engine_reads_test.ts"],
  },
  {
    name: "a merge of several levels moves entries past older ones",
    file: "storage/merge/picker.ts",
    find: "overlapping(tables, rangeOf(taken))",
    replace: "overlapping(tables, table)",
    tests: ["tests/storage/merge/picker_test.ts"],
  },
  {
    name: "a repaired range keeps what other tables have of it",
    file: "storage/merge/compaction.ts",
    find: "return this.#leftOutSlot < ranges.length && ranges[this.#leftOutSlot].start <= key;",
    replace: "return false;",
    tests: ["tests/storage/transfer/table_repair_test.ts"],
  },
  {
    name: "a tree with a damaged footer does not open",
    file: "storage/lsm/tree_files.ts",
    find: "mayBeDamaged: true",
    replace: "mayBeDamaged: false",
    tests: ["tests/storage/transfer/table_repair_test.ts"],
  },
  {
    name: "a table with a rotten end counts as sound once its blocks were read",
    file: "storage/reads/sstable_reader.ts",
    find: "if (this.#hasParts) this.damagedBlocks.delete(block);",
    replace: "this.damagedBlocks.delete(block);",
    tests: ["tests/storage/cache/metadata_cache_test.ts"],
  },
  {
    name: "a value that was read past the cache changes with the next read",
    file: "storage/reads/sstable_reader.ts",
    find: "if (!isPassing || isWhole) {",
    replace: "if (block >= 0) {",
    tests: ["tests/storage/reads/sstable_reader_test.ts"],
  },
  {
    name: "gets all over a large tree empty the block cache",
    file: "storage/cache/block_cache.ts",
    find: "return !this.#isFull || missesSince",
    replace: "return this.#isFull || missesSince",
    tests: ["tests/storage/cache/block_cache_test.ts"],
  },
  {
    name: "an old list shares a cursor that holds newer versions only",
    file: "server/api/routes/keys/cursor_leases.ts",
    find: "lease === undefined || lease.hold.version > version",
    replace: "lease === undefined",
    tests: ["tests/server/api/routes/keys/cursor_leases_test.ts"],
  },
  {
    name: "a search in a table's index ends before keys that begin alike",
    file: "storage/sstable/table_index.ts",
    find: "order || keySize - size",
    replace: "order",
    tests: ["tests/storage/sstable/table_index_test.ts"],
  },
  {
    name: "merges stand still although their bytes are right again",
    file: "storage/engine.ts",
    find: "isCleared = true;\n      if (outcome.blockCount > 0)",
    replace: "isCleared = outcome.blockCount > 0;\n      if (isCleared)",
    tests: ["tests/storage/transfer/table_repair_test.ts"],
  },
  {
    name: "content is given that VACUUM has passed",
    file: "storage/mvcc/range_content.ts",
    find: "if (durableIndex <= index && index <= applied.index) return;",
    replace: "if (index <= applied.index) return;",
    tests: ["tests/storage/transfer/table_repair_test.ts"],
  },
  {
    name: "content is given that is newer than the tables",
    file: "storage/mvcc/range_content.ts",
    find: "    if (version > lastVersion) {",
    replace: "    if (version === 0) {",
    tests: ["tests/storage/transfer/table_repair_test.ts"],
  },
  {
    name: "a hold inside a rule's prefix is ignored",
    file: "sharding/shard/replica/horizon_drawing.ts",
    find: "this.#engine.oldestHeldVersionIn(prefix) ?? Infinity,",
    replace: "Infinity,",
    tests: simulation,
  },
  {
    name: "a hold outlives the rule that kept its versions",
    file: "sharding/shard/replica/replica.ts",
    find: "if (horizons.rules !== before.horizons.rules) this.#engine.reviewHolds(this.horizons);",
    replace: "",
    tests: ["tests/sim/node/holds_test.ts"],
  },
  {
    name: "reads go on under a hold that was ended",
    file: "sharding/shard/reads/version_selector.ts",
    find: "if (!snapshot.isEnded) return snapshot.version;",
    replace: "return snapshot.version;",
    tests: simulation,
  },
  {
    name: "a revert reads below the horizon",
    file: "storage/engine.ts",
    find: "if (version < this.#memtables.largestHorizon) this.#checkEntry(key, version, found);",
    replace: "",
    tests: ["tests/sharding/shard/commands/revert_test.ts", ...simulation],
  },
  {
    name: "a closed version above the window in the log",
    file: "sharding/shard/replica/replica_versions.ts",
    find: "this.#close(Math.min(this.#source.close(this.#windowEnd), this.#windowEnd));",
    replace: "this.#close(this.#source.close(this.#source.now()));",
    tests: simulation,
  },
  {
    name: "the past is closed while an entry is on its way",
    file: "sharding/shard/replica/replica_versions.ts",
    find: "} else if (this.#sealedCount === 0) {",
    replace: "} else if (this.#sealedCount >= 0) {",
    tests: simulation,
  },
  {
    name: "an expiry goes by the index and not by the value",
    file: "sharding/shard/model/expiry_index.ts",
    find: "return valueExpiry(source, valueStart, valueEnd) === due;",
    replace: "return valueExpiry(source, valueStart, valueEnd) > 0;",
    tests: ["tests/sharding/shard/model/expiry_index_test.ts", ...simulation],
  },
  {
    name: "VACUUM drops a value that is still to expire",
    file: "storage/mvcc/collect.ts",
    find: "if (end > this.#horizon) return false;",
    replace: "if (end === Infinity) return false;",
    tests: ["tests/storage/mvcc/collect_test.ts", ...simulation],
  },
  {
    name: "a watch is told that nothing happened while a key has expired",
    file: "sharding/shard/watch/hub.ts",
    find: "return Math.min(quietVersion, Math.max(lastVersion, this.#nextDue - 1));",
    replace: "return quietVersion;",
    tests: ["tests/sharding/shard/watch/hub_test.ts", ...simulation],
  },
  {
    name: "undelete asks for a version that can no longer be read",
    file: "server/cli/keys/undelete_verb.ts",
    find: "return end === undefined ? versionstamp : versionstampText(end - 1);",
    replace: "return versionstamp;",
    tests: ["tests/server/cli/keys/undelete_verb_test.ts"],
  },
  {
    name: "a revert finds an expired value that VACUUM may have dropped",
    file: "storage/engine.ts",
    find: "if (!isCounted || isLetGo)",
    replace: "if (!isCounted)",
    tests: ["tests/storage/lsm/engine_reads_test.ts"],
  },
  {
    name: "a key expires by the newest version and not by the one that is read",
    file: "storage/engine.ts",
    find: "if (this.#expiryOf(key, found) <= version) return undefined;",
    replace: "if (this.#expiryOf(key, found) <= this.#memtables.newestVersion) return undefined;",
    tests: simulation,
  },
  {
    name: "a key expires, and no entry passes that version",
    file: "sharding/shard/maintenance/upkeep.ts",
    find: "if (due >= this.#nextDue) return;",
    replace: "if (due >= this.#nextDue || this.#nextDue < Infinity) return;",
    tests: ["tests/sharding/shard/maintenance/upkeep_test.ts"],
  },
  {
    name: "a follower never flushes for the sake of autovacuum",
    file: "sharding/shard/maintenance/upkeep.ts",
    find: "const isBehind = engine.applied.index > durableIndex;",
    replace: "const isBehind = false;",
    tests: ["tests/sim/cluster/space_test.ts"],
  },
  {
    name: "the expiry entry of a value that is still being copied is dropped",
    file: "storage/compaction/obsolete_expiries.ts",
    find: "if (value === undefined) return version;",
    replace: "if (value === undefined) return 0;",
    tests: ["tests/storage/compaction/obsolete_expiries_test.ts"],
  },
  {
    name: "a full backup lacks the expiry entry of a value that is replaced meanwhile",
    file: "storage/compaction/obsolete_expiries.ts",
    find: "const written = Math.max(version, value.version);",
    replace: "const written = version;",
    tests: ["tests/storage/compaction/obsolete_expiries_test.ts"],
  },
  {
    name: "a watch that goes on misses the first commit",
    file: "sharding/shard/watch/catch_up.ts",
    find: "if (version <= member.request.after || !member.request.isWanted()) continue;",
    replace: "if (version <= member.request.after + 1 || !member.request.isWanted()) continue;",
    tests: simulation,
  },
  {
    name: "a watch is told again of what it resumes behind",
    file: "sharding/shard/watch/catch_up.ts",
    find: "if (version <= member.request.after || !member.request.isWanted()) continue;",
    replace: "if (!member.request.isWanted()) continue;",
    tests: simulation,
  },
  {
    name: "a watch misses what is committed while it catches up",
    file: "sharding/shard/watch/catch_up.ts",
    find: "if (await this.#takeCommits(newest)) this.#position = newest;",
    replace:
      "if (await this.#takeCommits(newest)) this.#position = this.#config.replica.lastVersion;",
    tests: ["tests/sharding/shard/watch/catch_up_test.ts", ...simulation],
  },
  {
    name: "a watch joins those who have read beyond where it is",
    file: "sharding/shard/watch/catch_up.ts",
    find: "if (request.after < this.#position) continue;",
    replace: "",
    tests: ["tests/sharding/shard/watch/catch_up_test.ts", ...simulation],
  },
  {
    name: "a watch that falls behind forgets what waits for it",
    file: "sharding/shard/watch/queue.ts",
    find: "const untold = this.#events.length === 0 ? firstVersion : this.#events[0].version;",
    replace: "const untold = firstVersion;",
    tests: simulation,
  },
  {
    name: "the value before an event is the new one",
    file: "sharding/shard/watch/event.ts",
    find: "const found = store.get(treeKey, version - 1);",
    replace: "const found = store.get(treeKey, version);",
    tests: simulation,
  },
  {
    name: "progress is told of what still waits",
    file: "sharding/shard/watch/hub.ts",
    find: "      if (untoldVersion === undefined) {",
    replace: "      if (watch.isAwaited) {",
    tests: ["tests/sharding/shard/watch/hub_test.ts", ...simulation],
  },
  {
    name: "events of a commit end without its id",
    file: "server/api/routes/keys/watch_stream.ts",
    find: 'const id = isCommitEnd ? `id: ${sessionText(version, shape.tag)}\\n` : "";',
    replace: 'const id = isCommitEnd ? "" : `id: ${sessionText(version, shape.tag)}\\n`;',
    tests: ["tests/server/api/routes/keys/watch_stream_test.ts"],
  },
  {
    name: "a body that a stop breaks off counts as the client's mistake",
    file: "server/requests/exchange/body.ts",
    find: "this.#timeouts.isClosed || owner.startedAtMs <= this.listenerClosedAtMs",
    replace: "false",
    tests: ["tests/server/requests/exchange/body_test.ts"],
  },
  {
    name: "a renewed certificate cuts open connections",
    file: "server/transport/http_listener/api_listener.ts",
    find: "    this.#isRenewing = true;",
    replace: "    this.#isRenewing = true;\n    this.#connections.abort();",
    tests: ["tests/server/mod_test.ts"],
  },
  {
    name: "one Ctrl-C, which comes twice, cuts the stop short",
    file: "server/cli/support/signals.ts",
    find: "nowMs - this.#firstMs <= sameSignalMsMax",
    replace: "nowMs === this.#firstMs",
    tests: ["tests/server/cli/cluster/serve_verb_test.ts"],
  },
];

/** Every planted bug. */
export const plantedBugs: readonly PlantedBug[] = [
  ...nodeBugs,
  ...raftBugs,
  ...raceBugs,
  ...replicaBugs,
  ...restoreBugs,
  ...clusterBugs,
  ...shardBugs,
  ...reshardBugs,
  ...leaseBugs,
  ...placementBugs,
  ...placedRouterBugs,
  ...backupBugs,
  ...archiveBugs,
  ...standbyBugs,
  ...successionBugs,
  ...switchoverBugs,
  ...upgradeBugs,
  ...failedCallBugs,
  ...pluralBugs,
  ...failoverBugs,
  ...http2Bugs,
  ...linkAdminBugs,
  ...archivedCatalogBugs,
  ...archivedLinkBugs,
  ...accessBugs,
  ...rightsBugs,
  ...cutBugs,
  ...leakBugs,
  ...auditBugs,
  ...keysBugs,
  ...apiBugs,
  ...partitionBugs,
  ...uniqueBugs,
  ...roundBugs,
  ...checkBugs,
  ...patchBugs,
  ...legacyCommandBugs,
  ...batchBugs,
  ...ruleBugs,
  ...queryBugs,
  ...plannerBugs,
  ...cipherBugs,
  ...speedBugs,
  ...lookupBugs,
  ...staleReadBugs,
  ...leaderlessShardBugs,
  ...lockExpiryBugs,
  ...handoverBugs,
  ...lockClientBugs,
  ...cornerCaseBugs,
  ...queueBugs,
  ...boundaryBugs,
  ...combinedBugs,
  ...simulatedCombinedBugs,
  ...portBugs,
  ...frontBugs,
  ...threadBugs,
  ...statisticsBugs,
  ...deadRangeBugs,
  ...dropBugs,
  ...conflictsBugs,
  ...claimBugs,
  ...clientBugs,
  ...permissionBugs,
  ...indexBugs,
  ...indexAdminBugs,
  ...kvConnectBugs,
  ...linkReadsBugs,
  ...exchangeBugs,
  ...mistakeBugs,
  ...simulatedBugs,
  ...simBugs,
  ...swarmBugs,
];

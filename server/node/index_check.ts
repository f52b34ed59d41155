/**
 * Compares indexes and keys (`maintenance/check.ts`) in all shards of a running node, or of a closed data folder.
 *
 * @module
 */
import type { CommittedEntry } from "../../consensus/mod.ts";
import { DiskError, silentLogger } from "../../storage/env/mod.ts";
import {
  BlockCache,
  type CheckProgress,
  Engine,
  type EngineConfig,
  InlineCompactionExecutor,
  MemoryBudget,
  readWithoutBlocking,
  StorageError,
  treeOptions,
  treeOptionsDefault,
  VersionClock,
} from "../../storage/mod.ts";
import { groupDirectory } from "../../sharding/cluster/directory/data_folder.ts";
import { heldShards, readIdentity } from "../../sharding/cluster/directory/identity.ts";
import { threadDirectory, threadsIn } from "../../sharding/cluster/bootstrap/thread_folders.ts";
import { reachHere } from "../../sharding/shard/reads/calls.ts";
import { toShardError } from "../../sharding/shard/model/failures.ts";
import { checkIndexes, type IndexCheckReport } from "../../sharding/shard/maintenance/check.ts";
import { spanOf, type SpanReader } from "../../sharding/shard/maintenance/claim_check.ts";
import { hashOfKey } from "../../sharding/shard/model/shard_map.ts";
import { Replica } from "../../sharding/shard/replica/replica.ts";
import { expiryFlag } from "../../sharding/shard/model/value.ts";
import { type FolderCheckRequest, isAwaited, lockForCheck, openLog } from "./check.ts";
import { ReplayDisk } from "./replay_disk.ts";
import type { NodeParts } from "./node_parts.ts";
import type { ShardParts } from "./shard.ts";

/** A closed data folder whose log is replayed. */
export interface FolderReplayRequest extends FolderCheckRequest {
  /** Creates a directory for the writes that do not fit into memory. It is removed afterwards. @throws {DiskError} */
  makeTemporaryDirectory(): string;
  /** Called whenever the replay may have freed a memtable, so that the host can collect garbage. */
  onFreed?(): void;
}

/** What the trees of a closed folder share. */
type SharedByTrees = Pick<EngineConfig, "disk" | "memory" | "blockCache" | "executor">;

const attemptCountMax = 8;
const spanMsMax = 10_000;
const folderCacheBytes = 33_554_432;
const folderMemtableBytes = 67_108_864;
/** Merges only limit the number of tables, because their results need temporary space. */
const folderTreeOptions = treeOptions({
  table: { ...treeOptionsDefault.table, expiryFlag },
  level0FileCountCompact: treeOptionsDefault.level0FileCountSlow,
  isAutovacuumOn: false,
});
/** The checked bytes between two progress reports. */
const reportedSizeBytes = 65_536;

/** Compares indexes and keys on a running node. @throws {ShardError} */
export async function checkNodeIndexes(
  parts: Pick<NodeParts, "shards" | "router" | "clock">,
  onProgress?: (progress: CheckProgress) => void,
): Promise<IndexCheckReport> {
  const { clock, router } = parts;
  const readSpan: SpanReader = async (treeKey, at) => {
    const options = { at, deadlineMs: clock.monotonicMs() + spanMsMax };
    const shard = parts.shards.find(({ has }) => has(treeKey.slice(1)));
    if (shard === undefined) return await router.placed.reads.span(treeKey, options);
    await reachHere(shard, at, options);
    return await readWithoutBlocking(() => spanOf(shard.replica, treeKey));
  };
  for (let count = 1;; count++) {
    const replicas = parts.shards.map(({ replica }) => replica);
    try {
      return await checkIndexes(replicas, clock, readSpan, byteCounter(onProgress));
    } catch (error) {
      // A shard that was moved, split or merged meanwhile is closed here. Check those that serve now.
      const hasChanged = replicas.some(({ isServing }) => !isServing);
      if (!hasChanged || count === attemptCountMax) throw toShardError(error);
    }
  }
}

/**
 * Compares indexes and keys in a closed data folder.
 *
 * @throws {StorageError} `io` if a process has it open; `io`, `disk_full` for the temporary directory; `corruption`.
 * @throws {ConsensusError} `corruption`.
 * @throws {DiskError} if there is no such folder.
 */
export async function checkFolderIndexes(
  request: FolderReplayRequest,
): Promise<IndexCheckReport> {
  await using opened = new AsyncDisposableStack();
  const shards = await openFolderShards(request, opened);
  return await checkIndexes(shards.map(({ replica }) => replica), request.clock, (treeKey) => {
    const shard = shards.find(({ has }) => has(treeKey.slice(1)));
    return Promise.resolve(shard && spanOf(shard.replica, treeKey));
  }, byteCounter(request.onProgress));
}

/** Returns a function that adds up the checked bytes. The size of the live keys is unknown, so the total is 0. */
function byteCounter(onProgress?: (progress: CheckProgress) => void): (sizeBytes: number) => void {
  let checkedBytes = 0;
  let nextReportBytes = 0;
  return (sizeBytes) => {
    checkedBytes += sizeBytes;
    if (checkedBytes < nextReportBytes) return;
    nextReportBytes = checkedBytes + reportedSizeBytes;
    onProgress?.({ checkedBytes, totalBytes: 0 });
  };
}

/** Locks a closed data folder, and opens the shards of all its threads read-only. */
export async function openFolderShards(
  request: FolderReplayRequest,
  opened: AsyncDisposableStack,
): ReturnType<typeof shardsIn> {
  const lock = lockForCheck(request.disk, request.dataDirectory);
  opened.defer(() => lock.release());
  const disk = opened.use(new ReplayDisk(request.disk, request.makeTemporaryDirectory));
  const shared: SharedByTrees = {
    disk,
    memory: new MemoryBudget(folderMemtableBytes),
    blockCache: new BlockCache(folderCacheBytes),
    executor: new InlineCompactionExecutor({ disk, clock: request.clock }),
  };
  const shards = await shardsIn(request, shared, opened);
  for (const number of threadsIn(request)) {
    const dataDirectory = threadDirectory(request.dataDirectory, number);
    shards.push(...await shardsIn({ ...request, dataDirectory }, shared, opened));
  }
  // Otherwise each tree would finish its merge before it closes.
  opened.defer(() => shared.executor.close());
  return shards;
}

/** Opens the shards that serve. Each has applied its whole log. */
async function shardsIn(
  request: FolderReplayRequest,
  shared: SharedByTrees,
  opened: AsyncDisposableStack,
): Promise<Pick<ShardParts, "groupId" | "replica" | "has">[]> {
  const { clock, dataDirectory } = request;
  const { disk } = shared;
  const identity = readIdentity(disk, dataDirectory);
  if (identity === undefined) {
    throw new DiskError("not_found", `Cannot check ${dataDirectory}: it has no NODE file`);
  }
  if (identity.role === "router" || identity.role === "witness") return [];
  const shards = [];
  const log = await openLog(request, identity.lastSegment ?? 0);
  opened.defer(() => log.close());
  for (const { groupId, founders, start, end } of heldShards(identity).serving) {
    if (isAwaited(request, { identity, log }, groupId)) continue;
    const directory = groupDirectory(dataDirectory, groupId);
    if (!disk.exists(`${directory}/CURRENT`)) {
      throw new StorageError("corruption", `Cannot check ${directory}: CURRENT is missing`);
    }
    const engine = await Engine.open({
      ...shared,
      ...{ clock, logger: silentLogger, isReadOnly: true, onFatal: () => {} },
      directory,
      options: folderTreeOptions,
    });
    opened.defer(() => engine.close());
    const isTarget = founders !== undefined;
    const isShared = isTarget || identity.shardCount > 1;
    const versions = Object.assign(new VersionClock(clock), { isShared });
    const replica = new Replica({ engine, versions, retentionMs: 0, isTarget });
    const { index, term } = engine.applied;
    log.adoptBase(groupId, { index, term });
    // A raft snapshot may have left the log behind. An end that is not committed is sound too.
    if (log.storedLog(groupId).termOf(index) === term) {
      for (const entry of log.entriesOf(groupId, index + 1)) {
        // Before the first flush, no merge runs that could end a stall.
        if (engine.durableIndex > index) await engine.admission({ isCommitted: true });
        if (entry.kind === "command") await applyEntry(replica, entry, request);
        else replica.skip(entry);
      }
    }
    const has = (key: string) => {
      const hash = hashOfKey(key, identity.partition);
      return start <= hash && hash < end;
    };
    shards.push({ groupId, replica, has });
  }
  return shards;
}

/** Applies an entry as a node does, but pauses only to wait for the disk. */
async function applyEntry(
  replica: Replica,
  entry: CommittedEntry,
  { onFreed }: FolderReplayRequest,
): Promise<void> {
  const pacing = { isSliceOver: () => false, wantsResults: false };
  for (const wait of replica.applyInSlices(entry, pacing)) {
    await wait;
    onFreed?.();
  }
  onFreed?.();
}

/**
 * Hashes all keys of the cluster, or of a restored directory, at one version, for a restore drill.
 *
 * @module
 */
import type { Disk, Logger } from "../../storage/env/mod.ts";
import {
  BlockCache,
  type CompactionExecutor,
  Engine,
  MemoryBudget,
  StorageError,
  treeOptions,
  treeOptionsDefault,
} from "../../storage/mod.ts";
import type { SnapshotHold } from "../shard/api/database.ts";
import { hashState, type StateHash, sumOfHashes } from "../shard/maintenance/state_hash.ts";
import { ShardError } from "../shard/model/errors.ts";
import { reachHere } from "../shard/reads/calls.ts";
import {
  dispatch,
  type PlacedExecutor,
  type ReadContext,
  type ShardCall,
  type ShardRead,
} from "../shard/reads/dispatcher.ts";
import { unlessAborted } from "../shard/model/pause.ts";
import { dataGroupIds, groupDirectory } from "../cluster/directory/data_folder.ts";
import type { ShardLayout } from "../cluster/state/shard_layout.ts";
import { MergedStore } from "../router/merged_store.ts";
import { ShardMap } from "../shard/model/shard_map.ts";
import { expiryFlag } from "../shard/model/value.ts";

/** Dependencies of {@linkcode hashCluster} and {@linkcode hashFolder}. */
export interface HashSources extends Pick<ReadContext, "replica" | "clock"> {
  readonly placed?: { readonly reads: PlacedExecutor };
  readonly scratch: { readonly disk: Disk };
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** Receives the size of each key with its value, except for the cluster's placed shards. */
  onHashed?(sizeBytes: number): void;
}

interface HashContext extends ReadContext, Pick<HashSources, "onHashed"> {
  isWanted(): boolean;
}

/** The pause after each 2 ms of hashing. */
const hashPauseMs = 18;
/** The time for which the call to one shard is retried. */
const retryMsMax = 30_000;

const hashCall: ShardCall<number, StateHash> = {
  name: "hash",
  async answer(version, { shard, clock, deadlineMs }) {
    const { replica } = shard;
    await reachHere(shard, version, { deadlineMs });
    return await hashLocal(version, {
      replica,
      clock,
      deadlineMs,
      isWanted: () => replica.isServing,
    });
  },
};

/** Hashes the state at a closed version. */
export const hashRead: ShardRead<
  number,
  StateHash,
  HashContext & { readonly signal: AbortSignal }
> = {
  call: hashCall,
  hasOwnRetries: true,
  read: hashLocal,
  gather(version, placed, context) {
    const { release } = pin(version, context);
    return unlessAborted(context.signal, () => hashPlaced(version, placed, context)).finally(
      release,
    );
  },
};

function pin(version: number, { replica }: HashContext): SnapshotHold {
  return replica.hold({ kind: "backup", owner: "drill" }, { version });
}

function hashLocal(version: number, context: HashContext): Promise<StateHash> {
  const { replica: { store }, clock, deadlineMs, isWanted, onHashed } = context;
  const hold = () => pin(version, context);
  return hashState({
    store,
    clock,
    version,
    deadlineMs,
    pauseMs: hashPauseMs,
    isWanted,
    hold,
    onHashed,
  });
}

async function hashPlaced(
  version: number,
  placed: PlacedExecutor,
  { clock, isWanted }: HashContext,
): Promise<StateHash> {
  const hashes: StateHash[] = [];
  // Shards are hashed in turn, because concurrent hashes would each take their share of a thread.
  for (const shard of placed.shardsOf({})) {
    const attempt = () => shard.ask(hashCall, version, { deadlineMs: Infinity });
    if (!isWanted()) throw new ShardError("stopped", "Cannot hash: the job was cancelled");
    const deadlineMs = clock.monotonicMs() + retryMsMax;
    hashes.push(await placed.retry({ deadlineMs }, attempt));
  }
  return sumOfHashes(hashes);
}

/** Hashes the state of the cluster. */
export async function hashCluster(
  { replica, placed, clock, signal, onHashed }: HashSources,
  version: number,
  isWanted: () => boolean,
): Promise<StateHash> {
  const context = { replica, placed: placed?.reads, clock, signal, isWanted, deadlineMs: Infinity };
  return await dispatch(hashRead, version, { ...context, onHashed });
}

/** Hashes the state of a restored folder, which nobody else has open. */
export async function hashFolder(
  { scratch: { disk }, clock, logger, signal, onHashed }: HashSources,
  { dataDirectory, layout, version }: {
    readonly dataDirectory: string;
    readonly layout: ShardLayout;
    readonly version: number;
  },
): Promise<StateHash> {
  await using opened = new AsyncDisposableStack();
  const engines: Engine[] = [];
  for (const groupId of dataGroupIds({ role: "data", ...layout })) {
    const engine = await Engine.open({
      disk,
      clock,
      logger,
      directory: groupDirectory(dataDirectory, groupId),
      options: treeOptions({ table: { ...treeOptionsDefault.table, expiryFlag } }),
      memory: new MemoryBudget(1),
      blockCache: new BlockCache(0),
      executor: noMerges,
      onFatal: (error) => logger.log("warn", "drill_failed", { reason: String(error) }),
    });
    opened.defer(() => engine.close());
    engines.push(engine);
  }
  return await hashState({
    store: new MergedStore(new ShardMap(layout.shardCount, layout.partition), engines),
    clock,
    version,
    deadlineMs: Infinity,
    pauseMs: hashPauseMs,
    isWanted: () => !signal.aborted,
    onHashed,
    // Nothing vacuums these trees, so no pin is needed.
    hold: () => ({ id: "", version, isEnded: false, release: () => {} }),
  });
}

/** The trees are read only once, so compaction is turned off. */
const noMerges: CompactionExecutor = {
  run: () =>
    Promise.reject(new StorageError("closed", "Cannot merge: a test restore is read-only")),
  lift: () => {},
  close: () => {},
};

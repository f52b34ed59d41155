/**
 * Hashes all keys of the cluster at one version, for a restore drill.
 *
 * @module
 */
import type { SnapshotHold } from "../../../sharding/shard/api/database.ts";
import {
  hashState,
  type StateHash,
  sumOfHashes,
} from "../../../sharding/shard/maintenance/state_hash.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { reachHere } from "../../../sharding/shard/reads/calls.ts";
import type {
  PlacedExecutor,
  ReadContext,
  ShardCall,
  ShardRead,
} from "../../../sharding/shard/reads/dispatcher.ts";
import { unlessAborted } from "../ending_store.ts";

interface HashContext extends ReadContext {
  isWanted(): boolean;
}

/** The pause after each 2 ms of hashing. */
export const hashPauseMs = 18;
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
  const { replica: { store }, clock, deadlineMs, isWanted } = context;
  const hold = () => pin(version, context);
  return hashState({ store, clock, version, deadlineMs, pauseMs: hashPauseMs, isWanted, hold });
}

async function hashPlaced(
  version: number,
  placed: PlacedExecutor,
  { clock, isWanted }: HashContext,
): Promise<StateHash> {
  const hashes: StateHash[] = [];
  // One after the other: together they would take as many shares of a thread.
  for (const shard of placed.shardsOf({})) {
    const attempt = () => shard.ask(hashCall, version, { deadlineMs: Infinity });
    if (!isWanted()) throw new ShardError("stopped", "Cannot hash: the job was cancelled");
    const deadlineMs = clock.monotonicMs() + retryMsMax;
    hashes.push(await placed.retry({ deadlineMs }, attempt));
  }
  return sumOfHashes(hashes);
}

/**
 * Tries a command out on the leader before it goes into the log, if it may take claims (`claims.ts`).
 *
 * Among several shards, that saves the entry that would only answer `unclaimed`. A shard without others reads the
 * claims and their owners ahead, which no footprint names, and learns how much work they are.
 *
 * On a slow disk, a key whose block is not in memory counts as absent while it loads, and the trial is repeated. Each
 * round thus loads all that it can name in parallel. Only a trial that missed nothing has a result.
 *
 * @module
 */
import { type Steps, stepsOf } from "../../../storage/env/mod.ts";
import {
  blockMiss,
  BlockPins,
  claimSpace,
  type Horizons,
  linkSpace,
  StorageError,
} from "../../../storage/mod.ts";
import { ChangeRecordBuilder } from "../model/change_record.ts";
import { applyCommand, decodeCommand, footprint } from "../commands/command.ts";
import { Commit } from "../commands/commit.ts";
import { firstKey, type ProbedReplica } from "../commands/footprint.ts";
import { Locks } from "../commands/locks.ts";
import type { LoadSteps } from "../commands/prefetcher.ts";
import type { ReplicaStore, StoreValue } from "../model/replica_store.ts";
import { RequestMemory, requestTreeKey } from "../model/request_memory.ts";
import type { ClaimNote } from "../model/claim_plan.ts";

/** A replica, as a command is tried out on it. */
export interface TriedReplica extends ProbedReplica {
  readonly horizons: Horizons;
  readonly isShared: boolean;
}

/** Bytes of blocks that a trial pins. It reads further ones synchronously. */
export const claimPinsSizeBytesMax = 32 * 1_048_576;

/** Values lead to claims and claims to owners, each through several tables at worst. The last round blocks. */
const roundCountMax = 8;

/** The claims of a command, if it were applied now. */
export interface Foreseen {
  /** Set if it would be `unclaimed`. */
  readonly notes?: readonly ClaimNote[];
  /** The names of those that it would read in this shard. */
  readonly claims?: readonly string[];
}

/** Applies commands to a replica without writing. */
export class Foresight {
  readonly #replica: TriedReplica;
  readonly #changes = new ChangeRecordBuilder(() => {});
  readonly #commit: Commit;
  readonly #memory: RequestMemory;
  readonly #claims = new Set<string>();
  /** Set while reads must not block. */
  #pins: BlockPins | undefined;
  /** Keys that the current trial takes for absent. */
  readonly #missed = new Set<string>();

  constructor(replica: TriedReplica) {
    const { store, isShared } = replica;
    const unchanging: ReplicaStore = {
      get: (key, version) => {
        if (key.startsWith(claimSpace)) this.#claims.add(key.slice(claimSpace.length));
        // A real commit may take the version of this one during a pause.
        return this.#get(key, Math.min(version, this.#commit.version - 1));
      },
      entry: (key, version) => store.entry(key, version),
      versions: (key, from) => store.versions(key, from),
      cursor: (range) => store.cursor(range),
      sizeOf: (range) => store.sizeOf(range),
      ...{ write: () => {}, writeLate: () => {}, heedDrops: () => {} },
    };
    this.#replica = replica;
    this.#memory = new RequestMemory(unchanging);
    this.#commit = new Commit(unchanging, this.#changes, new Locks());
    this.#commit.isShared = isShared;
  }

  /** As `foresee`, without blocking on the disk. */
  *foreseeLoading(bytes: Uint8Array): LoadSteps<Foreseen> {
    using pins = new BlockPins(claimPinsSizeBytesMax);
    return (yield* this.foreseeAll([bytes], pins))[0];
  }

  /** Tries out each of several commands on the same state, and pins what they load. @throws {StorageError} */
  *foreseeAll(commands: readonly Uint8Array[], pins: BlockPins): LoadSteps<Foreseen[]> {
    const results: Foreseen[] = [];
    try {
      for (let round = 1, leftCount = commands.length; leftCount > 0; round++) {
        if (round > 1) yield pins.loaded();
        this.#pins = round < roundCountMax ? pins : undefined;
        for (const [at, bytes] of commands.entries()) {
          if (results[at] !== undefined) continue;
          this.#missed.clear();
          const foreseen = yield* this.foresee(bytes);
          if (this.#missed.size > 0) continue;
          results[at] = foreseen;
          leftCount--;
        }
      }
    } finally {
      this.#pins = undefined;
    }
    return results;
  }

  /** Tries a command out, one at a time. @throws {StorageError} */
  *foresee(bytes: Uint8Array): Steps<Foreseen> {
    const { horizons, catalog, newestVersion } = this.#replica;
    const { command, request } = decodeCommand(bytes, 0, bytes.length);
    const commit = this.#commit;
    commit.horizons = { ...horizons, catalog };
    commit.version = newestVersion + 1;
    if (request !== undefined) {
      // The log has the answer to a repeat. A transaction might fail before it asks there.
      const treeKey = requestTreeKey(firstKey(footprint(command)), request);
      if (this.#memory.recall(treeKey, request, commit.version) !== undefined) return {};
    }
    this.#changes.discard();
    this.#claims.clear();
    try {
      const result = yield* stepsOf(applyCommand(command, commit));
      if (result.outcome === "unclaimed") return { notes: result.notes };
    } catch (error) {
      // The horizon has passed the version during a pause. The log finds the remaining claims.
      if (!(error instanceof StorageError) || error.code !== "version_vacuumed") throw error;
    }
    return { claims: [...this.#claims] };
  }

  #get(key: string, version: number): StoreValue | undefined {
    const { store } = this.#replica;
    // The parts of a link record must not seem absent.
    if (this.#pins === undefined || key[0] === linkSpace) return store.get(key, version);
    if (this.#missed.has(key)) return undefined;
    const found = this.#pins.attempt(() => store.get(key, version));
    return found === blockMiss ? void this.#missed.add(key) : found;
  }
}

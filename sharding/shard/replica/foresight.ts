/**
 * Tries a command out on the leader before it goes into the log, if it may take claims (`claims.ts`).
 *
 * Among several shards, that saves the entry that would only answer `unclaimed`. A shard without others reads the
 * claims and their owners ahead, which no footprint names, and learns how much work they are.
 *
 * @module
 */
import { type Steps, stepsOf } from "../../../storage/env/mod.ts";
import {
  claimSpace,
  type Horizons,
  linkSpace,
  type LoadSteps,
  ReadTask,
  StorageError,
} from "../../../storage/mod.ts";
import { ChangeRecordBuilder } from "../model/change_record.ts";
import { applyCommand, decodeCommand, footprint } from "../commands/command.ts";
import { Commit } from "../commands/commit.ts";
import { firstKey, type ProbedReplica } from "../commands/footprint.ts";
import { Locks } from "../commands/locks.ts";
import type { ReadStore, ReplicaStore } from "../model/replica_store.ts";
import { RequestMemory, requestTreeKey } from "../model/request_memory.ts";
import type { ClaimNote } from "../model/claim_plan.ts";

/** A replica, as a command is tried out on it. */
export interface TriedReplica extends ProbedReplica {
  readonly horizons: Horizons;
  readonly isShared: boolean;
}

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
  /** Where the current trial gets its keys. */
  #source: Pick<ReadStore, "get">;

  constructor(replica: TriedReplica) {
    const { store, isShared } = replica;
    const unchanging: ReplicaStore = {
      get: (key, version) => {
        if (key.startsWith(claimSpace)) this.#claims.add(key.slice(claimSpace.length));
        // The parts of a link record must not seem absent to a rehearsal.
        const source = key[0] === linkSpace ? store : this.#source;
        // A real commit may take the version of this one during a pause.
        return source.get(key, Math.min(version, this.#commit.version - 1));
      },
      entry: (key, version) => store.entry(key, version),
      versions: (key, from) => store.versions(key, from),
      cursor: (range) => store.cursor(range),
      sizeOf: (range) => store.sizeOf(range),
      ...{ write: () => {}, writeLate: () => {}, heedDrops: () => {} },
    };
    this.#replica = replica;
    this.#source = store;
    this.#memory = new RequestMemory(unchanging);
    this.#commit = new Commit(unchanging, this.#changes, new Locks());
    this.#commit.isShared = isShared;
  }

  /** As `foresee`, without blocking on the disk. */
  *foreseeLoading(bytes: Uint8Array): LoadSteps<Foreseen> {
    using task = new ReadTask();
    return (yield* this.foreseeAll([bytes], task))[0];
  }

  /** Tries out each of several commands on the same state. @throws {StorageError} */
  foreseeAll(commands: readonly Uint8Array[], task: ReadTask): LoadSteps<Foreseen[]> {
    return task.rehearse(
      this.#replica.store,
      commands,
      (bytes, source) => this.foresee(bytes, source),
    );
  }

  /** Tries a command out, one at a time. @throws {StorageError} */
  *foresee(
    bytes: Uint8Array,
    source: Pick<ReadStore, "get"> = this.#replica.store,
  ): Steps<Foreseen> {
    this.#source = source;
    const { horizons, catalog, newestVersion } = this.#replica;
    const { command, request } = decodeCommand(bytes, 0, bytes.length);
    const commit = this.#commit;
    commit.horizons = { ...horizons, catalog };
    commit.version = newestVersion + 1;
    if (request !== undefined && command.kind !== "batch") {
      // The log has the answer to a repeat. A transaction might fail before it asks there.
      const treeKey = requestTreeKey(firstKey(footprint(command)), request);
      if (this.#memory.recall(treeKey, request, commit.version) !== undefined) return {};
    }
    this.#claims.clear();
    try {
      for (const tried of command.kind === "batch" ? command.operations : [{ command }]) {
        this.#changes.discard();
        const result = yield* stepsOf(applyCommand(tried.command, commit));
        if (result.outcome === "unclaimed") return { notes: result.notes };
        if (command.kind === "batch") yield;
      }
    } catch (error) {
      // The horizon has passed the version during a pause. The log finds the remaining claims.
      if (!(error instanceof StorageError) || error.code !== "version_vacuumed") throw error;
    }
    return { claims: [...this.#claims] };
  }
}

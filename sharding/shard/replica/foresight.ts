/**
 * Tries a command out on the leader before it goes into the log, if it may take claims (`claims.ts`).
 *
 * Among several shards, that saves the entry that would only answer `unclaimed`. A shard without others reads the
 * claims and their owners ahead, which no footprint names, and learns how much work they are.
 *
 * @module
 */
import { type Steps, stepsOf } from "../../../storage/env/mod.ts";
import { claimSpace, StorageError } from "../../../storage/mod.ts";
import { ChangeRecordBuilder } from "../model/change_record.ts";
import { applyCommand, decodeCommand, footprint } from "../commands/command.ts";
import { Commit } from "../commands/commit.ts";
import { firstKey } from "../commands/footprint.ts";
import { Locks } from "../commands/locks.ts";
import type { Replica } from "./replica.ts";
import type { ReplicaStore } from "../model/replica_store.ts";
import { RequestMemory, requestTreeKey } from "../model/request_memory.ts";
import type { ClaimNote } from "../model/claim_plan.ts";

type TriedReplica = Pick<Replica, "store" | "horizons" | "catalog" | "newestVersion" | "isShared">;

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

  constructor(replica: TriedReplica) {
    const { store, isShared } = replica;
    const unchanging: ReplicaStore = {
      get: (key, version) => {
        if (key.startsWith(claimSpace)) this.#claims.add(key.slice(claimSpace.length));
        // A real commit may take the version of this one during a pause.
        return store.get(key, Math.min(version, this.#commit.version - 1));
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
}

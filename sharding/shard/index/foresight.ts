/**
 * Tries a command out on the leader before it goes into the log, if it may take claims (`claims.ts`).
 *
 * Among several shards, that saves the entry that would only answer `unclaimed`. A shard without others reads the
 * claims and their owners ahead, which no footprint names.
 *
 * @module
 */
import { ChangeRecordBuilder } from "../change_record.ts";
import { applyCommand, decodeCommand } from "../command.ts";
import { Commit } from "../commit.ts";
import { Locks } from "../locks.ts";
import type { Replica } from "../replica.ts";
import type { ReplicaStore } from "../replica_store.ts";
import type { ClaimNote } from "./claim_plan.ts";

type TriedReplica = Pick<Replica, "store" | "horizons" | "catalog" | "newestVersion" | "isShared">;

/** Applies commands to a replica without writing. */
export class Foresight {
  readonly #replica: TriedReplica;
  readonly #changes = new ChangeRecordBuilder(() => {});
  readonly #commit: Commit;

  constructor(replica: TriedReplica) {
    const { store, isShared } = replica;
    const unchanging: ReplicaStore = {
      get: (key, version) => store.get(key, version),
      entry: (key, version) => store.entry(key, version),
      versions: (key, from) => store.versions(key, from),
      cursor: (range) => store.cursor(range),
      sizeOf: (range) => store.sizeOf(range),
      ...{ write: () => {}, writeLate: () => {}, heedDrops: () => {} },
    };
    this.#replica = replica;
    this.#commit = new Commit(unchanging, this.#changes, new Locks());
    this.#commit.isShared = isShared;
  }

  /** Returns the notes with which a command would be `unclaimed` now; undefined if it would not. @throws {StorageError} */
  notesOf(bytes: Uint8Array): readonly ClaimNote[] | undefined {
    const { horizons, catalog, newestVersion } = this.#replica;
    const commit = this.#commit;
    commit.horizons = { ...horizons, catalog };
    commit.version = newestVersion + 1;
    this.#changes.discard();
    const result = applyCommand(decodeCommand(bytes, 0, bytes.length).command, commit);
    return result.outcome === "unclaimed" ? result.notes : undefined;
  }
}

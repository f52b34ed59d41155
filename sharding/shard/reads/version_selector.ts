/**
 * Selects the version of a read: that of its snapshot, the one that it names, or one that is fresh enough.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { ReadOptions, ReadScope, SnapshotHold } from "../api/database.ts";
import { checkKept } from "../model/abandoned_span.ts";
import { ShardError } from "../model/errors.ts";
import { checkDeadline } from "../model/failures.ts";
import type { GateOptions, ReadGate } from "../replica/read_gate.ts";
import type { ReplicaView } from "../replica/replica_view.ts";

/** Dependencies of a {@linkcode VersionSelector}. */
export interface VersionSelectorConfig {
  readonly replica: ReplicaView;
  readonly gate: Pick<ReadGate, "version" | "reach">;
  readonly clock: Clock;
}

/** Selects versions, and waits until they are readable. */
export class VersionSelector {
  readonly #config: VersionSelectorConfig;

  constructor(config: VersionSelectorConfig) {
    this.#config = config;
  }

  /**
   * Calls `read` with the version that the options select, synchronously if it is readable already.
   *
   * @param key The key of a get. Only its shard is then consulted.
   */
  withVersion<Result>(
    options: ReadOptions & ReadScope,
    read: (version: number) => Result | Promise<Result>,
    key?: string,
  ): Result | Promise<Result> {
    const { replica, gate, clock } = this.#config;
    const { at, snapshot } = options;
    checkDeadline(clock.monotonicMs(), options.deadlineMs);
    if (snapshot !== undefined) return read(this.versionOf(snapshot));
    if (at === undefined) {
      const version = gate.version(options, key);
      return typeof version === "number" ? read(version) : version.then(read);
    }
    if (at > replica.closedVersion) {
      const scoped = key === undefined ? options : { ...options, keys: [key] };
      return this.waitUntilClosed(at, scoped).then(() => read(at));
    }
    checkKept(replica.abandoned, at);
    return read(at);
  }

  /** Waits until nothing can commit at or below a version. Fails if a restore has discarded that version. */
  async waitUntilClosed(version: number, options: GateOptions): Promise<void> {
    const { replica, gate, clock } = this.#config;
    if (version > replica.closedVersion) {
      checkDeadline(clock.monotonicMs(), options.deadlineMs);
      // Clocks differ, so the leader decides whether the version is in the future.
      await gate.reach(version, options);
    }
    // This follows the wait, because a new member learns of a restore only when it receives its data.
    checkKept(replica.abandoned, version);
  }

  /** Returns the version of a snapshot. @throws {ShardError} `version_vacuumed` if its pin was revoked. */
  versionOf(snapshot: SnapshotHold): number {
    if (!snapshot.isEnded) return snapshot.version;
    throw new ShardError(
      "version_vacuumed",
      "Cannot read: the snapshot was released by an operator or by a retention rule change",
      { oldestVersion: this.#config.replica.watermark },
    );
  }
}

/**
 * Queues changes of settings, quotas, tokens and the backup policy until the archiver writes them.
 *
 * The meta group has no versions, so a snapshot gets the version at which the archiver saw the change. It is written
 * before the log segment that covers that version. So is the marker of an aborted switchover.
 *
 * @module
 */
import {
  abortMarkerName,
  listRevocations,
  type ObjectStore,
  putRevocation,
  timelineOf,
} from "../../../storage/mod.ts";
import { type Configuration, emptyAccess, type MetaState } from "../../../sharding/backup/mod.ts";
import { archivedSettings } from "../policy/inheritance.ts";
import { archivedChanges, type Snapshot, SnapshotWriter } from "./snapshot_writer.ts";

type ObservedState =
  & Pick<Configuration, "backupPolicy">
  & Pick<MetaState, "settings" | "access" | "namingKey" | "retiredTokens" | "switchover">;

/** Changes within one such interval share a snapshot. */
const intervalMicros = 250_000;
const queuedCountMax = 64;
/** Release 0.6.0 handles such data in a standby or a restore only if the snapshot names it. In archives. */
const archivedFeatures: readonly string[] = ["leases", "patches", "jobs", "jobReruns"];
/** Revocations per call, so that a long list does not delay the log. */
const revocationCountMax = 32;

/** The configuration changes that one archiver has seen. */
export class ConfigurationLog {
  readonly #writer = new SnapshotWriter();
  #queue: Snapshot[] = [];
  #observed: ObservedState | undefined;
  /** The last queued snapshot without its tokens as JSON, to detect changes. */
  #text = "";
  #version = 0;
  /** The IDs of revoked tokens that have yet to be written, and of those that the archive already has. */
  readonly #unwrittenIds = new Set<string>();
  #writtenIds: Set<string> | undefined;
  /** The ID of the last switchover whose abort this archiver has marked. */
  #markedId = 0;

  /** The version of the last change; 0 before the first snapshot. */
  get version(): number {
    return this.#version;
  }

  /** Queues a snapshot if the configuration has changed. */
  observe(state: ObservedState, version: number): void {
    const before = this.#observed;
    const isSame = state.settings === before?.settings && state.access === before.access &&
      state.namingKey === before.namingKey && state.retiredTokens === before.retiredTokens &&
      JSON.stringify(state.backupPolicy) === JSON.stringify(before.backupPolicy);
    this.#observed = state;
    if (isSame) return;
    const { settings, access: { quotas, tokens, revokedIds = [] } = emptyAccess } = state;
    if (revokedIds !== before?.access?.revokedIds) {
      for (const id of revokedIds) if (!this.#writtenIds?.has(id)) this.#unwrittenIds.add(id);
    }
    const configuration = {
      settings: archivedSettings(settings),
      backupPolicy: state.backupPolicy,
      quotas,
      features: archivedFeatures,
      ...state.namingKey !== undefined && { namingKey: state.namingKey },
      ...state.retiredTokens && { retiredTokens: state.retiredTokens },
    };
    const text = JSON.stringify(configuration);
    const earlierTokens = (before?.access ?? emptyAccess).tokens;
    if (text === this.#text && archivedChanges(tokens, earlierTokens).length === 0) return;
    const isSameInterval =
      Math.floor(version / intervalMicros) === Math.floor(this.#version / intervalMicros);
    // The new snapshot may replace the last, but never the first, which may be the only one before a backup.
    const count = this.#queue.length;
    if ((isSameInterval && count > 1) || count === queuedCountMax) this.#queue.pop();
    this.#text = text;
    this.#version = Math.max(version, this.#version + 1);
    this.#queue.push({ version: this.#version, configuration, tokens });
  }

  /** Has the next `observe` queue a snapshot in any case, unless one is queued already. */
  forget(): void {
    this.#writer.forgetBase();
    if (this.#queue.length > 0) return;
    this.#observed = undefined;
    this.#text = "";
  }

  /** Tells whether a snapshot in (from, to] is queued. */
  has(from: number, to: number): boolean {
    return this.#queue.some(({ version }) => version > from && version <= to);
  }

  /** Writes the snapshots in (from, to] into a folder, and a missing abort marker. @throws {ArchiveError} */
  async write(
    store: ObjectStore,
    { folder, from, to }: { readonly folder: string; readonly from: number; readonly to: number },
  ): Promise<void> {
    const { id = 0, phase, timeline } = this.#observed?.switchover ?? {};
    const isAborted = phase === "aborting" || phase === "aborted";
    if (isAborted && timeline === timelineOf(folder) && id !== this.#markedId) {
      await store.put(abortMarkerName(timeline, id), new Uint8Array(0));
      this.#markedId = id;
    }
    for (const snapshot of [...this.#queue]) {
      if (snapshot.version <= from || snapshot.version > to) continue;
      await this.#writer.write(store, folder, snapshot);
    }
  }

  /** Drops the snapshots up to a version, once they are in the timeline. */
  release(to: number): void {
    this.#queue = this.#queue.filter(({ version }) => version > to);
  }

  /**
   * Writes some revocations, and returns true if more are waiting. They need no version, so they do not wait for a
   * shard without a leader.
   *
   * @throws {ArchiveError}
   */
  async writeRevocations(store: ObjectStore): Promise<boolean> {
    if (this.#unwrittenIds.size === 0) return false;
    const written = this.#writtenIds ??= await listRevocations(store);
    const ids = [...this.#unwrittenIds].filter((id) => !written.has(id)).slice(-revocationCountMax);
    await Promise.all(ids.map((id) => putRevocation(store, id).then(() => written.add(id))));
    for (const id of this.#unwrittenIds) if (written.has(id)) this.#unwrittenIds.delete(id);
    return this.#unwrittenIds.size > 0;
  }
}

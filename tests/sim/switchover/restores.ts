/**
 * Restores to random times before, between and after the changes of primary, mixed with expiries.
 *
 * The record to compare with consists of snapshots that are read from the primary at random times. A restore to a
 * snapshot's version must equal it. A restore to any other version must have those values of the next snapshot that
 * are old enough, and no write that a failover has abandoned. No version since the oldest backup may be refused.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { readConfiguration } from "../../../server/backup/restore/archived_configuration.ts";
import { archivedKeys } from "../../../server/backup/restore/archived_keys.ts";
import { RecoveryTargets } from "../../../server/backup/restore/recovery_target.ts";
import type { AbandonedSpan } from "../../../sharding/shard/model/abandoned_span.ts";
import type { StoredEntry } from "../../../sharding/shard/api/database.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { expireTimelines, type ObjectStore, withSelectedLogs } from "../../../storage/mod.ts";
import { parseSegmentName } from "../../../storage/archive/segment.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { drawOne } from "../configuration/configuration.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import { archiveUrl } from "./sites.ts";
import { type Stage, unlessCoded } from "./stage.ts";

interface Snapshot {
  readonly version: number;
  readonly entries: readonly StoredEntry[];
}

/** The restores and expiries of one run. */
export class Restores {
  readonly #stage: Stage;
  /** The archive, without the faults that the clusters see. */
  readonly #store: ObjectStore;
  readonly #random: Random;
  readonly #abandoned: AbandonedSpan[] = [];
  /** Oldest first. */
  #snapshots: Snapshot[] = [];
  /** The version of the oldest backup, according to the last expiry. */
  #expiredBefore = 0;
  /** Later targets need the name of the timeline, because two primaries were archiving. */
  #ambiguousAfter = Infinity;

  constructor(stage: Stage, store: ObjectStore) {
    this.#stage = stage;
    this.#store = store;
    this.#random = stage.sites.random.fork("restores");
  }

  /** Adds a snapshot to the record, unless a fault prevents that. */
  async record(): Promise<void> {
    const snapshot = await this.#stage.primary.call(
      ({ database }, options) => scanToLimit(database, {}, { ...options, limit: 100_000 }),
      300,
    ).catch(unlessCoded);
    if (snapshot !== undefined) this.#snapshots.push(snapshot);
  }

  /** Removes from the record what the last failover has abandoned. */
  async noteFailover(): Promise<void> {
    const { primary, standby } = this.#stage;
    const span = await primary.currentState(({ database }) => database.abandoned);
    ok(span !== undefined);
    this.#abandoned.push(span);
    this.#snapshots = this.#snapshots.filter(({ version }) => version <= span.after);
    const wasSplitBrain = standby.members.size === 0;
    if (wasSplitBrain) this.#ambiguousAfter = Math.min(this.#ambiguousAfter, span.after);
  }

  /** Restores to some versions that are archived by now. */
  async check(count: number): Promise<void> {
    const { position = 0, past, knownPast } = this.#stage.primary.archiveStatus?.state ?? {};
    // The timeline has no record in the archive yet.
    if (past === undefined || knownPast !== past) return;
    const first = Math.max(this.#expiredBefore, this.#snapshots.at(0)?.version ?? Infinity);
    const last = Math.min(position, this.#snapshots.at(-1)?.version ?? 0);
    const notable = [
      ...this.#snapshots.map(({ version }) => version),
      ...this.#abandoned.flatMap(({ after, before }) => [after, after + 1, before]),
      first,
    ].filter((version) => first <= version && version <= last);
    for (let left = first <= last ? count : 0; left > 0; left--) {
      const anyTime = first + Math.floor(this.#random.fraction() * (last - first));
      await this.#restore(
        past,
        this.#random.below(3) > 0 ? drawOne(this.#random, notable) : anyTime,
      );
    }
  }

  /** Expires with a random window, which includes the standby's position unless the run is over. */
  async expire({ isFinal = false } = {}): Promise<void> {
    const { sites: { clock }, primary, standby, note } = this.#stage;
    const timeline = primary.archiveStatus?.state.past;
    if (timeline === undefined || this.#snapshots.length === 0) return;
    const replayed = isFinal ? Infinity : await standby
      .call(async (node, options) => (await node.standby?.view(options))?.position).catch(
        unlessCoded,
      );
    const windowStart = Math.min(
      drawOne(this.#random, this.#snapshots.slice(-3)).version,
      replayed ?? 0,
    );
    const keepMs = Math.max(0, clock.wallMicros() - windowStart) / 1_000;
    const keepFullCount = drawOne(this.#random, [1, 1, 2]);
    const { start = 0, deletedCount, expiredTimelines } = await expireTimelines({
      store: this.#drawView(),
      clock,
      timeline,
      keepMs,
      keepFullCount,
    });
    ok(start <= windowStart, "The expiry has cut into the recovery window");
    this.#expiredBefore = Math.max(this.#expiredBefore, start);
    if (deletedCount > 0) note("expiries", `${deletedCount} objects before ${start}`);
    for (const name of expiredTimelines) note("expired timelines", name);
  }

  /** Checks the whole history and `latest`, before and after a last expiry. */
  async finish(): Promise<void> {
    const { sites, primary } = this.#stage;
    const snapshot = await primary.scan();
    const { version } = snapshot;
    this.#snapshots.push(snapshot);
    await primary.insist(({ archives }, options) =>
      archives.archived(archiveUrl, { ...options, version })
    );
    await sites.until(() => (primary.archiveStatus?.state.position ?? 0) >= version);
    const current = primary.archiveStatus?.state.past;
    await this.check(4);
    await this.expire({ isFinal: true });
    await this.check(2);
    const store = await withSelectedLogs(this.#drawView());
    const past = this.#ambiguousAfter < Infinity ? current : undefined;
    const latest = await (await RecoveryTargets.read({ store, past })).latest();
    deepEqual([latest.timeline.folder, latest.missing], [`${current}/`, []]);
    ok(latest.version >= version, "`latest` lacks archived writes");
  }

  async #restore(current: string, version: number): Promise<void> {
    const { sites: { clock }, note } = this.#stage;
    const isAbandoned = (at: number): boolean =>
      this.#abandoned.some(({ after, before }) => after < at && at < before);
    // Without the name, an abandoned version means the old primary's state.
    const isNamed = version > this.#ambiguousAfter || isAbandoned(version) ||
      this.#random.below(3) === 0;
    const store = await withSelectedLogs(this.#drawView());
    const targets = await RecoveryTargets.read({ store, past: isNamed ? current : undefined });
    const { folder } = (await targets.resolve(version)).timeline;
    note("restores", `${version} of ${folder}`);
    const reading = { store, folder, clock, disk: new MemoryDisk(), scratchDirectory: "/scratch" };
    const restored = await Array.fromAsync(archivedKeys(reading, { to: version }));
    const wrong = restored.filter((entry) => entry.version > version || isAbandoned(entry.version));
    deepEqual(wrong.map(textOf), [], `The restore to ${version} has later or abandoned writes`);
    const next = this.#snapshots.find((snapshot) => snapshot.version >= version);
    ok(next !== undefined);
    const expected = next.entries.filter((entry) => entry.version <= version);
    const keys = new Set(expected.map(({ key }) => key));
    const compared = restored.filter(({ key }) => next.version === version || keys.has(key));
    deepEqual(compared.map(textOf), expected.map(textOf));
    const configuration = await readConfiguration({
      store: this.#store,
      folder,
      to: version,
      nowMicros: version,
    });
    equal(configuration.version > 0, true, `The restore to ${version} has no configuration`);
  }

  /** Returns the archive, or how it would look if no backup since the oldest one had ever finished. */
  #drawView(): ObjectStore {
    const store = this.#store;
    if (this.#random.below(2) === 0) return store;
    const oldest = Math.max(this.#expiredBefore, this.#snapshots[0].version);
    const isFinished = ({ name }: { name: string }): boolean =>
      name.endsWith(".sst") || (parseSegmentName(name)?.segment.to ?? 0) <= oldest;
    return {
      get: (name) => store.get(name),
      put: (name, bytes) => store.put(name, bytes),
      delete: (name) => store.delete(name),
      list: async (prefix, options) => (await store.list(prefix, options)).filter(isFinished),
    };
  }
}

function textOf({ key, version, contentType, expiresAt, lease, bytes }: StoredEntry): string {
  return `${key} ${version} ${contentType} ${expiresAt} ${lease} ${bytes.toHex()}`;
}

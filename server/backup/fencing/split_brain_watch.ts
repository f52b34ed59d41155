/**
 * Finds other primaries that continue the same history as this cluster. The clusters share only the archive, so one
 * counts as a running primary while its timeline grows. `Lineage.rivalsOf` chooses the candidates.
 *
 * @module
 */
import {
  deleteProbe,
  getTimelineRecord,
  Lineage,
  type ListedTimeline,
  type ObjectStore,
  putProbe,
  startOf,
  timelineNames,
  type TimelineParent,
} from "../../../storage/mod.ts";
import { pause } from "../../../sharding/backup/mod.ts";
import { firstUseOf, overlapMicrosMax } from "../standby/relatives.ts";
import { writtenEnd } from "../standby/timeline_end.ts";
import type { FencingContext } from "./fencing_record.ts";

/** Another cluster that accepts writes. */
export interface OtherPrimary {
  /** For a cluster on copies of this one's disks, which has the same ID, its timeline. */
  readonly clusterId: string;
  /** The cluster's URL if that is known, and otherwise its timeline. */
  readonly name: string;
}

/** The cluster that writes a timeline. */
export interface TimelineWriter extends OtherPrimary {
  /** True if the cluster has archived since this one's timeline began, and recently. */
  readonly isLive: boolean;
}

/** What the surveys have seen of a timeline. Times are on the monotonic clock. */
interface Growth {
  readonly end: number;
  readonly firstSeenAtMs: number;
  /** When it last grew beside this cluster's timeline. */
  readonly grownAtMs: number;
}

/** An idle primary archives once a minute, and a listing may be a minute old. */
const silenceMsMax = 150_000;
/** A copy probes its rivals only while it is this new, and waits this long for their answers. */
const newCopyMicros = 120_000_000;
const probeMs = 10_000;
/** For this long after a first listing, a timeline may still show the last uploads of a cluster that has stopped. */
const settleMs = 15_000;

/** Remembers the timelines of one archive, and when each last grew. */
export class SplitBrainWatch {
  /** The result of the last successful survey. */
  writers: readonly TimelineWriter[] = [];
  readonly #config: FencingContext;
  readonly #store: ObjectStore;
  /** Newest first. Records never change, so each is read once. */
  #records: readonly ListedTimeline[] = [];
  readonly #ends = new Map<string, Growth>();

  constructor(config: FencingContext, store: ObjectStore) {
    this.#config = config;
    this.#store = store;
  }

  /** Tells whether the archive has been listed, and did not have a timeline. */
  lacks(timeline: string): boolean {
    return this.#records.length > 0 && !this.#records.some(({ name }) => name === timeline);
  }

  /** Updates {@linkcode writers}. @param parent The promotion of this cluster, if any. @throws {ArchiveError} */
  async survey(parent: TimelineParent | undefined): Promise<void> {
    const { identity, replica, machine } = this.#config;
    const { archives, recoveredVersion = 0 } = machine.state;
    await this.#readRecords();
    // A promoted cluster need not write to the archive that it followed.
    const own = this.#records.find(({ name }) => archives.some(({ past }) => past === name)) ??
      (parent && { name: "", beganAt: 0, parent });
    if (own === undefined) return;
    const ownStart = Math.max(firstUseOf(own), recoveredVersion);
    const writers = new Map<string, TimelineWriter>();
    const lineage = new Lineage(this.#records);
    const isNewCopy = lineage.isCopy(own) && replica.versionNow - ownStart < newCopyMicros;
    for (const other of lineage.rivalsOf(own)) {
      const { name } = other;
      const hasOwnId = other.clusterId === identity.clusterId;
      if (hasOwnId && (own.name === "" || startOf(other) < (parent?.promotedAt ?? 0))) continue;
      const clusterId = hasOwnId ? name : other.clusterId ?? name;
      // A cluster writes only to its newest timeline.
      if (writers.has(clusterId)) continue;
      const since = Math.max(ownStart, startOf(other)) + (hasOwnId ? overlapMicrosMax : 0);
      // Without an answer, an idle original archives within a minute anyway.
      if (isNewCopy && !this.#ends.has(name)) this.#probe(name).catch(() => {});
      const isLive = await this.#isLive(other, since);
      writers.set(clusterId, { clusterId, name: `the cluster of timeline ${name}`, isLive });
    }
    this.writers = [...writers.values()];
  }

  async #readRecords(): Promise<void> {
    const records: ListedTimeline[] = [];
    for (const name of await timelineNames(this.#store)) {
      // A record that cannot be read has only its name.
      const record =
        this.#records.find((one) => one.name === name && one.clusterId !== undefined) ??
          await getTimelineRecord(this.#store, name);
      if (record !== undefined) records.push(record);
    }
    this.#records = records.sort((left, right) => startOf(right) - startOf(left));
  }

  /** Makes an idle original show that it runs beside this copy, so that no takeover from the copy fences it. */
  async #probe(timeline: string): Promise<void> {
    await putProbe(this.#store, timeline);
    await pause(probeMs, this.#config);
    await deleteProbe(this.#store, timeline);
  }

  /** @param since Uploads after this version certainly count. Earlier ones do if they are seen to continue. */
  async #isLive(record: ListedTimeline, since: number): Promise<boolean> {
    const { clock, replica } = this.#config;
    const known = this.#ends.get(record.name);
    // The other cluster's clock may be behind, so only its own versions tell where to look.
    const position = known?.end ?? startOf(record);
    const end = await writtenEnd(this.#store, { past: record.name, position });
    const nowMs = clock.monotonicMs();
    let { firstSeenAtMs = nowMs, grownAtMs = -Infinity } = known ?? {};
    if (end > position && (end > since || nowMs - firstSeenAtMs > settleMs)) {
      // The first survey must estimate the age from the other cluster's clock. Later ones observe the growth.
      grownAtMs = nowMs - (known === undefined ? Math.max(0, replica.versionNow - end) / 1_000 : 0);
    }
    this.#ends.set(record.name, { end, firstSeenAtMs, grownAtMs });
    return nowMs - grownAtMs < silenceMsMax;
  }
}

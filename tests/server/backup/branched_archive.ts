/**
 * A handmade archive with promotions. Versions are relative to `start`, and each write creates the key of its version.
 *
 * @module
 */
import { archivedKeys } from "../../../server/backup/restore/archived_keys.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import {
  putTimelineRecord,
  type Segment,
  type SegmentWrite,
  type TimelineParent,
} from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { HandArchive, write } from "./hand_archive.ts";

export const start: number = Date.UTC(2025, 0, 1) * 1_000;

/** The names of three timelines. */
export const [a, b, c] = ["a", "b", "c"].map((letter) => `20250101T000000-0000000${letter}`);

export class BranchedArchive extends HandArchive {
  /** Timeline A: a base backup at 10 and a log up to 30, with writes at 5, 15 and 25. */
  static async create(
    ...options: ConstructorParameters<typeof HandArchive>
  ): Promise<BranchedArchive> {
    const archive = new BranchedArchive(...options);
    await putTimelineRecord(archive.store, {
      name: a,
      beganAt: start,
      clusterId: a,
      reason: "new",
    });
    await archive.addBase(a, 10, [5]);
    await archive.addLog(a, [10, 30], [15, 25]);
    return archive;
  }

  /** Adds B, which branches off at 20, is promoted at 40, writes at 45 and ends at 50. It has no backup. */
  static async afterFailover(
    ...options: ConstructorParameters<typeof HandArchive>
  ): Promise<BranchedArchive> {
    const archive = await BranchedArchive.create(...options);
    await archive.promote(b, { timeline: a, version: 20, promotedAt: 40 });
    await archive.addLog(b, [20, 50], [45]);
    return archive;
  }

  promote(name: string, branch: Omit<TimelineParent, "cause">): Promise<void> {
    const [version, promotedAt] = [start + branch.version, start + branch.promotedAt];
    const parent = { ...branch, version, promotedAt, cause: "failover" } as const;
    return putTimelineRecord(this.store, {
      name,
      beganAt: version,
      clusterId: name,
      reason: "new",
      parent,
    });
  }

  addBase(timeline: string, to: number, writes: readonly number[]): Promise<Segment> {
    return this.full(writes.map(writeAt), start + to, { past: `${timeline}/` });
  }

  addLog(
    timeline: string,
    [from, to]: readonly number[],
    writes: readonly number[] = [],
  ): Promise<Segment> {
    return this.log(writes.map(writeAt), start + from, start + to, `${timeline}/`);
  }

  /** Returns the versions of the writes that a restore brings back. */
  async restore(timeline: string, to: number): Promise<number[]> {
    const scratch = { disk: new MemoryDisk(), scratchDirectory: "/s", clock: new SystemClock() };
    const entries = archivedKeys(
      { ...scratch, store: this.store, folder: `${timeline}/` },
      { to: start + to },
    );
    return await Array.fromAsync(entries, ({ version }) => version - start);
  }
}

function writeAt(version: number): SegmentWrite {
  return write(`k${String(version).padStart(3, "0")}`, start + version, "");
}

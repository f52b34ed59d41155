/**
 * Reads the logs of all nodes of a cluster back from their disks, and holds them against each other: what
 * is committed is the same everywhere, entry by entry.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { NodeLog } from "../../../consensus/mod.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import type { DiskImage } from "../disk/disk_image.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";

/** A node's disk, and up to which entry of a group it has applied. */
export interface LogOwner {
  readonly name: string;
  readonly image: DiskImage;
  readonly appliedIndex: number;
}

/**
 * Compares the entries of a group that several nodes have applied and still hold.
 *
 * @returns How many entries were compared.
 * @throws where two differ.
 */
export async function compareLogs(owners: readonly LogOwner[], groupId: number): Promise<number> {
  const known = new Map<number, { readonly name: string; readonly text: string }>();
  let comparedCount = 0;
  for (const owner of owners) {
    for (const { index, text } of await entriesOf(owner, groupId)) {
      const other = known.get(index);
      if (other === undefined) {
        known.set(index, { name: owner.name, text });
        continue;
      }
      comparedCount++;
      equal(text, other.text, `Entry ${index} of ${owner.name} is not that of ${other.name}`);
    }
  }
  return comparedCount;
}

async function entriesOf(
  { image, appliedIndex }: LogOwner,
  groupId: number,
): Promise<{ index: number; text: string }[]> {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(image.fork(), { clock, latencyMs: () => 0 });
  const directory = `${dataDirectory}/log`;
  if (!disk.exists(directory)) return [];
  const log = await scheduler.until(NodeLog.open({
    disk,
    clock,
    directory,
    logger: silentLogger,
    onFatal: (error) => {
      throw error;
    },
  }));
  const entries: { index: number; text: string }[] = [];
  const { base } = log.storedLog(groupId);
  for (const { index, term, kind, payload } of log.entriesOf(groupId, base.index + 1)) {
    if (index > appliedIndex) break;
    entries.push({ index, text: `${term} ${kind} ${payload.length} ${crc32(payload)}` });
  }
  await scheduler.until(log.close());
  return entries;
}

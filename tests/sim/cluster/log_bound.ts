/**
 * Checks that write-ahead logs stay near their bound while all nodes are up and most groups are quiet.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { segmentsIn } from "../../../consensus/log/recovery.ts";
import { openSegment } from "../../../consensus/log/segment.ts";
import { logDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { FrameReader } from "../../../storage/log/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { keyPerShard } from "./lasting_faults.ts";
import type { SimMember } from "./sim_member.ts";

/** Longer than any drawn `quietAfterMs`. */
const asleepMs = 11_000;
const settledMsMax = 30_000;
/** A Raft snapshot whose release was lost pins the log for up to one and a half times `sourceKeptMs`. */
const abandonedMsMax = 90_000;
const value = { bytes: new Uint8Array(4_000), contentType: "application/octet-stream" };

/**
 * Leaves an entry in every shard, lets the groups fall asleep, and then writes twice the largest allowed size to one
 * key. @throws if a log then stays more than two segments above its bound.
 */
export async function judgeLogSizes(
  members: readonly SimMember[],
  scheduler: Scheduler,
): Promise<void> {
  const writer = members.find(({ node }) => node?.cluster.holdsData === true);
  ok(writer !== undefined, "Nobody holds data");
  const write = async (key: string, isPut: boolean) => {
    const command = isPut ? { kind: "put", key, value } as const : { kind: "delete", key } as const;
    for (;;) {
      const result = await writer.node?.database.run(command, writer.deadline(2_000))
        .catch(() => undefined);
      if (result?.outcome === "committed") return;
      await new Promise<void>((resolve) => scheduler.after(50, resolve));
    }
  };
  const keys = keyPerShard(writer, "log_bound/");
  for (const key of keys) await scheduler.until(write(key, false), settledMsMax);
  await scheduler.run(asleepMs);
  const count = 2 * Math.max(...members.map(allowedBytes)) / value.bytes.length;
  for (let done = 0; done < count; done++) {
    await scheduler.until(write(keys[0], true), settledMsMax);
  }
  await scheduler.until(write(keys[0], false), settledMsMax);
  const oversized = (): string[] => oversizedLogs(members);
  const waitWhile = async (isWaiting: () => boolean, waitMsMax: number): Promise<void> => {
    const endMs = scheduler.nowMs + waitMsMax;
    while (isWaiting() && scheduler.nowMs < endMs) await scheduler.run(200);
  };
  const abandonedCount = (): number =>
    members.reduce((sum, member) => sum + member.abandonedSnapshotCount, 0);
  const countBefore = abandonedCount();
  await waitWhile(() => oversized().length > 0, settledMsMax);
  const late = oversized();
  if (late.length === 0) return;
  // Only the expiry of an abandoned snapshot explains a longer wait.
  await waitWhile(() => abandonedCount() === countBefore, abandonedMsMax);
  ok(abandonedCount() > countBefore, `Logs exceed their bound: ${late.join(", ")}`);
  await waitWhile(() => oversized().length > 0, settledMsMax);
  deepEqual(oversized(), [], `Logs exceed their bound: ${oversized().join(", ")}`);
}

/** Describes each log that is larger than its bound allows and has a segment that it could remove. */
export function oversizedLogs(members: readonly SimMember[]): string[] {
  return members.flatMap((member) => {
    const sizeBytes = member.node?.statistics().log.sizeBytes ?? 0;
    const bytesMax = allowedBytes(member);
    if (sizeBytes <= bytesMax || hasOnlyCurrentAndSpare(member, sizeBytes)) return [];
    return [`${member.name} has ${sizeBytes} of ${bytesMax} bytes`];
  });
}

/**
 * Returns whether a log consists of the current segment and an unwritten one that was allocated in advance. Neither
 * can be removed, and both may have the size of an earlier start for as long as the member writes little.
 */
function hasOnlyCurrentAndSpare(member: SimMember, sizeBytes: number): boolean {
  if (member.disk === undefined || sizeBytes > 2 * member.segmentSizeBytesMax) return false;
  // Reading a copy leaves the member's disk and its injected faults untouched.
  const disk = new SimDisk(member.disk.image.fork());
  const directory = logDirectory(dataDirectory);
  const numbers = segmentsIn({ disk, directory });
  if (numbers.length !== 2) return false;
  const { file, number, start } = openSegment(disk, directory, Math.max(...numbers));
  try {
    return new FrameReader(file, { fileNumber: number }).frameAt(start) === undefined;
  } finally {
    file.close();
  }
}

/**
 * The bound is checked when a segment begins, and the next segment is allocated in advance. The current segment may
 * have the size of an earlier start.
 */
function allowedBytes({ options: { log }, segmentSizeBytesMax }: SimMember): number {
  ok(log?.logSizeBytesMax !== undefined && log.segmentSizeBytes !== undefined);
  return log.logSizeBytesMax + segmentSizeBytesMax + log.segmentSizeBytes;
}

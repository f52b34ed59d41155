/**
 * Three whole nodes with some keys in their tables, and a way to damage those.
 *
 * @module
 */
import { groupName } from "../../../sharding/cluster/directory/data_folder.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { openMembers, simWorld } from "../../sharding/cluster/sim_members.ts";

/** Returns the name of a key. */
export const keyOf = (at: number) => `key/${String(at).padStart(3, "0")}`;

/** Returns the largest table of a node, or of one of its groups. */
export function largestTable(
  image: DiskImage,
  groupId?: number,
): ReturnType<DiskImage["files"]>[number] {
  const folder = groupId === undefined ? "" : groupName(groupId);
  const [largest] = image.files()
    .filter(({ path }) => path.endsWith(".sst") && path.includes(folder))
    .sort((left, right) => right.file.current.view().length - left.file.current.view().length);
  return largest;
}

/** Flips one bit of the largest table, at a part of its length. */
export function rot(image: DiskImage, part: number, groupId?: number): void {
  const { file } = largestTable(image, groupId);
  const position = Math.floor(file.current.view().length * part);
  const bytes = Uint8Array.of(file.current.view()[position] ^ 1);
  image.apply({ kind: "write", file: file.number, position, bytes });
}

/** Opens three members with 200 keys in their tables. With several shards, `leader` is any of them. */
export async function openFilled(shardCount = 1) {
  const world = simWorld();
  const members = await openMembers(world, undefined, shardCount);
  const random = new SeededRandom(1);
  for (let at = 0; at < 200; at++) {
    // Incompressible, so that the tables have many blocks.
    const numbers = Array.from({ length: 100 }, () => 1_000_000_000 + random.below(1_000_000_000));
    await members[0].put(keyOf(at), numbers.join(""));
  }
  await world.scheduler.run(1_000);
  for (const { node } of members) await world.scheduler.until(node.vacuum());
  const leader = shardCount > 1
    ? members[0]
    : members.find(({ node }) => node.cluster.isDataLeader);
  const [follower, third] = members.filter((member) => member !== leader);
  if (leader === undefined) throw new Error("Nobody leads");
  return { world, scheduler: world.scheduler, members, leader, follower, third };
}

/**
 * Faults of a simulated cluster: tables that rot, and blocks that cannot be read, on members that run.
 *
 * What members have lost, others have. Either one has rotten tables, again and again, while other faults
 * strike; or all but one have, and nothing else keeps that one away until they are whole.
 *
 * @module
 */
import type { DiskImage } from "../../disk/disk_image.ts";
import type { SimDisk } from "../../disk/sim_disk.ts";
import type { Random } from "../../../../storage/env/mod.ts";
import { quiet } from "../../crashes/script.ts";
import type { SimMember } from "../sim_member.ts";
import {
  anyOf,
  type ClusterNemesis,
  type Faults,
  isIntact,
  isWhole,
  leaderOf,
  sleep,
  sleepExactly,
} from "./fault.ts";
import { compareWithMembers, shardProgress } from "../../../support/server/node_inspection.ts";

/** Flipped bits of a table. */
interface Rot {
  readonly path: string;
  readonly flips: readonly { readonly position: number; readonly bit: number }[];
}

const flipCount = 8;
const tableCountMax = 3;

/** Within which time members repair each other if nothing else is broken. */
const repairedMsMax = 20_000;

export const rotFaults: Faults = {
  "rotten table": async (nemesis) => {
    const { rotten, random } = nemesis;
    if (await isIntact(nemesis) && !await isWhole(nemesis)) return;
    const [member = anyOf(nemesis)] = rotten;
    const rot = member.disk && rotTable(member.disk.image, random);
    if (rot === undefined) return;
    rotten.add(member);
    nemesis.note(member.name, `rotten: ${rot.path}`);
    await sleep(nemesis, 4_000);
  },
  "rotten tables on all but one": async (nemesis) => {
    if (!await isWhole(nemesis)) return;
    const { members, random } = nemesis;
    const applied = members.map(({ node }) =>
      node?.cluster.holdsData === true ? shardProgress(node) : []
    );
    // It has all that the others have.
    const sound = members.find((_, place) =>
      applied[place].length > 0 &&
      applied.every((others) =>
        others.every(({ groupId, appliedIndex }) =>
          applied[place].some((own) => own.groupId === groupId && own.appliedIndex >= appliedIndex)
        )
      )
    );
    if (sound === undefined) return;
    const rots: { readonly member: SimMember; readonly rot: Rot }[] = [];
    for (const member of members) {
      for (let count = random.below(tableCountMax); count >= 0 && member !== sound; count--) {
        const rot = member.disk && rotTable(member.disk.image, random);
        if (rot === undefined) continue;
        nemesis.note(member.name, `rotten: ${rot.path}`);
        rots.push({ member, rot });
      }
    }
    await repaired(nemesis);
    // What nobody reads is not repaired. If the sound member fell behind now, nobody would have it.
    for (const { member, rot } of rots) if (member.disk !== undefined) flip(member.disk.image, rot);
  },
  "unreadable table": async (nemesis) => {
    const { disk, name } = nemesis.random.below(2) === 0 ? leaderOf(nemesis) : anyOf(nemesis);
    const path = disk && hideTable(disk, nemesis.random);
    if (path === undefined) return;
    nemesis.note(name, `unreadable: ${path}`);
    await sleep(nemesis, 4_000);
    disk?.faults.clear();
  },
};

/**
 * Damages a table of one member, if all others are whole, while no client reads: what only a comparison meets has
 * to be mended too.
 *
 * @returns The member, if it was damaged.
 */
export async function rotUnread(nemesis: ClusterNemesis): Promise<SimMember | undefined> {
  const { members, random } = nemesis;
  const holders = members.filter(({ node }) => node?.cluster.holdsData === true);
  if (holders.length === 1 || nemesis.kind.replicaCount === 1 || !await isIntact(nemesis)) return;
  const member = holders[random.below(holders.length)];
  const { disk, name } = member;
  if (disk === undefined) return;
  const isReadable = random.below(2) === 0;
  const path = isReadable ? rotTable(disk.image, random)?.path : hideTable(disk, random);
  nemesis.note(name, `${isReadable ? "rotten" : "unreadable"}: ${path}, and nobody reads it`);
  return member;
}

/**
 * Has a member read all tables of the shards whose only data voter it is, and waits until it has repaired them.
 *
 * A comparison does not read every block from the disk, so it can miss damage. A sole voter commits without its
 * learners, and may truncate entries that they lack. They then need its snapshot, while it needs their content,
 * and the damage is permanent (`docs/reference/guarantees.md#corruption`). So this must precede further writes.
 */
export async function repairSoleVoter(nemesis: ClusterNemesis, member: SimMember): Promise<void> {
  const endMs = nemesis.scheduler.nowMs + repairedMsMax;
  for (const { group, repair } of member.node?.parts.shards ?? []) {
    const { voters, witnesses } = group.membership;
    if (!group.isLeader || voters.filter((id) => !witnesses.includes(id)).length > 1) continue;
    while (!repair.isScrubbed("unread damage", { mayBegin: true })) {
      if (nemesis.scheduler.nowMs > endMs) {
        throw new Error(`${member.name} is not repaired from its learners: ${repair.damage}`);
      }
      await sleepExactly(nemesis, 200);
    }
  }
}

/** Has no read of a table succeed. @returns Its path. */
function hideTable(disk: SimDisk, random: Random): string | undefined {
  const path = tableOf(disk.image, random)?.path;
  if (path === undefined) return undefined;
  disk.faults.add({ kinds: ["read"], path: new RegExp(`${path}$`), times: Infinity });
  return path;
}

/** Has the leader compare all members, so that they meet the damage, and waits until they have repaired it. */
async function repaired(nemesis: ClusterNemesis): Promise<void> {
  const { scheduler, members } = nemesis;
  const endMs = scheduler.nowMs + repairedMsMax;
  for (;;) {
    const leader = leaderOf(nemesis);
    const compared = leader.node && compareWithMembers(leader.node, leader.deadline(2_000));
    await Promise.race([compared && quiet(compared), sleepExactly(nemesis, 2_000)]);
    await sleepExactly(nemesis, 500);
    const damaged = members.filter(({ node }) => node?.statistics().damage.isDamaged !== false);
    if (damaged.length === 0) return;
    if (scheduler.nowMs < endMs) continue;
    throw new Error(
      `Rotten tables stay as they are: ${damaged.map(({ name }) => name).join(", ")}`,
    );
  }
}

function tableOf(image: DiskImage, random: Random) {
  const tables = image.files().filter(({ path, file }) =>
    path.endsWith(".sst") && file.current.sizeBytes > 0
  );
  return tables.length === 0 ? undefined : tables[random.below(tables.length)];
}

/** Flips some bits of a table. */
function rotTable(image: DiskImage, random: Random): Rot | undefined {
  const table = tableOf(image, random);
  if (table === undefined) return undefined;
  const { path, file: { current: { sizeBytes } } } = table;
  const flips = Array.from({ length: flipCount }, () => ({
    position: random.below(sizeBytes),
    bit: random.below(8),
  }));
  flip(image, { path, flips });
  return { path, flips };
}

/** Flips bits. A second time puts them back, if the file is still there. */
function flip(image: DiskImage, { path, flips }: Rot): void {
  const file = image.find(path);
  if (file?.kind !== "file") return;
  for (const { position, bit } of flips) {
    const bytes = Uint8Array.of(file.current.view()[position] ^ (1 << bit));
    image.apply({ kind: "write", file: file.number, position, bytes });
  }
  // It is the medium that rots: no loss of power takes that back.
  image.apply({ kind: "sync", file: file.number, upTo: image.changeCount, isFailed: false });
}

/**
 * Faults of a simulated cluster: what members had on their disks is lost, as a whole or in part, or comes
 * back as it was some time ago.
 *
 * Each needs a cluster that is whole: what two of three have is safe from the loss of one disk, and of no
 * more.
 *
 * @module
 */
import {
  dataGroupId,
  groupDirectory,
  logDirectory,
  metaGroupId,
} from "../../../../sharding/cluster/directory/data_folder.ts";
import { rotLog } from "../../crashes/rot.ts";
import { dataDirectory } from "../../node/single_node.ts";
import type { SimMember } from "../sim_member.ts";
import {
  anyOf,
  type ClusterNemesis,
  cut,
  type Faults,
  isWhole,
  leaderOf,
  sleep,
  sleepExactly,
} from "./fault.ts";

/** Time for a member that has lost its data to get it from the others. */
const returnMs = 6_000;

/** Longer than a member that starts waits for anybody to tell it what it was. */
const aloneMs = 2_000;

export const lossFaults: Faults = {
  "wiped disk": async (nemesis) => {
    if (!await isWhole(nemesis)) return;
    const wiped = anyOf(nemesis);
    wiped.replaceDisk();
    await sleep(nemesis, 3_000);
    await comeBack(nemesis, wiped);
  },
  "rotten log": async (nemesis) => {
    if (!await isWhole(nemesis)) return;
    const rotten = anyOf(nemesis);
    let isClosed = false;
    const closing = rotten.stop().then(() => isClosed = true);
    await Promise.race([closing, sleepExactly(nemesis, 5_000)]);
    rotten.kill();
    // Of one that was killed the last frame could not be told from a torn one.
    if (isClosed) {
      const rot = rotLog(rotten.image, nemesis.random);
      nemesis.note(rotten.name, `rotten: ${JSON.stringify(rot)}`);
    }
    await comeBack(nemesis, rotten, { isTold: true });
  },
  "lost part of a folder": async (nemesis) => {
    if (!await isWhole(nemesis)) return;
    const robbed = anyOf(nemesis);
    robbed.kill();
    const files = robbed.image.files().map(({ path }) => path).sort();
    const folders = [
      logDirectory(dataDirectory),
      `${dataDirectory}/groups`,
      groupDirectory(dataDirectory, metaGroupId),
      groupDirectory(dataDirectory, dataGroupId),
      `${dataDirectory}/NODE`,
    ];
    // The newest segment of the log leaves no gap.
    const newest = files.filter((path) => path.endsWith(".log")).slice(-1);
    const parts = [folders, files, newest][nemesis.random.below(3)];
    const lost = parts[nemesis.random.below(parts.length)];
    nemesis.note(robbed.name, `has lost ${lost}`);
    robbed.lose(lost);
    await comeBack(nemesis, robbed);
  },
  "folder without its folders": async (nemesis) => {
    if (!await isWhole(nemesis)) return;
    const robbed = anyOf(nemesis);
    robbed.kill();
    for (const name of ["log", "groups"]) robbed.lose(`${dataDirectory}/${name}`);
    await comeBack(nemesis, robbed);
  },
  "older image of a disk": async (nemesis) => {
    const member = nemesis.random.below(2) === 0 ? leaderOf(nemesis) : anyOf(nemesis);
    const image = member.disk?.image.fork();
    const lastIndex = member.node?.statistics().group.lastIndex;
    if (image === undefined || lastIndex === undefined) return;
    await sleep(nemesis, 4_000);
    // The others must have heard of all that it has done since.
    if (!nemesis.members.includes(member) || !await isWhole(nemesis)) return;
    const { identity: { nodeId }, node } = member;
    const isOlder = node !== undefined && node.statistics().group.lastIndex > lastIndex;
    await sleepExactly(nemesis, 1_500);
    if (!await isWhole(nemesis)) return;
    member.replaceDisk(image);
    await comeBack(nemesis, member, { isTold: true });
    if (isOlder && member.node !== undefined && member.identity.nodeId === nodeId) {
      nemesis.wrong(`${member.name} goes on as node ${nodeId} with an older folder`);
    }
  },
};

/** @param options.isTold Set if the member cannot know by itself that it lacks something. */
async function comeBack(
  nemesis: ClusterNemesis,
  member: SimMember,
  { isTold = false } = {},
): Promise<void> {
  member.isRobbed = isTold;
  // It may start before its network does.
  const isAlone = nemesis.random.below(2) === 0;
  if (isAlone) cut(nemesis, [member]);
  member.start();
  if (isAlone) await sleepExactly(nemesis, aloneMs);
  nemesis.network.cuts.clear();
  await sleepExactly(nemesis, returnMs);
  member.isRobbed = false;
}

/**
 * Puts damaged data aside, so that the node can come back to its cluster as a new member.
 *
 * The rest of a damaged log must not vote: an entry that this member has acknowledged could be missing.
 * So the node uses nothing of the old data, and keeps all of it under other names:
 *
 * ```
 * NODE    → NODE.damaged-1      the old identity; if it is lost, as the other members know it
 * log     → log.damaged-1
 * groups  → groups.damaged-1
 * ```
 *
 * Damage to the last frames of a log looks like a torn write, and a start finds nothing wrong. But the
 * leader knows that the member had more. Then the member ends its process and leaves the note `DAMAGED`
 * (`<cluster id> <reason>`) for its next start. A lost or unreadable note is written again.
 *
 * | crash                         | what it leaves                                                    |
 * | ----------------------------- | ----------------------------------------------------------------- |
 * | before `NODE` is removed      | the damaged folder, and perhaps a copy of its identity            |
 * | after that                    | a half-moved folder: `finishSettingAside` moves the rest          |
 * | before the node has joined    | a folder without `NODE` that still knows its cluster's members    |
 *
 * Invariants:
 *
 *  1. The old nonce is never used again: `CLAIM` is removed first.
 *  2. Only the last damaged set is kept. Removing an older one is logged.
 *
 * @module
 */
import { ConsensusError, type PeerChannel } from "../../consensus/mod.ts";
import { type Clock, type Disk, ignoring, type Logger, readFile } from "../../storage/env/mod.ts";
import {
  folderLayouts,
  ownEntries,
  removeFolderSync,
  StorageError,
  type Trash,
} from "../../storage/mod.ts";
import { readMetaFile } from "../../sharding/cluster/directory/meta_machine.ts";
import { checkReturn } from "../../sharding/cluster/bootstrap/returning_node.ts";
import { askToBeSpared } from "../../sharding/placement/sparing.ts";
import { groupName, metaGroupId } from "../../sharding/cluster/directory/data_folder.ts";
import { withCallers } from "../../sharding/cluster/bootstrap/earlier_cluster.ts";
import { identityOf } from "../../sharding/cluster/bootstrap/introduction.ts";
import { askMembers } from "../../sharding/cluster/bootstrap/members_question.ts";
import {
  dropClaim,
  identityName,
  type NodeIdentity,
  readIdentity,
  readIdentityFile,
  writeIdentity,
} from "../../sharding/cluster/directory/identity.ts";
import { type ElectionSetting, electionWaitMs } from "../../consensus/definitions.ts";

/** A data folder that may hold damaged data. */
export interface DamagedFolder {
  readonly disk: Disk;
  readonly logger: Logger;
  readonly dataDirectory: string;
  /** Takes the large files of an older damaged set, while the node opens. */
  readonly trash?: Trash;
}

/** A node with damaged data, and its way to the other members. */
export interface DamagedNode extends DamagedFolder, ElectionSetting {
  readonly nodeName: string;
  readonly clock: Clock;
  readonly channel: PeerChannel;
  /** The node's own peer address. */
  readonly peerAddress: string;
  /** Set for a further thread. */
  readonly machine?: string;
  /** Peer addresses from the configuration. */
  readonly addresses: readonly string[];
  /** Aborted when the node stops. */
  readonly closing?: AbortSignal;
}

/** Time for the other members to elect a leader after all of them were started. */
const spareMsMin = 30_000;
const askMsMax = 1_000;
const pauseMs = 150;
const noteName = "DAMAGED";
const noteSizeBytesMax = 4_096;
const dataNames = ["log", "groups"] as const;
const suffix = ".damaged-";

/** Returns true for errors about damaged bytes. */
export function isDamage(error: unknown): error is ConsensusError | StorageError {
  return (error instanceof ConsensusError || error instanceof StorageError) &&
    error.code === "corruption";
}

/** Writes the note if the error says that the log lacks acknowledged entries. Never throws. */
export function noteLostEntries(
  { disk, logger, dataDirectory }: DamagedFolder,
  error: unknown,
): void {
  if (!(error instanceof ConsensusError) || error.code !== "lost_entries") return;
  try {
    const identity = readIdentity(disk, dataDirectory);
    const file = disk.open(`${dataDirectory}/${noteName}`, "create");
    const text = `${identity?.clusterId} ${error.message}`;
    file.writeSync(new TextEncoder().encode(text).subarray(0, noteSizeBytesMax), 0);
    file.close();
  } catch (failure) {
    logger.log("warn", "damage_not_noted", { reason: String(failure) });
  }
}

/** Throws if the folder has a note. @throws {ConsensusError} `corruption` */
export function checkNote({ disk, dataDirectory }: DamagedFolder, clusterId: string): void {
  const path = `${dataDirectory}/${noteName}`;
  if (!disk.exists(path)) return;
  const bytes = readFile(disk, path, noteSizeBytesMax);
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  // `recover-quorum` may have made the folder a new cluster since.
  if (!text.startsWith(`${clusterId} `)) return;
  throw new ConsensusError("corruption", text.slice(clusterId.length + 1));
}

/**
 * Puts the data of a node aside, after the other members have agreed that they do not need it.
 *
 * @returns The text for the event.
 * @throws {ConsensusError} `corruption` if they need it, or if there are no other members: nothing was changed.
 * `refused` as `checkReturn` does.
 */
export async function giveDataUp(
  node: DamagedNode,
  damage: ConsensusError | StorageError,
): Promise<string> {
  const { disk, dataDirectory, clock, logger, nodeName } = node;
  const own = readableIdentity(disk, dataDirectory);
  const others = addressesOfOthers(node, own ?? { nodeName, founders: [] });
  // All members that the folder still knows may have been replaced.
  const known = [...others, ...node.addresses];
  const addresses = withCallers(node.channel, { known, clusterId: own?.clusterId });
  if (addresses.length === 0) throw withAdvice(damage);
  logger.log("error", "data_damaged", { dataDirectory, reason: damage.message });
  const options = { addresses, deadlineMs: clock.monotonicMs() + electionWaitMs(node, spareMsMin) };
  const identity = own ?? await askWhoThisIs(node, options);
  // A copy of the folder of a running member is no reason to replace that member.
  if (identity !== undefined) await checkReturn(node, identity);
  const why = identity === undefined
    ? `no reachable member knows ${nodeName}`
    : await askToBeSpared(node, identity, options);
  if (identity === undefined || why !== undefined) {
    // A thread has to ask even on a lone machine: it may hold no shard.
    const advice = node.machine === undefined
      ? "Start a majority of the other members first; if they are permanently lost, this may be the last copy"
      : "If other machines have this thread's shards, start them first. If not, put back " +
        "what is missing or corrupt, or restore a backup";
    throw new ConsensusError(
      "corruption",
      `Cannot replace the corrupt data of ${dataDirectory}: ${why}. ${advice}. ${damage.message}`,
      { cause: damage },
    );
  }
  // The members that have made contact meanwhile may know of such a running member too.
  await checkReturn({ ...node, addresses }, identity);
  const keptAs = await setDataAside(node, identity);
  logger.log("warn", "damaged_data_put_aside", { dataDirectory, keptAs });
  return `${damage.message}; kept as ${keptAs}, and resynchronized from other members`;
}

/** Returns the error of a damaged folder that no other member can replace, with the ways out. */
export function withAdvice(damage: ConsensusError | StorageError): Error {
  const message = `${damage.message}. No other member is known to have this data, so keep ` +
    "this directory. Put back the missing or corrupt files, or restore a backup into another " +
    "directory with `ankylo restore --data-dir`";
  return new ConsensusError("corruption", message, { cause: damage });
}

/** Returns the identity of a folder, or `undefined` if that is what was lost. */
function readableIdentity(disk: Disk, dataDirectory: string): NodeIdentity | undefined {
  try {
    return readIdentity(disk, dataDirectory);
  } catch (error) {
    if (!isDamage(error)) throw error;
    return undefined;
  }
}

/**
 * Asks the cluster for the member with this node's name.
 *
 * @returns `undefined` if none answers that knows it. @throws {ConsensusError} `stopped`.
 */
async function askWhoThisIs(
  { channel, clock, closing, nodeName }: DamagedNode,
  { addresses, deadlineMs }: { readonly addresses: readonly string[]; readonly deadlineMs: number },
): Promise<NodeIdentity | undefined> {
  while (clock.monotonicMs() < deadlineMs) {
    for (const address of addresses) {
      const question = { question: {}, deadlineMs: clock.monotonicMs() + askMsMax };
      const answer = await askMembers(channel, address, question);
      if (answer === undefined || typeof answer === "string") continue;
      const { clusterId, members: founders, shardCount, partition } = answer;
      const member = founders.find(({ name }) => name === nodeName);
      if (member === undefined) continue;
      const layout = { shardCount, partition };
      return identityOf({ ...member, ...layout, clusterId, founders, isFounder: false }, member);
    }
    if (closing?.aborted === true) {
      throw new ConsensusError("stopped", "Cannot continue: the node is stopping");
    }
    await clock.sleep(pauseMs);
  }
  return undefined;
}

/** Puts the contents of a closed folder aside. @returns The new name of `NODE`. */
async function setDataAside(folder: DamagedFolder, identity: NodeIdentity): Promise<string> {
  const { disk, dataDirectory } = folder;
  let number = 1 + Math.max(0, ...numbersOf(folder));
  // Foreign files may have kept a folder of an earlier set.
  const isTaken = (name: string) => disk.exists(`${dataDirectory}/${name}${suffix}${number}`);
  while ([identityName, ...dataNames].some(isTaken)) number++;
  await dropClaim(disk, dataDirectory);
  const name = `${identityName}${suffix}${number}`;
  await writeIdentity(disk, dataDirectory, identity, name);
  const path = `${dataDirectory}/${identityName}`;
  if (disk.exists(path)) disk.remove(path);
  await finishSettingAside(folder);
  return name;
}

/** Finishes a `setDataAside` that a crash has interrupted. Does nothing on any other folder. */
export async function finishSettingAside(
  folder: DamagedFolder,
): Promise<void> {
  const { disk, logger, dataDirectory } = folder;
  if (disk.exists(`${dataDirectory}/${identityName}`)) return;
  const numbers = numbersOf(folder);
  const last = numbers.pop();
  if (last === undefined) return;
  // First `NODE` must be gone for good. A folder with half of its data would be damaged as well.
  await disk.syncDirectory(dataDirectory);
  for (const name of dataNames) {
    const source = `${dataDirectory}/${name}`;
    const target = `${source}${suffix}${last}`;
    if (disk.exists(source) && !disk.exists(target)) disk.rename(source, target);
  }
  if (disk.exists(`${dataDirectory}/${noteName}`)) disk.remove(`${dataDirectory}/${noteName}`);
  await disk.syncDirectory(dataDirectory);
  for (const number of numbers) {
    logger.log("warn", "damaged_data_removed", { dataDirectory, number, kept: last });
    for (const name of dataNames) {
      const directory = `${dataDirectory}/${name}${suffix}${number}`;
      const older = { disk, directory, layout: folderLayouts[name] };
      folder.trash?.takeFrom(older);
      removeFolderSync(older);
    }
    // Removed last, because the rest is found by it.
    disk.remove(`${dataDirectory}/${identityName}${suffix}${number}`);
  }
}

/** Returns the number of damaged sets in a folder. */
export function damagedSetCount(folder: Pick<DamagedFolder, "disk" | "dataDirectory">): number {
  return numbersOf(folder).length;
}

/**
 * Returns the peer addresses of the cluster that the node must come back to. Returns `undefined` if the
 * folder has an identity, or never had one.
 */
export function addressesToReturnTo(
  folder: DamagedFolder & Pick<DamagedNode, "channel" | "addresses">,
): { readonly clusterId: string; readonly addresses: readonly string[] } | undefined {
  const { disk, dataDirectory } = folder;
  const last = numbersOf(folder).at(-1);
  if (last === undefined || disk.exists(`${dataDirectory}/${identityName}`)) return undefined;
  const ending = `${suffix}${last}`;
  const identity = readIdentityFile(disk, `${dataDirectory}/${identityName}${ending}`);
  const known = [...addressesOfOthers(folder, identity, ending), ...folder.addresses];
  const { clusterId } = identity;
  return { clusterId, addresses: withCallers(folder.channel, { known, clusterId }) };
}

/** Returns the peer addresses of the other members, as far as the folder knows them. */
function addressesOfOthers(
  { disk, dataDirectory }: DamagedFolder,
  identity: Pick<NodeIdentity, "nodeName" | "founders">,
  ending = "",
): readonly string[] {
  const directory = `${dataDirectory}/groups${ending}/${groupName(metaGroupId)}`;
  // This file may be the damaged one.
  const stored = ignoring(StorageError, () => readMetaFile(disk, directory));
  const members = [...stored?.state.members ?? [], ...identity.founders];
  // Its own further threads start only after it.
  const others = members.filter(({ name, machine, peerAddress }) =>
    name !== identity.nodeName && machine !== identity.nodeName && peerAddress !== ""
  );
  return [...new Set(others.map(({ peerAddress }) => peerAddress))];
}

/** Returns the numbers of the damaged sets, rising. */
function numbersOf({ disk, dataDirectory }: Pick<DamagedFolder, "disk" | "dataDirectory">) {
  const start = `${identityName}${suffix}`;
  return ownEntries({ disk, directory: dataDirectory, layout: folderLayouts.thread })
    .filter(({ name }) => name.startsWith(start) && /^\d+$/.test(name.slice(start.length)))
    .map(({ name }) => Number(name.slice(start.length)))
    .sort((left, right) => left - right);
}

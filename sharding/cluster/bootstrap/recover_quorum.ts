/**
 * Turns one surviving data folder into a new cluster, after the majority was lost.
 *
 * Runs while the node is stopped. The new cluster has everything in this node's log, also entries that were
 * never acknowledged. Writes that only the lost members had are gone. So choose the survivor with the
 * highest last term, and among those the highest last index: the report shows both.
 *
 * | step                                                     | what a crash after it leaves                       |
 * | -------------------------------------------------------- | -------------------------------------------------- |
 * | 1. write `NODE` with a new cluster id                    | a node that finds no other: run the tool again     |
 * | 2. append to all groups at once: a new term, and an      | the same, or a node that leads only some groups:   |
 * |    entry that makes this node the only voter             | run the tool again                                 |
 * | 3. the first start rewrites the members table            | the next start does it                             |
 *
 * The new cluster id keeps the old members out: the handshake refuses them. A folder whose log lacks
 * committed entries is refused, before anything is changed. So is one that has new shards which did not serve yet,
 * unless that is forced: clients may have written to them through other nodes, and the folder may go on without them.
 * A folder that holds only some of the shards is always refused.
 *
 * The shards of further threads count. Within step 1 they are gathered in the folder of the first one, and after step
 * 2 the folder `threads` is put aside. No node opens the folder meanwhile: one that is a majority by itself would
 * go on without the shards that are not there yet.
 *
 * @module
 */
import {
  encodeMembership,
  type EntryId,
  type LogRecord,
  matchLog,
  type Membership,
  type NodeId,
  NodeLog,
  protocolVersionMax,
} from "../../../consensus/mod.ts";
import { ByteReader, type Disk, type Random } from "../../../storage/env/mod.ts";
import {
  type AppliedState,
  folderLayouts,
  readAppliedState,
  removeFolderSync,
  StorageError,
} from "../../../storage/mod.ts";
import { decodeCommand } from "../../shard/commands/command.ts";
import { entryHeaderSizeBytes } from "../../shard/commands/entry_header.ts";
import { decodeMachineState } from "../../shard/replica/machine_state.ts";
import {
  dataGroupIds,
  groupDirectory,
  type HostedFolder,
  lockDataFolder,
  logDirectory,
  makeFolders,
  metaGroupId,
  threadsDirectory,
} from "../directory/data_folder.ts";
import { checkFolderKeys, openFolderKeys } from "../directory/folder_keys.ts";
import {
  type HeldShards,
  heldShards,
  IdentityFile,
  machineIn,
  type NodeIdentity,
  readIdentity,
  writeText,
} from "../directory/identity.ts";
import type { ArchiveState } from "../state/archive_state.ts";
import { roleOf } from "../state/cluster_role.ts";
import type { MemberRole } from "../state/member.ts";
import { readMetaFile } from "../directory/meta_machine.ts";
import { emptyMetaState, memberOfId } from "../state/meta_state.ts";
import { firstShards, idsOf, shardIdOf, unplaced } from "../state/shards_state.ts";
import { gatheringName, threadDirectory, threadsIn } from "./thread_folders.ts";

/** Dependencies of `recoverQuorum`. */
export interface RecoverRequest extends HostedFolder {
  readonly random: Random;
  /** False makes only the report. The disk may then refuse or discard all changes. */
  readonly isConfirmed: boolean;
  /** Set to go on though the folder may lose its `newGroupIds`. */
  readonly isForced?: boolean;
  /** Set to refuse a recovery that leaves `unfencedMembers`. */
  readonly mustFence?: boolean;
  /** Called before anything is changed, with the archives and the IDs of the cluster. It may refuse by throwing. */
  beforeChange?(
    known: { archives: readonly ArchiveState[]; ownIds: readonly string[] },
  ): Promise<void>;
}

/** The position of a group's log. */
export interface GroupStand {
  readonly groupId: number;
  readonly term: number;
  /** The last entry, and its term. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Entries up to it are committed. Those after it may never have been acknowledged. */
  readonly committedIndex: number;
}

/** The contents of the folder, and the new cluster. */
export interface RecoverReport {
  readonly nodeName: string;
  readonly nodeId: NodeId;
  readonly clusterId: string;
  /** Undefined if nothing was changed. */
  readonly newClusterId: string | undefined;
  /** The names of the other members, which are given up. */
  readonly lostMembers: readonly string[];
  /** The archives through which the recovered node fences them when it starts. Empty if none is known. */
  readonly fencingArchives: readonly string[];
  /** The lost members that may accept writes again, because no archive can fence them. */
  readonly unfencedMembers: readonly string[];
  readonly groups: readonly GroupStand[];
  /** Groups of new shards that are whole here, and did not serve here yet. */
  readonly newGroupIds: readonly number[];
  /** Groups of placed shards that are not here, or not whole. Such a folder cannot be recovered. */
  readonly lackingGroupIds: readonly number[];
}

const clusterIdSizeBytes = 16;
/** Entries that are on their way from one log to another. */
const gatheredCountMax = 256;

/**
 * Reports the contents of a folder and, if confirmed, turns it into a cluster of one node.
 *
 * @throws {StorageError} `io` if the folder is open, or holds no data; `corruption`.
 * @throws {ConsensusError} `corruption`. @throws {DiskError}
 */
export async function recoverQuorum(request: RecoverRequest): Promise<RecoverReport> {
  const { disk, dataDirectory, random, isConfirmed } = request;
  const identity = readIdentity(disk, dataDirectory);
  if (identity === undefined || identity.role === "witness" || identity.role === "router") {
    const found = identity === undefined
      ? "it is not a node's data directory"
      : `it belongs to a ${identity.role}`;
    throw new StorageError("io", `Cannot recover ${dataDirectory}: ${found}, so it holds no data`);
  }
  if (machineIn(identity) !== undefined) {
    const found = "it belongs to an additional data thread; specify the data directory of its node";
    throw new StorageError("io", `Cannot recover ${dataDirectory}: ${found}`);
  }
  const { nodeName, nodeId, clusterId, founders } = identity;
  await using opened = new AsyncDisposableStack();
  const own = await openFolder(request, { identity, opened });
  const { file, log, held } = own;
  const directory = groupDirectory(dataDirectory, metaGroupId);
  // Opening the machine could rewrite its file, even in a preview.
  const { state = emptyMetaState, index = 0, term = 0 } = readMetaFile(disk, directory) ?? {};
  const { members } = state;
  const folders = [own];
  const threads = threadsDirectory(dataDirectory);
  for (const number of threadsIn(request)) {
    const place = { ...request, dataDirectory: threadDirectory(dataDirectory, number) };
    const thread = readIdentity(disk, place.dataDirectory);
    if (thread === undefined || !members.some(({ nonce }) => nonce === thread.nonce)) continue;
    folders.push(await openFolder(place, { identity: thread, opened }));
  }
  const { role } = memberOfId(state, nodeId) ?? identity;
  const sources = new Map((held.placed ?? []).map(({ groupId }) => [
    groupId,
    bestOf(folders.filter((folder) => hasCopy(folder, { groupId, role })), groupId),
  ]));
  const coming = held.coming.map(unplaced);
  const newGroupIds: number[] = [];
  for (const folder of folders) {
    for (const record of folder.held.coming) {
      const { groupId } = record;
      if (!isWhole(folder.log, groupId, folder.appliedOf(groupId))) continue;
      newGroupIds.push(groupId);
      if (!held.placed || sources.get(groupId) || idsOf(coming).includes(groupId)) continue;
      // The job may have ended: each thread's `NODE` records that later than the meta log does.
      if (!sources.has(groupId)) coming.push(unplaced(record));
      sources.set(groupId, folder);
    }
  }
  const lackingGroupIds = [...sources.keys()].filter((id) => sources.get(id) === undefined);
  const gathered = [...sources].flatMap(([groupId, source = own]) =>
    source === own ? [] : [{ groupId, source }]
  );
  const groups = [
    standOf(log, metaGroupId, { index, term }),
    ...[...new Set([...dataGroupIds(identity), ...idsOf(gathered)])]
      .map((groupId) => standIn(sources.get(groupId) ?? own, groupId)),
  ];
  const known = members.length === 0 ? founders : members;
  const lostMembers = known.filter((member) =>
    member.nodeId !== nodeId && member.machine !== nodeName
  )
    .map(({ name }) => name);
  const fencingArchives = state.archives.map(({ target }) => target).sort();
  const isHarmless = fencingArchives.length > 0 || roleOf(state).replays;
  const unfencedMembers = isHarmless ? [] : lostMembers;
  const report = {
    ...{ nodeName, nodeId, clusterId, lostMembers, fencingArchives, unfencedMembers },
    ...{ groups, newGroupIds, lackingGroupIds },
  };
  if (lackingGroupIds.length === 0) {
    const ownIds = [clusterId, state.clusterId, ...state.formerClusterIds ?? []];
    await request.beforeChange?.({ archives: state.archives, ownIds });
  }
  if (!isConfirmed) return { ...report, newClusterId: undefined };
  if (lackingGroupIds.length > 0) {
    throw new StorageError(
      "io",
      `Cannot recover ${dataDirectory}: it lacks the shards ` +
        `${lackingGroupIds.map(shardIdOf).join(", ")}; use a survivor that has all shards, ` +
        "such as a learner, or restore from an archive",
    );
  }
  if (newGroupIds.length > 0 && request.isForced !== true) {
    throw new StorageError(
      "io",
      `Cannot recover ${dataDirectory}: it was still receiving the new shards ` +
        `${newGroupIds.map(shardIdOf).join(", ")}, and may lose writes to them; use ` +
        "another survivor, restore from an archive, or force the recovery",
    );
  }
  if (unfencedMembers.length > 0 && request.mustFence === true) {
    throw new StorageError(
      "io",
      `Cannot recover ${dataDirectory}: it knows of no archive through which to fence ` +
        `${unfencedMembers.join(", ")}, so two clusters could accept writes; make sure that ` +
        "they stay switched off, and use --force",
    );
  }
  const newClusterId = random.bytes(clusterIdSizeBytes).toHex();
  if (gathered.length > 0) {
    await writeText(disk, { directory: dataDirectory, name: gatheringName, text: "" });
    const serving = held.serving.filter(({ groupId }) => !idsOf(gathered).includes(groupId));
    await file.change({ clusterId: newClusterId, shards: { ...held, serving } });
    for (const one of gathered) await gather(disk, { ...one, target: own });
  }
  await file.change({
    clusterId: newClusterId,
    // The survivor may have missed the raising of the version, and yet hold entries that need it.
    protocol: protocolVersionMax,
    // The new cluster grants no place to a founder of the old one.
    founders: founders.filter((founder) => founder.nodeId === nodeId),
    ...held.placed && {
      shards: { epoch: held.epoch, serving: held.placed.map(unplaced), coming },
    },
  });
  // Rejects if the sync fails. Then the result is unknown.
  await log.append(groups.flatMap((group) => recordsFor(group, nodeId)));
  if (threadsIn({ disk, dataDirectory }).length > 0) {
    // The threads join the new cluster with empty folders.
    disk.rename(threads, `${threads}.before-${newClusterId}`);
    await disk.syncDirectory(dataDirectory);
  }
  if (disk.exists(`${dataDirectory}/${gatheringName}`)) {
    disk.remove(`${dataDirectory}/${gatheringName}`);
    await disk.syncDirectory(dataDirectory);
  }
  return { ...report, newClusterId };
}

/** The open folder of a thread. */
interface Folder {
  readonly directory: string;
  readonly nodeId: NodeId;
  readonly held: HeldShards;
  readonly firstTargetId: number;
  readonly file: IdentityFile;
  readonly log: NodeLog;
  appliedOf(groupId: number): AppliedState;
}

async function openFolder(
  { disk, clock, logger, isConfirmed, dataDirectory: directory }: RecoverRequest,
  { identity, opened }: { readonly identity: NodeIdentity; readonly opened: AsyncDisposableStack },
): Promise<Folder> {
  const lock = await lockDataFolder({ disk, logger, dataDirectory: directory });
  opened.defer(() => lock.release());
  await (isConfirmed ? openFolderKeys : checkFolderKeys)({ disk, dataDirectory: directory });
  const file = new IdentityFile(disk, directory, identity);
  const log = await NodeLog.open({
    disk,
    clock,
    logger,
    directory: logDirectory(directory),
    // The append rejects with the same error.
    onFatal: () => {},
    newest: { ...file.newestSegment, ...!isConfirmed && { keep: () => Promise.resolve() } },
  });
  opened.defer(() => log.close());
  return {
    ...{ directory, file, log, nodeId: identity.nodeId, held: heldShards(identity) },
    firstTargetId: firstShards(identity).nextGroupId,
    appliedOf: (groupId) =>
      readAppliedState({ disk, directory: groupDirectory(directory, groupId) }),
  };
}

/** Tells whether a folder has a whole copy of a placed shard. */
function hasCopy(
  folder: Folder,
  { groupId, role }: { readonly groupId: number; readonly role: MemberRole },
): boolean {
  const { held, nodeId, log, appliedOf, firstTargetId } = folder;
  const { placement } = held.placed?.find((record) => record.groupId === groupId) ?? {};
  const isHolder = (placement?.before ?? placement?.nodes)?.includes(nodeId) === true;
  if (!idsOf(held.serving).includes(groupId)) return false;
  if (!isHolder && (role !== "learner" || placement?.holders.includes(nodeId))) return false;
  if (standIn(folder, groupId).lastIndex < (placement?.floor?.index ?? 0)) return false;
  return groupId < firstTargetId || isWhole(log, groupId, appliedOf(groupId));
}

/** Returns the folder with the best log. Two have a copy just after a move between them. */
function bestOf(folders: readonly Folder[], groupId: number): Folder | undefined {
  return folders.map((folder) => ({ folder, ...standIn(folder, groupId) }))
    .sort((left, right) => right.lastTerm - left.lastTerm || right.lastIndex - left.lastIndex)
    .at(0)?.folder;
}

/** Gives the first thread the tree and the log of a shard that another one has. That one keeps them. */
async function gather(
  disk: Disk,
  { groupId, source, target }: { groupId: number; source: Folder; target: Folder },
): Promise<void> {
  const [from, to] = [source, target].map(({ directory }) => groupDirectory(directory, groupId));
  const { log } = target;
  await log.removeGroup(groupId);
  const layout = folderLayouts.group;
  removeFolderSync({ disk, directory: to, layout });
  await makeFolders(disk, target.directory, [groupId]);
  for (const { name, isDirectory } of disk.list(from)) {
    if (!isDirectory && layout.files?.test(name)) disk.link(`${from}/${name}`, `${to}/${name}`);
  }
  await disk.syncDirectory(to);
  const { index, term } = source.appliedOf(groupId);
  const membership = aloneOf(target.nodeId);
  if (index > 0) await log.append([{ kind: "base", groupId, index, term, membership }]);
  log.adoptBase(groupId, { index, term });
  const appending: Promise<void>[] = [];
  for (const { kind: entryKind, ...entry } of source.log.entriesOf(groupId, index + 1)) {
    appending.push(log.append([{ ...entry, kind: "entry", entryKind, groupId }]));
    if (appending.length === gatheredCountMax) await Promise.all(appending.splice(0));
  }
  const { hardState } = source.log.storedLog(groupId);
  if (hardState !== undefined) {
    appending.push(log.append([{ kind: "hardState", groupId, hardState }]));
  }
  await Promise.all(appending);
}

function standIn({ log, appliedOf }: Folder, groupId: number): GroupStand {
  return standOf(log, groupId, appliedOf(groupId));
}

/** @param applied How far the group's data is: it tells where the log begins. */
function standOf(log: NodeLog, groupId: number, applied: EntryId): GroupStand {
  const stored = matchLog(log, groupId, applied);
  const { lastIndex } = stored;
  const lastTerm = stored.termOf(lastIndex) ?? stored.base.term;
  const { term = 0, commit: committedIndex = 0 } = stored.hardState ?? {};
  return { groupId, term, lastIndex, lastTerm, committedIndex };
}

/** Tells whether a target of a split or a merge has its last piece, in its tree or in its log. */
function isWhole(log: NodeLog, groupId: number, applied: AppliedState): boolean {
  const { lifecycle } = decodeMachineState(applied.machine);
  if (lifecycle?.isWhole === true) return true;
  // Pieces up to it are of attempts that were given up.
  let opened = lifecycle?.pieceCount ?? 0;
  for (const { kind, payload } of log.entriesOf(groupId, applied.index + 1)) {
    if (kind !== "command") continue;
    for (const reader = new ByteReader(payload, entryHeaderSizeBytes); reader.remaining > 0;) {
      const bytes = reader.bytes(reader.u32());
      const { command } = decodeCommand(bytes, 0, bytes.length);
      if (command.kind !== "reshard") continue;
      if (command.step === "open") opened = Math.max(opened, command.number);
      if (command.step === "complete" && command.number > opened) return true;
    }
  }
  return false;
}

function aloneOf(nodeId: NodeId): Membership {
  return { voters: [nodeId], votersOutgoing: [], learners: [], witnesses: [] };
}

/** Returns a new term, and a membership with one voter after the last entry. */
function recordsFor(stand: GroupStand, nodeId: NodeId): LogRecord[] {
  const { groupId, committedIndex, lastIndex } = stand;
  const term = Math.max(stand.term, stand.lastTerm) + 1;
  const payload = encodeMembership(aloneOf(nodeId));
  return [
    { kind: "hardState", groupId, hardState: { term, vote: nodeId, commit: committedIndex } },
    { kind: "entry", entryKind: "membership", groupId, term, index: lastIndex + 1, payload },
  ];
}

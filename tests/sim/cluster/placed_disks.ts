/**
 * Disks of a cluster whose shards are already placed. Simulating the thousands of moves that
 * lead there would take far longer than the measurement.
 *
 * @module
 */
import {
  encodeMembership,
  type LogRecord,
  type Membership,
  NodeLog,
} from "../../../consensus/mod.ts";
import {
  groupDirectory,
  logDirectory,
  metaGroupId,
} from "../../../sharding/cluster/directory/data_folder.ts";
import { writeIdentity } from "../../../sharding/cluster/directory/identity.ts";
import type { Member } from "../../../sharding/cluster/state/member.ts";
import { MetaMachine } from "../../../sharding/cluster/directory/meta_machine.ts";
import { emptyMetaState, type MetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { layoutFrom } from "../../../sharding/cluster/state/shard_layout.ts";
import { firstShards } from "../../../sharding/cluster/state/shards_state.ts";
import { place } from "../../../sharding/placement/placement.ts";
import { type Clock, silentLogger } from "../../../storage/env/mod.ts";
import type { DiskImage } from "../disk/disk_image.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";

/** Small files, because all disks are in memory. */
export const smallLog = { segmentSizeBytes: 1_048_576, frameSizeBytesMax: 524_288 } as const;

const replicaCount = 3;

/** Returns the metadata of the nodes `n1`, `n2`, … after the planner has spread the shards from the first three. */
export function placedState(nodeCount: number, shardCount: number): MetaState {
  const members = Array.from({ length: nodeCount }, (_, index): Member => ({
    nodeId: index + 1,
    name: `n${index + 1}`,
    role: "data",
    zone: "",
    peerAddress: `n${index + 1}:4513`,
    apiUrl: "",
    nonce: String(index).padStart(32, "0"),
    isExpected: false,
    isDraining: false,
  }));
  const first = firstShards(layoutFrom({ shardCount }));
  const current = place({
    nodes: members.map(({ nodeId, zone }) => ({ nodeId, zone, isAway: false, isLeaving: false })),
    shards: first.current.map(({ groupId }) => ({ groupId, nodes: [1, 2, 3] })),
    replicaCount,
    isEvened: true,
  }).map(({ nodes }, at) => ({
    ...first.current[at],
    placement: { nodes, holders: nodes, revision: 1 },
  }));
  const shards = { ...first, current, replicaCount, revision: 1 };
  return {
    ...emptyMetaState,
    clusterId: "c".repeat(32),
    nextNodeId: nodeCount + 1,
    members,
    shards,
  };
}

/** Writes the data directory of one member. */
export async function writePlacedDisk(
  image: DiskImage,
  { state, member, clock }: {
    readonly state: MetaState;
    readonly member: Member;
    readonly clock: Clock;
  },
): Promise<void> {
  const disk = new SimDisk(image);
  const placed = state.shards?.current ?? [];
  const serving = placed.filter(({ placement }) => placement?.nodes.includes(member.nodeId));
  const directory = groupDirectory(dataDirectory, metaGroupId);
  disk.createDirectory(directory);
  await MetaMachine.begin({ disk, directory, clock }, state);
  const log = await NodeLog.open({
    disk,
    clock,
    logger: silentLogger,
    directory: logDirectory(dataDirectory),
    options: smallLog,
    newest: { number: 0, keep: () => Promise.resolve() },
    onFatal: () => {},
  });
  await log.append([
    ...firstRecords(metaGroupId, state.members.map(({ nodeId }) => nodeId)),
    ...serving.flatMap(({ groupId, placement }) => firstRecords(groupId, placement?.nodes ?? [])),
  ]);
  await log.close();
  await writeIdentity(disk, dataDirectory, {
    ...layoutFrom({ shardCount: placed.length }),
    clusterId: state.clusterId,
    nodeName: member.name,
    nodeId: member.nodeId,
    nonce: member.nonce,
    role: member.role,
    founders: state.members,
    isFounder: false,
    lastSegment: 0,
    shards: { epoch: 1, serving, coming: [], placed },
  });
}

function firstRecords(groupId: number, voters: Membership["voters"]): LogRecord[] {
  const payload = encodeMembership({ voters, votersOutgoing: [], learners: [], witnesses: [] });
  return [
    { kind: "entry", entryKind: "membership", groupId, term: 1, index: 1, payload },
    { kind: "hardState", groupId, hardState: { term: 1, vote: voters[0], commit: 1 } },
  ];
}

/**
 * The shards of a cluster in the state of the meta group, once one was split or merged, and the changes of that
 * list as pure functions.
 *
 * ```
 * begin ─▶ claim ─▶ end       the targets take the place of the sources
 *            │ ▲
 *            └─┘ claim        another attempt, with the same targets or new ones
 * cancel                      at any time before the end
 * ```
 *
 * Each change raises the **epoch**, and names the one that it expects. So of all attempts of a job one ends at most.
 *
 * Invariants:
 *
 *  1. The current shards cover all hashes, in order, without gap or overlap.
 *  2. The id of a group is never used twice, and a group keeps its hashes.
 *
 * @module
 */
import type { EntryId, Membership, NodeId } from "../../../consensus/mod.ts";
import { invariant } from "../../../storage/env/mod.ts";
import { hashCount, type HashRange, ShardMap } from "../../shard/model/shard_map.ts";
import type { EventDetails } from "./member.ts";
import type { ShardLayout } from "./shard_layout.ts";

/** The group of the first shard; those of the others follow. On disk since format 1: never renumber. */
export const dataGroupId = 2;

/** Most shards of a cluster. */
export const shardCountMax = 1_024;
/** The replication factor of a cluster that was created without one. */
export const replicaCountDefault = 3;

/** Most shards that an error message lists. */
const listedCountMax = 64;

/** A shard and its group. */
export interface ShardRecord extends HashRange {
  readonly groupId: number;
  /** The first members of its group; absent for the shards with which the cluster was made. */
  readonly founders?: Membership;
  /** Absent while all nodes with data hold all shards. */
  readonly placement?: Placement;
  /** The node that is to lead it, because the one whose turn it is has too much to do. */
  readonly leaderId?: NodeId;
}

/** The nodes of the role `data` that have a shard (`placement_state.ts`). Lists are in rising order. */
export interface Placement {
  /** Those that are to have it. */
  readonly nodes: readonly NodeId[];
  /** Those that keep a replica: `nodes`, and all that its group may still count. */
  readonly holders: readonly NodeId[];
  /** Set while it moves: the nodes that it had before. */
  readonly before?: readonly NodeId[];
  /** An entry of its log that was committed without all nodes that have given their replica up. */
  readonly floor?: EntryId;
  /** The last time that it has lost its majority. */
  readonly recovery?: Recovery;
  /** Set if an operator has chosen the nodes: it does not move just to even the nodes out. */
  readonly isPinned?: boolean;
  /** That of the list when this was last changed. */
  readonly revision: number;
}

/** The way on for a shard that has lost its majority (`shard_recovery.ts`). */
export interface Recovery {
  /** Only logs that have this term count from now on. */
  readonly term: number;
  /** The replica whose log goes on, and the members that it goes on with; absent until it is chosen. */
  readonly heir?: { readonly nodeId: NodeId; readonly membership: Membership };
}

/** A split or a merge that is under way. */
export interface ReshardJob {
  /** The groups that will go, in the order of their hashes. */
  readonly sources: readonly number[];
  /** The hashes of the shards that will come. */
  readonly ranges: readonly HashRange[];
  /** Those shards, of the present attempt; none before the first. */
  readonly targets: readonly ShardRecord[];
  readonly attemptCount: number;
  /** Absent if an older program has begun it: members may not know the steps of today. */
  readonly canResume?: true;
}

/** The shards of a cluster. Plain data. */
export interface ShardsState {
  readonly epoch: number;
  readonly nextGroupId: number;
  readonly current: readonly ShardRecord[];
  readonly job?: ReshardJob;
  /** Replicas that each shard is to have. Absent while all nodes with data hold all shards. */
  readonly replicaCount?: number;
  /** Set while shards move because that number was changed: the one before. */
  readonly replicaCountBefore?: number;
  /** Number of changes of placements and leaders. They do not disturb a job, and so leave the epoch alone. */
  readonly revision?: number;
}

/** A change of the shards. */
export type ShardsChange =
  | Pick<ReshardJob, "sources" | "ranges" | "canResume"> & {
    readonly step: "begin";
    /** The meta group does not know the layout with which the cluster was made. */
    readonly layout: ShardLayout;
    readonly epoch: number;
  }
  | {
    readonly step: "claim";
    readonly epoch: number;
    readonly founders: Membership;
    /** That of the first source's placement, if it has one. */
    readonly revision?: number;
    /** Set to go on with the targets of the attempt before. */
    readonly resumes?: boolean;
  }
  | { readonly step: "end"; readonly epoch: number }
  /** Without an epoch, whatever attempt runs. */
  | {
    readonly step: "cancel";
    readonly epoch?: number;
    readonly reason: string;
    readonly isByOperator?: true;
  };

/** A change that is not made. */
export interface Refusal {
  readonly code: string;
  readonly reason: string;
}

/** The shards after a change, and what operators are told of it. */
export interface ShardsChanged {
  readonly shards: ShardsState;
  readonly event: {
    readonly kind: "split" | "merge";
    readonly reason: string;
    readonly details: EventDetails;
  };
}

/** Returns the number by which operators know the shard of a group. */
export function shardIdOf(groupId: number): number {
  return groupId - dataGroupId + 1;
}

/** Returns a number that rises with every change of a list of shards. */
export function stepOf(state: Pick<ShardsState, "epoch" | "revision"> | undefined): number {
  return (state?.epoch ?? 0) + (state?.revision ?? 0);
}

/** Returns the shards that have a group: the current ones, and the targets of a job. */
export function recordsOf({ current, job }: ShardsState): readonly ShardRecord[] {
  return [...current, ...job?.targets ?? []];
}

/** Returns a shard without its placement, for a cluster of one node. */
export function unplaced({ placement: _, leaderId: __, ...record }: ShardRecord): ShardRecord {
  return record;
}

/** Returns the shards with which a cluster is made. */
export function firstShards({ shardCount, partition }: ShardLayout): ShardsState {
  const map = new ShardMap(shardCount, partition);
  const current = Array.from(
    { length: shardCount },
    (_, place) => ({ groupId: dataGroupId + place, ...map.hashesOf(place) }),
  );
  return { epoch: 0, nextGroupId: dataGroupId + shardCount, current };
}

/** Returns the map of some shards that cover all hashes. */
export function mapOf(
  shards: readonly ShardRecord[],
  { partition }: Pick<ShardLayout, "partition">,
): ShardMap {
  return new ShardMap(
    shards.map(({ groupId, start }) => ({ id: shardIdOf(groupId), start })),
    partition,
  );
}

/** Returns the job that cuts a shard in two. @param at The first hash of the second one; the middle by default. */
export function planSplit(
  { current }: ShardsState,
  { shard, at }: { readonly shard: number; readonly at?: number },
): Pick<ReshardJob, "sources" | "ranges"> | Refusal {
  const source = current.find(({ groupId }) => shardIdOf(groupId) === shard);
  if (source === undefined) return unknownShard(shard, current);
  if (current.length >= shardCountMax) {
    return { code: "too_many_shards", reason: `A cluster has at most ${shardCountMax} shards` };
  }
  const { groupId, start, end } = source;
  const border = at ?? Math.floor((start + end) / 2);
  if (border <= start || border >= end) {
    const hex = (hash: number) => hash.toString(16).padStart(8, "0");
    const reason = `Shard ${shard} covers the hashes ${hex(start)}-${hex(end - 1)}: a split at ` +
      `${hex(border)} would leave one side empty`;
    return { code: "outside", reason };
  }
  return { sources: [groupId], ranges: [{ start, end: border }, { start: border, end }] };
}

/** Returns the job that makes one shard of two neighbours. */
export function planMerge(
  { current }: ShardsState,
  shards: readonly [number, number],
): Pick<ReshardJob, "sources" | "ranges"> | Refusal {
  const places = shards.map((id) => current.findIndex(({ groupId }) => shardIdOf(groupId) === id));
  if (places.includes(-1)) return unknownShard(shards[places.indexOf(-1)], current);
  if (Math.abs(places[0] - places[1]) !== 1) {
    const reason = `The shards ${shards.join(" and ")} are not adjacent; ${orderOf(current)}`;
    return { code: "no_neighbours", reason };
  }
  const [left, right] = current.slice(Math.min(...places));
  return {
    sources: [left.groupId, right.groupId],
    ranges: [{ start: left.start, end: right.end }],
  };
}

/** Applies a change. @param known Undefined if the cluster has its first shards. */
export function withShardsChange(
  known: ShardsState | undefined,
  change: ShardsChange,
): ShardsChanged | Refusal {
  const state = known ?? (change.step === "begin" ? firstShards(change.layout) : undefined);
  if (change.step === "begin" && state?.job !== undefined) {
    return { code: "resharding", reason: `The ${titleOf(state.job)} is still in progress` };
  }
  const job = change.step !== "begin" ? state?.job : {
    sources: change.sources,
    ranges: change.ranges,
    targets: [],
    attemptCount: 0,
    ...change.canResume && { canResume: true as const },
  };
  if (state === undefined || job === undefined) {
    return { code: "not_resharding", reason: "No shard is being split or merged" };
  }
  if ((change.epoch ?? state.epoch) !== state.epoch) {
    return { code: "changing", reason: "The shards have changed meanwhile: try again" };
  }
  const changed = (
    fields: Partial<ShardsState>,
    what: string,
    details: EventDetails = {},
  ): ShardsChanged => ({
    shards: { ...state, job: undefined, ...fields, epoch: state.epoch + 1 },
    event: { kind: kindOf(job), reason: `the ${titleOf(job)} ${what}`, details },
  });
  switch (change.step) {
    case "begin":
      return changed({ job }, "was requested");
    case "claim": {
      const { founders } = change;
      const { placement } = state.current.find(({ groupId }) => groupId === job.sources[0]) ?? {};
      // Targets begin on the nodes of the first source, whose group the founders are.
      if (placement?.before !== undefined || placement?.revision !== change.revision) {
        return { code: "changing", reason: "The shard has moved meanwhile: try again" };
      }
      const attemptCount = job.attemptCount + 1;
      if (change.resumes === true) {
        const what = `continues, into ${namesOf(idsOf(job.targets))}`;
        return changed({ job: { ...job, attemptCount } }, what);
      }
      const targets = job.ranges.map((range, place) => ({
        groupId: state.nextGroupId + place,
        ...range,
        founders,
        ...placement && {
          placement: { nodes: placement.nodes, holders: placement.nodes, revision: 0 },
        },
      }));
      return changed(
        { nextGroupId: state.nextGroupId + targets.length, job: { ...job, targets, attemptCount } },
        `${attemptCount === 1 ? "begins" : "restarts"}, into ${namesOf(idsOf(targets))}`,
      );
    }
    case "end":
      return changed(
        { current: withTargets(state.current, job) },
        `is done: its keys are in ${namesOf(idsOf(job.targets))}`,
        { outcome: "completed" },
      );
    case "cancel":
      // Released CLIs wait for the words "is given up".
      return changed({}, `is given up: ${change.reason}`, {
        outcome: "aborted",
        ...change.isByOperator && { isByOperator: true },
      });
  }
}

/**
 * Returns the shards of a cluster that is made of one member: those that serve there. A job is given up. Undefined
 * if there never was one.
 *
 * @param serving Its logs may have come further than that of the meta group.
 */
export function recoveredShards(
  known: ShardsState,
  serving: Pick<ShardsState, "current" | "epoch">,
): ShardsState | undefined {
  const epoch = Math.max(known.epoch, serving.epoch);
  if (epoch === 0 && known.revision === undefined) return undefined;
  const { nextGroupId, revision } = known;
  const current = serving.current.map(unplaced);
  return { epoch: epoch + 1, nextGroupId, current, ...revision !== undefined && { revision } };
}

/** Returns the kind of a job. */
export function kindOf({ sources }: Pick<ReshardJob, "sources">): "split" | "merge" {
  return sources.length === 1 ? "split" : "merge";
}

/** Returns the groups of some shards. */
export function idsOf(shards: readonly { readonly groupId: number }[]): number[] {
  return shards.map(({ groupId }) => groupId);
}

function withTargets(current: readonly ShardRecord[], job: ReshardJob): ShardRecord[] {
  const shards = [
    ...current.filter(({ groupId }) => !job.sources.includes(groupId)),
    ...job.targets,
  ]
    .sort((left, right) => left.start - right.start);
  const starts = [...shards.map(({ start }) => start), hashCount];
  invariant(
    starts[0] === 0 && shards.every(({ end }, place) => end === starts[place + 1]),
    () => `Shards cover all hashes once: ${JSON.stringify(shards)}`,
  );
  return shards;
}

function titleOf(job: ReshardJob): string {
  return `${kindOf(job)} of ${namesOf(job.sources)}`;
}

function namesOf(groupIds: readonly number[]): string {
  return `${groupIds.length === 1 ? "shard" : "shards"} ${groupIds.map(shardIdOf).join(" and ")}`;
}

/** Returns the refusal of a number that no shard has. */
export function unknownShard(shard: number, current: readonly ShardRecord[]): Refusal {
  return { code: "unknown_shard", reason: `There is no shard ${shard}; ${orderOf(current)}` };
}

function orderOf(current: readonly ShardRecord[]): string {
  if (current.length > listedCountMax) return "`ankylo shards` lists the shards in hash order";
  return `the shards in hash order are ${idsOf(current).map(shardIdOf).join(", ")}`;
}

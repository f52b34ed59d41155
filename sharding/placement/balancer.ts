/**
 * Keeps the shards in shape without an operator. It works on the leader of the meta group.
 *
 * It places the shards once the cluster has keys, several shards, and more data nodes than replicas. Until then all
 * hold all, which is faster, and an empty cluster can still take its data from an archive. A further thread is reason
 * enough, however few the nodes are. With such threads the shards are also evened out soon after nodes or shards have
 * come or gone, and nothing moves while they still do: the threads of a machine arrive one by one.
 *
 * Each second it gives placed shards the replicas that they lack, and takes them from nodes that are emptied or lost.
 * Each minute it does the first of these that is due, if nothing else is under way:
 *
 * | when                                                                | what                                  |
 * | ------------------------------------------------------------------- | ------------------------------------- |
 * | a shard is larger than `splitSize`                                  | split it                              |
 * | placed shards are not even over nodes and zones                     | move them                             |
 * | a node leads many writes, and one of its shards fits better nearby  | give that shard's leader a new place  |
 * | a shard has more than `splitWrites`, and some node has little to do | split it                              |
 *
 * @module
 */
import { type NodeId, protocolSince } from "../../consensus/mod.ts";
import { isThread } from "../cluster/machines.ts";
import type { AdminOutcome, ShardView } from "../cluster/member.ts";
import { memberOfName, type MetaState } from "../cluster/meta_state.ts";
import { type ClusterParts, proposeMeta, shardsOf, whyUnknown } from "../cluster/parts.ts";
import { beginMoves, planMoves } from "./placement_orders.ts";
import { dataMembers, firstHolders } from "../cluster/placement_state.ts";
import { layoutFrom } from "../cluster/shard_layout.ts";
import { dataGroupId, idsOf, shardCountMax } from "../cluster/shards_state.ts";
import { isStandby } from "../cluster/standby_state.ts";
import { reshard } from "./reshard_order.ts";

interface Deadline {
  readonly deadlineMs: number;
}

/** A shard whose leader is to be on another node. */
export interface LeaderMove {
  readonly shard: number;
  readonly from: string;
  readonly to: string;
}

const repairMs = 1_000;
const balanceMs = 60_000;
/** Time without a change of threads and shards after which they have arrived, and the longest wait for that. */
const calmMs = 2_000;
const calmMsMax = 10_000;
/** Replicas of a cluster with threads that was made without a number, unless it has more machines. */
const replicaCountDefault = 3;
const workMsMax = 10_000;
/** Splitting gives a cluster more room only if its shards are placed. */
const placedSizeBytesDefault = 8 * 1_073_741_824;
/** Writes a second below which no leader is worth a move. */
const hotWritesMin = 1_000;
/** A move has to take this part of its writes from the busiest node, and leave the other one as far below. */
const hotGain = 0.2;
/** A node has little to do below this part of a shard's load. */
const idlePart = 0.4;
/** One hot key would have its shard split again and again. */
const hotShardsPerNodeMax = 4;

/** Returns the size from which a shard is split; 0 for never. */
export function splitSizeBytesOf({ settings, shards }: MetaState): number {
  return settings.splitSizeBytes ??
    (shards?.replicaCount === undefined ? 0 : placedSizeBytesDefault);
}

/** Moves and splits shards. */
export class Balancer {
  readonly #parts: ClusterParts;
  readonly #shards: (options: Deadline) => Promise<readonly ShardView[]>;
  #repairedAtMs = -Infinity;
  #balancedAtMs = Infinity;
  #term = 0;
  /** The connected data nodes and the shards, as text. */
  #scene = "";
  /** Set from a change of these until the shards are evened out: the times of the first change and the last. */
  #unrest: { readonly firstMs: number; readonly lastMs: number } | undefined;

  /** @param shards Returns the shards with their size and load. */
  constructor(parts: ClusterParts, shards: (options: Deadline) => Promise<readonly ShardView[]>) {
    this.#parts = parts;
    this.#shards = shards;
  }

  /** Does what is due. This node leads the meta group. @throws {ConsensusError} */
  async look(lostSinceMs: ReadonlyMap<NodeId, number>): Promise<void> {
    const { clock, metaGroup, machine, identity } = this.#parts;
    if (machine.state.clusterId !== identity.clusterId) return;
    const nowMs = clock.monotonicMs();
    const options = { deadlineMs: nowMs + workMsMax };
    if (this.#term !== metaGroup.term) this.#balancedAtMs = nowMs;
    this.#term = metaGroup.term;
    if (this.#isArriving(nowMs)) return;
    if (nowMs - this.#repairedAtMs >= repairMs) {
      this.#repairedAtMs = nowMs;
      if (await this.#isToPlace(options)) return await this.#place(options);
      const awayMsOf = (nodeId: NodeId) => nowMs - (lostSinceMs.get(nodeId) ?? nowMs);
      const why = "nodes were added or removed";
      const isDue = this.#unrest !== undefined && shardsOf(this.#parts).job === undefined;
      if (await this.#move({ extent: isDue ? "even" : "needed", awayMsOf, why }, options)) return;
      if (isDue) this.#unrest = undefined;
    }
    if (nowMs - this.#balancedAtMs < balanceMs) return;
    this.#balancedAtMs = nowMs;
    await this.#balance(options);
  }

  /** Tells whether threads may still be on their way. */
  #isArriving(nowMs: number): boolean {
    const { machine: { state: { members } }, identity, channel } = this.#parts;
    if (!members.some(isThread)) return false;
    const there = dataMembers(members).map(({ nodeId }) => nodeId)
      .filter((nodeId) => nodeId === identity.nodeId || channel.isConnected(nodeId));
    const scene = `${there} ${idsOf(shardsOf(this.#parts).current)}`;
    if (scene !== this.#scene) {
      this.#unrest = { firstMs: this.#unrest?.firstMs ?? nowMs, lastMs: nowMs };
    }
    this.#scene = scene;
    const { firstMs = -Infinity, lastMs = -Infinity } = this.#unrest ?? {};
    return nowMs < Math.min(lastMs + calmMs, firstMs + calmMsMax);
  }

  async #isToPlace(options: Deadline): Promise<boolean> {
    const { state } = this.#parts.machine;
    const { replicaCount = Infinity, members, standby } = state;
    const { current, job, replicaCount: placedCount } = shardsOf(this.#parts);
    return placedCount === undefined &&
      (members.some(isThread) || dataMembers(members).length > replicaCount) &&
      current.length > 1 && job === undefined && !isStandby(standby) &&
      whyUnknown(this.#parts, protocolSince.placement) === undefined &&
      (await this.#shards(options)).some(({ sizeBytes = 0 }) => sizeBytes > 0);
  }

  async #place(options: Deadline): Promise<void> {
    const { replicaCount: given, shards: known, members } = this.#parts.machine.state;
    if (known?.replicaCount !== undefined) return;
    const replicaCount = given ?? Math.max(replicaCountDefault, firstHolders(members).length);
    const shards = planMoves(this.#parts, { replicaCount, extent: "even" });
    const why = members.some(isThread)
      ? "the cluster has additional data threads"
      : `the cluster has more data nodes than the ${replicaCount} replicas of a shard`;
    this.#isDone(await beginMoves(this.#parts, { shards, replicaCount, why }, options));
  }

  async #balance(options: Deadline): Promise<void> {
    const parts = this.#parts;
    const { state } = parts.machine;
    const { current, job } = shardsOf(parts);
    const [sizeBytesMax, writesMax = 0] = [
      splitSizeBytesOf(state),
      state.settings.splitWritesPerSecond,
    ];
    const names = dataMembers(state.members).filter(({ isDraining }) => !isDraining)
      .map(({ name }) => name);
    const isBusy = job !== undefined || current.some(({ placement }) => placement?.before);
    const isIdle = sizeBytesMax + writesMax === 0 && (current.length === 1 || names.length === 1) &&
      state.shards?.replicaCount === undefined;
    if (isBusy || isIdle || whyUnknown(parts, protocolSince.placement) !== undefined) return;
    const shards = await this.#shards(options);
    const large = most(shards, ({ sizeBytes }) => sizeBytes, sizeBytesMax);
    if (large !== undefined && await this.#split(large, "size", options)) return;
    if (await this.#move({ extent: "even", why: "the nodes were unbalanced" }, options)) return;
    const move = planLeaderMove(shards, names);
    if (move !== undefined) return await this.#lead(move, options);
    const hot = most(shards, ({ writesPerSecond }) => writesPerSecond, writesMax);
    if (hot === undefined || shards.length >= hotShardsPerNodeMax * names.length) return;
    const leastWrites = Math.min(...names.map((name) => writesLedBy(shards, name)));
    if (leastWrites < idlePart * (hot.writesPerSecond ?? 0)) {
      await this.#split(hot, "load", options);
    }
  }

  async #move(
    { why, ...planning }: Omit<Parameters<typeof planMoves>[1], "replicaCount"> & { why: string },
    options: Deadline,
  ): Promise<boolean> {
    const { replicaCount } = shardsOf(this.#parts);
    if (replicaCount === undefined) return false;
    const shards = planMoves(this.#parts, { replicaCount, ...planning });
    if (shards.length === 0) return false;
    return this.#isDone(await beginMoves(this.#parts, { shards, replicaCount, why }, options));
  }

  async #split({ id: shard }: ShardView, cause: string, options: Deadline): Promise<boolean> {
    const parts = this.#parts;
    if (shardsOf(parts).current.length >= shardCountMax) return false;
    if (!this.#isDone(await reshard(parts, { kind: "split", shard }, options))) return false;
    const reason = `shard ${shard} is split because of its ${cause}`;
    const event = { kind: "split", node: "", groupId: 0, term: 0, reason } as const;
    await proposeMeta(parts, { kind: "event", event }, options);
    return true;
  }

  async #lead({ shard, from, to }: LeaderMove, options: Deadline): Promise<void> {
    const parts = this.#parts;
    const change = {
      step: "lead",
      layout: layoutFrom(parts.identity),
      groupId: dataGroupId + shard - 1,
      leaderId: memberOfName(parts.machine.state, to)?.nodeId,
      reason: `${to} takes over as leader of shard ${shard}: ${from} has too much write load`,
    } as const;
    this.#isDone(await proposeMeta(parts, { kind: "place", change }, options));
  }

  #isDone(outcome: AdminOutcome): boolean {
    if (!outcome.isDone) this.#parts.logger.log("info", "balance_waits", { ...outcome });
    return outcome.isDone;
  }
}

/**
 * Returns the move of a leader that takes most from the node that leads most writes; undefined if none is worth it.
 *
 * @param names The nodes that may lead.
 */
export function planLeaderMove(
  shards: readonly ShardView[],
  names: readonly string[],
): LeaderMove | undefined {
  const from = most(names, (name) => writesLedBy(shards, name), hotWritesMin);
  if (from === undefined) return undefined;
  const busiest = writesLedBy(shards, from);
  const moves = shards.filter(({ leader }) => leader === from).flatMap((shard) =>
    shard.replicas.filter(({ node, isAlive }) => isAlive && names.includes(node)).map((copy) => {
      const { id, writesPerSecond: writes = 0 } = shard;
      const after = Math.max(busiest - writes, writesLedBy(shards, copy.node) + writes);
      return { shard: id, to: copy.node, gain: busiest - after };
    })
  );
  const best = most(moves, ({ gain }) => gain, hotGain * busiest);
  return best && { shard: best.shard, from, to: best.to };
}

function writesLedBy(shards: readonly ShardView[], name: string): number {
  return shards.filter(({ leader }) => leader === name)
    .reduce((sum, { writesPerSecond = 0 }) => sum + writesPerSecond, 0);
}

/** Returns the item with the largest figure, if that reaches a bound. A bound of 0 is never reached. */
function most<Item>(
  items: readonly Item[],
  figureOf: (item: Item) => number | undefined,
  bound: number,
): Item | undefined {
  return items.filter((item) => bound > 0 && (figureOf(item) ?? 0) >= bound)
    .sort((left, right) => (figureOf(right) ?? 0) - (figureOf(left) ?? 0)).at(0);
}

/**
 * Chooses the nodes of each shard, and its leader among them, as pure functions.
 *
 * The aims, the first one first:
 *
 *  1. Each shard has its number of replicas, on nodes that stay, and at most one on a machine.
 *  2. The replicas of a shard are in as many zones as there are. A node without a zone is a zone of its own.
 *  3. Nodes have similar bytes and load (`weights.ts`), as far as machines and zones allow. Each thread is a node.
 *  4. Few replicas move.
 *
 * @module
 */
import { buggify } from "../../storage/env/mod.ts";
import type { NodeId } from "../../consensus/mod.ts";
import { machineOf } from "../cluster/state/machines.ts";
import {
  dataMembers,
  type PlacedState,
  type ShardNodes,
} from "../cluster/state/placement_state.ts";
import type { ShardLoad } from "./shard_loads.ts";
import { addWeight, gainOf, pressureOf, type Weight, weightsOf } from "./weights.ts";

/** A node that may hold shards. */
export interface PlacementNode {
  readonly nodeId: NodeId;
  /** The same for all threads of a machine; absent for a machine of its own. */
  readonly machine?: string;
  /** Empty for none. */
  readonly zone: string;
  /** It gets no shards now, and is the first to lose one that has too many replicas. */
  readonly isAway: boolean;
  /** It is to give up all its shards, as far as others can take them. */
  readonly isLeaving: boolean;
}

/** A shard, where it is now. */
export interface PlacementShard extends ShardNodes {
  /** Nodes that have a replica anyway. */
  readonly holders?: readonly NodeId[];
  /** `pinned`: it moves only if it must. `fixed`: not at all. */
  readonly hold?: "pinned" | "fixed";
  readonly load?: ShardLoad;
}

/** The facts for a placement. */
export interface PlacementInput {
  readonly nodes: readonly PlacementNode[];
  readonly shards: readonly PlacementShard[];
  readonly replicaCount: number;
  /** False moves only what lacks replicas, has too many, or is on a node that leaves. */
  readonly isEvened: boolean;
}

/** Returns the nodes of all shards, in their order. */
export function place(input: PlacementInput): readonly ShardNodes[] {
  const board = new Board(input);
  board.dropLeaving();
  board.trim();
  board.fill();
  if (input.isEvened) board.even();
  return board.rows.map(({ shard: { groupId, nodes: before, hold }, nodes }) => ({
    groupId,
    nodes: hold === "fixed" || nodes.length === 0
      ? before
      : nodes.map(({ nodeId }) => nodeId).sort((left, right) => left - right),
  }));
}

/**
 * Returns the node that is to lead each shard, by its group. All nodes lead as many, as far as their shards allow.
 * Shards that are not placed are left out, unless they were given a leader.
 */
export function leadersOf(
  { members, shards }: PlacedState,
): ReadonlyMap<number, NodeId> {
  if (shards === undefined) return new Map();
  let known = knownLeaders.get(shards);
  if (known?.members !== members) {
    known = { members, leaders: assignLeaders({ members, shards }) };
    knownLeaders.set(shards, known);
  }
  return known.leaders;
}

/** Above this number of shards, the assignment of leaders starts from a hash. All members must agree on it. */
const fewShardCountMax = 64;

/** Results by the immutable list of shards. Every leader asks several times a second. */
const knownLeaders = new WeakMap<object, {
  readonly members: PlacedState["members"];
  readonly leaders: ReadonlyMap<number, NodeId>;
}>();

function assignLeaders({ members, shards }: PlacedState): Map<number, NodeId> {
  const able = dataMembers(members).filter(({ isDraining }) => !isDraining)
    .map(({ nodeId }) => nodeId);
  const records = shards?.current ?? [];
  const choices = records.map(({ placement }) =>
    able.filter((id) => placement?.nodes.includes(id))
  );
  const usual: (NodeId | undefined)[] = [];
  const counts = new Map<NodeId | undefined, number>();
  const countOf = (nodeId: NodeId | undefined) => counts.get(nodeId) ?? 0;
  const machines = new Map<NodeId | undefined, string>(
    members.map((member) => [member.nodeId, machineOf(member)]),
  );
  const machineCounts = new Map<string | undefined, number>();
  const besideOf = (nodeId: NodeId | undefined) => machineCounts.get(machines.get(nodeId)) ?? 0;
  const give = (shard: number, to: NodeId) => {
    for (const [nodeId, change] of [[usual[shard], -1], [to, 1]] as const) {
      counts.set(nodeId, countOf(nodeId) + change);
      machineCounts.set(machines.get(nodeId), besideOf(nodeId) + change);
    }
    usual[shard] = to;
    return true;
  };
  const hasManyShards = records.length > fewShardCountMax || buggify("leaders_hashed");
  // Starting from a hash keeps most leaders in place when one shard splits or moves.
  if (hasManyShards) {
    for (const [shard, nodes] of choices.entries()) {
      const hash = Math.imul(records[shard].groupId, 0x9e3779b1) >>> 16;
      if (nodes.length > 0) give(shard, nodes[hash % nodes.length]);
    }
  }
  for (let isDone = false; !isDone;) {
    isDone = true;
    for (const [shard, nodes] of choices.entries()) {
      const from = usual[shard];
      const to = least(nodes, (nodeId) => [countOf(nodeId), besideOf(nodeId)]);
      if (to === undefined || (from !== undefined && countOf(from) <= countOf(to) + 1)) continue;
      give(shard, to);
      isDone = false;
    }
  }
  const heldBy = new Map<NodeId, number[]>(able.map((nodeId) => [nodeId, []]));
  for (const [shard, nodes] of choices.entries()) {
    for (const id of nodes) heldBy.get(id)?.push(shard);
  }
  // A node with few shards may have to give one to a node that passes another one on.
  const relieve = (from: NodeId, bound: number, seen = new Set([from])): boolean =>
    (heldBy.get(from) ?? []).some((shard) =>
      usual[shard] === from &&
      choices[shard].some((to) =>
        !seen.has(to) && (countOf(to) < bound || relieve(to, bound, seen.add(to))) &&
        give(shard, to)
      )
    );
  for (let isDone = false; !isDone;) {
    const fewest = Math.min(...able.map(countOf));
    // With many leaders on each node, one more is not worth a long chain of transfers.
    const most = fewest + (hasManyShards && fewest >= 4 ? 2 : 1);
    isDone = !able.some((id) => countOf(id) > most && relieve(id, countOf(id) - 1));
  }
  // A shard that was given a leader has counted where it would be: so all others keep their places.
  return new Map(records.flatMap(({ groupId, placement, leaderId = 0 }, shard) => {
    const isGiven = (placement === undefined ? able : choices[shard]).includes(leaderId);
    const leader = isGiven ? leaderId : usual[shard];
    return leader === undefined ? [] : [[groupId, leader]];
  }));
}

interface BoardNode extends PlacementNode {
  readonly weight: Weight;
  readonly rows: Set<Row>;
}

interface Row {
  readonly shard: PlacementShard;
  readonly weight: Weight;
  nodes: BoardNode[];
  /** The number of these nodes in each zone that has a name. */
  readonly zones: Map<string, number>;
}

/** A placement in the making. */
class Board {
  readonly rows: readonly Row[];
  readonly #input: PlacementInput;
  /** Nodes that may get shards. */
  readonly #takers: readonly BoardNode[];

  constructor(input: PlacementInput) {
    const { shards } = input;
    const nodes = input.nodes.map(({ nodeId, machine, zone, isAway, isLeaving }): BoardNode => {
      const weight = { size: 0, load: 0, count: 0 };
      return { nodeId, machine, zone, isAway, isLeaving, weight, rows: new Set() };
    });
    const byId = new Map(nodes.map((node) => [node.nodeId, node]));
    const weights = weightsOf(shards.map(({ load }) => load), nodes.length);
    this.#input = input;
    this.#takers = nodes.filter(({ isAway, isLeaving }) => !isAway && !isLeaving);
    this.rows = shards.map((shard, at) => ({
      shard,
      weight: weights[at],
      nodes: [],
      zones: new Map(),
    }));
    for (const row of this.rows) {
      for (const nodeId of row.shard.nodes.toSorted((left, right) => left - right)) {
        const node = byId.get(nodeId);
        if (node !== undefined && !node.rows.has(row)) this.#add(row, node);
      }
    }
  }

  /** Takes shards from the nodes that leave, as far as there are others. */
  dropLeaving(): void {
    for (const row of this.#free) {
      if (!row.nodes.some(({ isLeaving }) => isLeaving)) continue;
      for (const node of row.nodes) {
        if (node.isLeaving && this.#takers.some((other) => isSameMachine(node, other))) {
          this.#drop(row, node);
        }
      }
      const takerCount = new Set(this.#takersOf(row).map((node) => node.machine ?? node)).size;
      const spareCount = takerCount + row.nodes.length - this.#input.replicaCount;
      const leaving = row.nodes.filter(({ isLeaving }) => isLeaving)
        .sort((left, right) => Number(right.isAway) - Number(left.isAway));
      for (const node of leaving.slice(0, Math.max(0, spareCount))) this.#drop(row, node);
    }
  }

  /** Takes a replica from each shard that has too many, in turns: so all nodes lose as many. */
  trim(): void {
    for (let isDone = false; !isDone;) {
      const large = this.#free.filter(({ nodes }) => nodes.length > this.#input.replicaCount);
      for (const row of large) this.#drop(row, mostExpendable(row));
      isDone = large.length === 0;
    }
  }

  /** Gives shards the replicas that they lack. */
  fill(): void {
    for (const row of this.#free) {
      while (row.nodes.length < this.#input.replicaCount) {
        const best = least(this.#takersOf(row), (node) => [
          inZoneOf(row, node),
          row.shard.holders?.includes(node.nodeId) === true ? 0 : 1,
          pressureOf(row.weight, node.weight),
        ]);
        if (best === undefined) break;
        this.#add(row, best);
      }
    }
  }

  /** Moves replicas until none helps. Each move spreads zones, or balances nodes and keeps the zones. */
  even(): void {
    for (let hasMoved = true; hasMoved;) {
      hasMoved = false;
      for (const row of this.rows) while (isMovable(row) && this.#spreadZones(row)) hasMoved = true;
      // A node without a move is not tried again until the next pass.
      const givers = new Set(this.#takers);
      const nodes = [...this.#takers];
      for (;;) {
        nodes.sort((left, right) => totalOf(left) - totalOf(right) || left.nodeId - right.nodeId);
        const from = nodes.findLast((node) => givers.has(node));
        if (from === undefined) break;
        if (nodes.some((to) => this.#moveBest(from, to))) hasMoved = true;
        else givers.delete(from);
      }
    }
  }

  /** Moves a replica out of a zone that has several. Returns false if there is no better zone. */
  #spreadZones(row: Row): boolean {
    const crowded = row.nodes.filter((node) => !node.isAway && sharers(row, node) > 0);
    const from = least(
      crowded,
      (node) => [-sharers(row, node), -pressureOf(row.weight, node.weight)],
    );
    if (from === undefined) return false;
    const to = least(
      this.#takersOf(row).filter((node) => zoneGainOf(row, from, node) > 0),
      (
        node,
      ) => [
        inZoneOf(row, node),
        Number(isCopied(row, from, node)),
        pressureOf(row.weight, node.weight),
      ],
    );
    if (to === undefined) return false;
    this.#drop(row, from);
    this.#add(row, to);
    return true;
  }

  /** Makes the best move between two nodes, preferring one without a further copy. Returns false if none helps. */
  #moveBest(from: BoardNode, to: BoardNode): boolean {
    if (from.weight.size <= to.weight.size && from.weight.load <= to.weight.load) return false;
    let best: { readonly row: Row; readonly gain: number; readonly isFree: boolean } | undefined;
    for (const row of from.rows) {
      const gain = gainOf(row.weight, from.weight, to.weight);
      if (gain === 0 || !isMovable(row)) continue;
      const isFree = !isCopied(row, from, to);
      if (best !== undefined && (isFree === best.isFree ? gain <= best.gain : best.isFree)) {
        continue;
      }
      const isTaken = row.nodes.some((other) => other !== from && isSameMachine(to, other));
      if (!isTaken && zoneGainOf(row, from, to) >= 0) best = { row, gain, isFree };
    }
    if (best === undefined) return false;
    this.#drop(best.row, from);
    this.#add(best.row, to);
    return true;
  }

  get #free(): readonly Row[] {
    return this.rows.filter(({ shard }) => shard.hold !== "fixed");
  }

  #takersOf({ nodes }: Row): readonly BoardNode[] {
    return this.#takers.filter((node) => !nodes.some((other) => isSameMachine(node, other)));
  }

  #add(row: Row, node: BoardNode): void {
    row.nodes.push(node);
    if (node.zone !== "") row.zones.set(node.zone, inZoneOf(row, node) + 1);
    node.rows.add(row);
    addWeight(node.weight, row.weight, 1);
  }

  #drop(row: Row, node: BoardNode): void {
    row.nodes = row.nodes.toSpliced(row.nodes.indexOf(node), 1);
    if (node.zone !== "") row.zones.set(node.zone, inZoneOf(row, node) - 1);
    node.rows.delete(row);
    addWeight(node.weight, row.weight, -1);
  }
}

function isMovable({ shard }: Row): boolean {
  return shard.hold === undefined;
}

function totalOf({ weight }: BoardNode): number {
  return weight.size + weight.load;
}

/** Returns the replica to drop first: an unreachable one, then one in a crowded zone, then one on a heavy node. */
function mostExpendable(row: Row): BoardNode {
  let worst = row.nodes[0];
  let [worstRank, worstPressure] = [-1, 0];
  for (const node of row.nodes) {
    const rank = (node.isAway ? row.nodes.length : 0) + sharers(row, node);
    const pressure = pressureOf(row.weight, node.weight);
    if (rank < worstRank || (rank === worstRank && pressure <= worstPressure)) continue;
    worst = node;
    worstRank = rank;
    worstPressure = pressure;
  }
  return worst;
}

/** A move to a node that has the shard, or from one that does not have it yet, copies nothing more. */
function isCopied({ shard }: Row, from: PlacementNode, to: PlacementNode): boolean {
  return !shard.nodes.includes(to.nodeId) && shard.nodes.includes(from.nodeId);
}

/** Positive if a move spreads a shard better over zones, negative if worse. */
function zoneGainOf(row: Row, from: PlacementNode, to: PlacementNode): number {
  return isSameZone(from, to) ? 0 : sharers(row, from) - inZoneOf(row, to);
}

function isSameMachine(left: PlacementNode, right: PlacementNode): boolean {
  return left === right || (left.machine !== undefined && left.machine === right.machine);
}

function isSameZone(left: PlacementNode, right: PlacementNode): boolean {
  return left.zone !== "" && left.zone === right.zone;
}

/** Returns the number of replicas of a shard in the zone of a node; 0 if it has no zone. */
function inZoneOf({ zones }: Row, { zone }: PlacementNode): number {
  return zones.get(zone) ?? 0;
}

/** Returns the number of other replicas of a shard in the zone of a node that has one. */
function sharers(row: Row, node: PlacementNode): number {
  return Math.max(0, inZoneOf(row, node) - 1);
}

/** Returns the first item with the least costs, which are compared in their order. */
function least<Item>(
  items: readonly Item[],
  costsOf: (item: Item) => readonly number[],
): Item | undefined {
  let best: { readonly item: Item; readonly costs: readonly number[] } | undefined;
  for (const item of items) {
    const costs = costsOf(item);
    const known = best?.costs ?? [];
    const place = costs.findIndex((cost, at) => cost !== known[at]);
    if (best === undefined || (place >= 0 && costs[place] < known[place])) best = { item, costs };
  }
  return best?.item;
}

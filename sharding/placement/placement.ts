/**
 * Chooses the nodes of each shard, and its leader among them, as pure functions.
 *
 * The aims, the first one first:
 *
 *  1. Each shard has its number of replicas, on nodes that stay, and at most one on a machine.
 *  2. The replicas of a shard are in as many zones as there are. A node without a zone is a zone of its own.
 *  3. All nodes have as many shards, as far as machines and zones allow. Each thread is a node.
 *  4. Few replicas move.
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";
import { isThread, machineOf } from "../cluster/machines.ts";
import { dataMembers, type PlacedState, type ShardNodes } from "../cluster/placement_state.ts";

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
export function leadersOf({ members, shards }: PlacedState): ReadonlyMap<number, NodeId> {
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
  // A thread has few shards. So it may have to give one to a thread that gives another one on.
  const relieve = (from: NodeId, bound: number, seen = new Set([from])): boolean =>
    usual.some((leader, shard) =>
      leader === from &&
      choices[shard].some((to) =>
        !seen.has(to) && (countOf(to) < bound || relieve(to, bound, seen.add(to))) &&
        give(shard, to)
      )
    );
  for (let isDone = !members.some(isThread); !isDone;) {
    const fewest = Math.min(...able.map(countOf));
    isDone = !able.some((id) => countOf(id) > fewest + 1 && relieve(id, countOf(id) - 1));
  }
  // A shard that was given a leader has counted where it would be: so all others keep their places.
  return new Map(records.flatMap(({ groupId, placement, leaderId = 0 }, shard) => {
    const isGiven = (placement === undefined ? able : choices[shard]).includes(leaderId);
    const leader = isGiven ? leaderId : usual[shard];
    return leader === undefined ? [] : [[groupId, leader]];
  }));
}

interface Row {
  readonly shard: PlacementShard;
  nodes: PlacementNode[];
  /** The number of these nodes in each zone that has a name. */
  readonly zones: Map<string, number>;
}

/** A placement in the making. */
class Board {
  readonly rows: readonly Row[];
  readonly #input: PlacementInput;
  /** Nodes that may get shards. */
  readonly #takers: readonly PlacementNode[];
  readonly #counts = new Map<PlacementNode, number>();

  constructor(input: PlacementInput) {
    const { nodes, shards } = input;
    this.#input = input;
    this.#takers = nodes.filter(({ isAway, isLeaving }) => !isAway && !isLeaving);
    this.rows = shards.map((shard) => ({ shard, nodes: [], zones: new Map() }));
    for (const row of this.rows) {
      for (const node of nodes) if (row.shard.nodes.includes(node.nodeId)) this.#add(row, node);
    }
  }

  /** Takes shards from the nodes that leave, as far as there are others. */
  dropLeaving(): void {
    for (const row of this.#free) {
      for (const node of row.nodes) {
        if (node.isLeaving && this.#siblingOf(node) !== undefined) this.#drop(row, node);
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
      for (const row of large) {
        const worst = least(row.nodes, (node) => [
          node.isAway ? 0 : 1,
          -sharers(row, node),
          -this.#countOf(node),
        ]);
        if (worst !== undefined) this.#drop(row, worst);
      }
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
          this.#countOf(node),
        ]);
        if (best === undefined) break;
        this.#add(row, best);
      }
    }
  }

  /** Makes the move that helps most, until none does. Each one spreads zones, or evens nodes and keeps the zones. */
  even(): void {
    const rows = this.rows.filter(({ shard }) => shard.hold === undefined);
    for (;;) {
      const moves = rows.flatMap((row) => {
        const takers = this.#emptiestTakersOf(row);
        return row.nodes.filter(({ isAway }) => !isAway).flatMap((from) =>
          takers.concat(this.#siblingOf(from) ?? []).map((to) => ({
            row,
            from,
            to,
            zoneGain: isSameZone(from, to) ? 0 : sharers(row, from) - inZoneOf(row, to),
            countGain: this.#countOf(from) - this.#countOf(to) - 1,
          }))
        );
      }).filter(({ zoneGain, countGain }) => zoneGain > 0 || (zoneGain === 0 && countGain > 0));
      const best = least(moves, ({ row, from, to, zoneGain, countGain }) => [
        -zoneGain,
        // To a node that has the shard, or from one that does not have it yet, nothing more is copied.
        row.shard.nodes.includes(to.nodeId) || !row.shard.nodes.includes(from.nodeId) ? 0 : 1,
        -countGain,
      ]);
      if (best === undefined) return;
      this.#drop(best.row, best.from);
      this.#add(best.row, best.to);
    }
  }

  get #free(): readonly Row[] {
    return this.rows.filter(({ shard }) => shard.hold !== "fixed");
  }

  #takersOf({ nodes }: Row): readonly PlacementNode[] {
    return this.#takers.filter((node) => !nodes.some((other) => isSameMachine(node, other)));
  }

  /** Returns the other thread of a node's machine that may get shards, and has the fewest. */
  #siblingOf(node: PlacementNode): PlacementNode | undefined {
    if (node.machine === undefined) return undefined;
    const siblings = this.#takers.filter((other) => other !== node && isSameMachine(node, other));
    return least(siblings, (other) => [this.#countOf(other)]);
  }

  /** Of takers that are the same to a shard but for their counts, returns only the first with the fewest. */
  #emptiestTakersOf(row: Row): readonly PlacementNode[] {
    const takers = this.#takersOf(row);
    const [old, fresh] = [new Map<string, PlacementNode>(), new Map<string, PlacementNode>()];
    for (const node of takers) {
      const byZone = row.shard.nodes.includes(node.nodeId) ? old : fresh;
      const zone = inZoneOf(row, node) > 0 ? node.zone : "";
      const known = byZone.get(zone);
      if (known === undefined || this.#countOf(node) < this.#countOf(known)) byZone.set(zone, node);
    }
    const emptiest = [...old.values(), ...fresh.values()];
    return takers.filter((node) => emptiest.includes(node));
  }

  #countOf(node: PlacementNode): number {
    return this.#counts.get(node) ?? 0;
  }

  #add(row: Row, node: PlacementNode): void {
    row.nodes.push(node);
    if (node.zone !== "") row.zones.set(node.zone, inZoneOf(row, node) + 1);
    this.#counts.set(node, this.#countOf(node) + 1);
  }

  #drop(row: Row, node: PlacementNode): void {
    row.nodes = row.nodes.filter((other) => other !== node);
    if (node.zone !== "") row.zones.set(node.zone, inZoneOf(row, node) - 1);
    this.#counts.set(node, this.#countOf(node) - 1);
  }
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

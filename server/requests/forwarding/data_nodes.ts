/**
 * Choice of the node that is to answer a passed request: the leader of the data, or a replica by
 * the read policy. A request for one key goes to the leader of its shard, or to a node that holds it.
 *
 * The choice saves a hop and no more: any node with data can answer any request.
 *
 * A node that has just failed is asked for a while only if there is no other.
 *
 * @module
 */
import type { ClusterView, MemberView, NodeId, ShardView } from "../../node/mod.ts";
import type { AppContext } from "../context/context.ts";

/** A node with data. */
export type DataNode = Pick<MemberView, "nodeId" | "name" | "zone" | "machine">;

const viewMsMax = 250;
/** Time after which the nodes are asked again for the leaders of their shards. */
const shardsMsMax = 1_000;
const suspectMs = 1_000;
/** A node that lacks more entries is catching up: its reads would be too old. */
const lagEntriesMax = 10_000;
/** Time after which the latency of a node is forgotten, so that a slow one is tried again. */
const latencyAgeMsMax = 1_000;
/** Part that a new measurement has in the mean. */
const latencyWeight = 0.2;

/** The nodes with data, as this node knows them. */
export class DataNodes {
  readonly #context: Pick<AppContext, "cluster" | "clock" | "config" | "peers">;
  /** Until when nodes are left out. */
  readonly #suspects = new Map<NodeId, number>();
  /** Requests that wait for their answers. */
  readonly #outstanding = new Map<NodeId, number>();
  /** Mean time of the last reads, and when the last one was answered. */
  readonly #latencies = new Map<NodeId, { readonly meanMs: number; readonly atMs: number }>();
  #view: ClusterView | undefined;
  #viewedAtMs = -Infinity;
  #viewing: Promise<void> | undefined;
  #shards: ReadonlyMap<number, ShardView> = new Map();
  #shardsAtMs = -Infinity;
  #turn = 0;

  constructor(context: Pick<AppContext, "cluster" | "clock" | "config" | "peers">) {
    this.#context = context;
  }

  /** Returns the shard of a key as it was a moment ago, if there are several. No request waits for the news. */
  shardOf(key: string): ShardView | undefined {
    const { cluster, clock } = this.#context;
    const { shardMap } = cluster;
    if (shardMap.count === 1) return undefined;
    if (clock.monotonicMs() - this.#shardsAtMs > shardsMsMax) {
      this.#shardsAtMs = clock.monotonicMs();
      cluster.shards({ deadlineMs: this.#shardsAtMs + shardsMsMax }).then(
        (shards) => this.#shards = new Map(shards.map((shard) => [shard.id, shard])),
        () => this.#shards = new Map(),
      );
    }
    return this.#shards.get(shardMap.idOf(shardMap.shardOf(key)));
  }

  /**
   * Returns the leader, if it can be asked now. A router knows only the leader of the members,
   * which follows it. With several shards only a shard has one.
   */
  leader(shard?: ShardView): DataNode | undefined {
    const { cluster, peers } = this.#context;
    const leaderId = cluster.shardMap.count === 1
      ? cluster.leader.leaderId
      : shard && cluster.members().find(({ name }) => name === shard.leader)?.nodeId;
    if (leaderId === undefined || this.#isSuspect(leaderId)) return undefined;
    const member = cluster.members().find(({ nodeId }) => nodeId === leaderId);
    const isReady = member?.role === "data" && peers.isConnected(leaderId);
    return isReady ? member : undefined;
  }

  /** Returns a node by the read policy; `undefined` if none can be asked. @throws {ShardError} */
  async spread(
    { deadlineMs }: { readonly deadlineMs: number },
    shard?: ShardView,
  ): Promise<DataNode | undefined> {
    const { cluster, clock, config: { readPolicy, zone } } = this.#context;
    if (clock.monotonicMs() - this.#viewedAtMs > viewMsMax) {
      this.#viewing ??= cluster.view({ deadlineMs }).then((view) => {
        this.#view = view;
        this.#viewedAtMs = clock.monotonicMs();
      }).finally(() => this.#viewing = undefined);
      await this.#viewing;
    }
    const usable = this.#view?.members.filter(isUsable) ?? [];
    const sound = usable.filter(({ nodeId }) => !this.#isSuspect(nodeId));
    const holders = sound.filter(({ name }) =>
      shard?.replicas.some(({ node, move }) => node === name && move !== "coming")
    );
    let nodes = [holders, sound].find(({ length }) => length > 0) ?? usable;
    if (readPolicy === "nearest-zone" && zone !== "") {
      const near = nodes.filter((node) => node.zone === zone);
      if (near.length > 0) nodes = near;
    } else if (readPolicy === "least-outstanding") {
      nodes = cheapest(nodes, ({ nodeId }) => this.#outstanding.get(nodeId) ?? 0);
    } else if (readPolicy === "least-latency") {
      // One that was not measured counts as the fastest, but only as long as it answers.
      const known = nodes.flatMap(({ nodeId }) => this.#latencyMsOf(nodeId) ?? []);
      const bestMs = known.length === 0 ? 1 : Math.min(...known);
      nodes = cheapest(
        nodes,
        ({ nodeId }) =>
          (this.#latencyMsOf(nodeId) ?? bestMs) * (1 + (this.#outstanding.get(nodeId) ?? 0)),
      );
    }
    return nodes[this.#turn++ % nodes.length];
  }

  /** Leaves a node out for a while. */
  suspect({ nodeId }: DataNode): void {
    this.#suspects.set(nodeId, this.#context.clock.monotonicMs() + suspectMs);
  }

  /** Counts a request to a node until the returned function is called. */
  begin({ nodeId }: DataNode): () => void {
    const add = (count: number) =>
      this.#outstanding.set(nodeId, (this.#outstanding.get(nodeId) ?? 0) + count);
    add(1);
    let hasEnded = false;
    return () => {
      if (!hasEnded) add(-1);
      hasEnded = true;
    };
  }

  /** Notes that a node has answered a get. @param sentAtMs On the monotonic clock. */
  answered({ nodeId }: DataNode, sentAtMs: number): void {
    const atMs = this.#context.clock.monotonicMs();
    const tookMs = atMs - sentAtMs;
    const beforeMs = this.#latencyMsOf(nodeId) ?? tookMs;
    this.#latencies.set(nodeId, { meanMs: beforeMs + (tookMs - beforeMs) * latencyWeight, atMs });
  }

  #latencyMsOf(nodeId: NodeId): number | undefined {
    const { meanMs, atMs = -Infinity } = this.#latencies.get(nodeId) ?? {};
    return this.#context.clock.monotonicMs() - atMs < latencyAgeMsMax ? meanMs : undefined;
  }

  #isSuspect(nodeId: NodeId): boolean {
    return (this.#suspects.get(nodeId) ?? -Infinity) > this.#context.clock.monotonicMs();
  }
}

/** Returns all nodes with the least cost. */
function cheapest(
  nodes: readonly MemberView[],
  costOf: (node: MemberView) => number,
): MemberView[] {
  const costs = nodes.map(costOf);
  const least = Math.min(...costs);
  return nodes.filter((_, place) => costs[place] === least);
}

function isUsable(member: MemberView): boolean {
  const { role, state, isAlive, lagEntries = 0, machine, shardCount } = member;
  // It would only ask others, and cannot read a standby.
  if (machine !== undefined && shardCount === 0) return false;
  return (role === "data" || role === "learner") && isAlive && state !== "expected" &&
    lagEntries <= lagEntriesMax;
}

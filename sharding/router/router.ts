/**
 * The router presents all shards as one database.
 *
 * | member         | job                                                            | see                 |
 * | -------------- | -------------------------------------------------------------- | ------------------- |
 * | `leader`       | sends a command to the leader of its shard                     | `merged_leader.ts`  |
 * | `transactions` | coordinates commands that span shards                          | `transactions.ts`   |
 * | `gate`         | selects a read version that all shards of the read have closed | `merged_gate.ts`    |
 * | `replica`      | pins snapshots, and reads the local trees                      | `merged_replica.ts` |
 * | `placed`       | calls the replicas of placed shards, on any node               | `placed_shards.ts`  |
 * | `watches`      | delivers the changes of all shards in version order            | `layout.ts`         |
 *
 * At first every data node has every shard. Shards are _placed_ once each is only on selected nodes. A shard has
 * _closed_ a version once nothing more can commit at or below it.
 *
 * Callers may keep these members. A split, a merge or a placement replaces the layout and the routing table behind
 * them, in one synchronous step.
 *
 * @module
 */
import type { Random } from "../../storage/env/mod.ts";
import type { ShardRecord } from "../cluster/state/shards_state.ts";
import type { RequestIdentity } from "../shard/api/database.ts";
import { firstKey, type Footprint } from "../shard/commands/footprint.ts";
import type { Leader } from "../shard/replica/leader.ts";
import { ShardMap } from "../shard/model/shard_map.ts";
import type { ReadGate } from "../shard/replica/read_gate.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { GroupView } from "../shard/rpc/group_calls.ts";
import { WatchHub } from "../shard/watch/hub.ts";
import type { WatchOptions } from "../shard/watch/queue.ts";
import type { ProbedShard, WatchScope } from "../shard/watch/staleness_monitor.ts";
import type { FenceStage } from "../shard/model/fence_stage.ts";
import { watchRefusal } from "../shard/model/write_fence.ts";
import { ChangeFeed } from "./change_feed.ts";
import type { Layout, LayoutContext } from "./layout.ts";
import { localLayout } from "./layout_local.ts";
import { PlacedLayout } from "./layout_placed.ts";
import { MergedGate, type MergedGateConfig } from "./merged_gate.ts";
import { MergedLeader } from "./merged_leader.ts";
import { MergedReplica } from "./merged_replica.ts";
import { PlacedShards, type PlacedShardsConfig } from "./placed_shards.ts";
import type { RoutedShard } from "./routed_shard.ts";
import { Transactions, type TransactionsConfig } from "./transactions.ts";

/** Dependencies of a {@linkcode Router}. */
export interface RouterConfig
  extends PlacedShardsConfig, Pick<TransactionsConfig, "isDistant" | "recoveredVersion"> {
  readonly map: ShardMap;
  /** The replica of each shard, in the order of the map. Empty if the shards are placed. */
  readonly replicas: readonly Replica[];
  /** All shards, if they are already placed when the node starts. */
  readonly placed?: readonly ShardRecord[];
  readonly random: Random;
  readonly electionTimeoutMs?: number;
  readonly watchOptions: Partial<WatchOptions>;
  readonly watchLagMsMax: () => number;
}

/** How this node reaches one shard. */
interface ShardRoute {
  readonly gate: MergedGateConfig["gates"][number];
  readonly leader: Pick<Leader, "run" | "runStep">;
  readonly group: GroupView;
  /** The shard's replica on this node, if there is one. */
  readonly local: RoutedShard | undefined;
}

/** The routes to all shards, in the order of the map. It has the same form in every layout. */
interface RoutingTable {
  readonly map: ShardMap;
  readonly routes: readonly ShardRoute[];
  readonly gates: readonly ProbedShard[];
  readonly leaders: readonly Pick<Leader, "runStep">[];
  readonly gate: MergedGate;
  readonly leader: MergedLeader;
}

/** All shards as one database. Opening a shard needs the router, so it routes only after `start`. */
export class Router {
  readonly replica: MergedReplica;
  readonly placed: PlacedShards;
  readonly watches: WatchHub;
  readonly transactions: Transactions;
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach"> = {
    version: (options, key) => this.#currentTable.gate.version(options, key),
    versionNow: (key) => this.#currentTable.gate.versionNow(key),
    reach: (version, options) => this.#currentTable.gate.reach(version, options),
  };
  readonly leader: Pick<Leader, "run"> = {
    run: (offer, options) => {
      // A cross-shard command always has a request identity (see `identify`), and this node may coordinate it.
      const spansShards = offer.isRemembered && this.transactions.spans(offer.touched);
      if (!spansShards) return this.#currentTable.leader.run(offer, options);
      const forward = () => this.#currentTable.leader.run(offer, options);
      return this.transactions.receive(offer, { deadlineMs: options.deadlineMs, forward });
    },
  };
  readonly #config: RouterConfig;
  readonly #feed: ChangeFeed;
  #layout: Layout;
  /** Undefined until `start`. */
  #table: RoutingTable | undefined;

  constructor(config: RouterConfig) {
    const { map, replicas, clock, placed: records } = config;
    this.#config = config;
    this.placed = new PlacedShards(config, this);
    if (records === undefined) {
      this.replica = new MergedReplica(map, replicas);
    } else {
      this.placed.use(map, records);
      // Placed shards have no local trees to merge. Only the cluster-wide registry of snapshot pins remains.
      this.replica = new MergedReplica(new ShardMap(1, map.rule), [this.placed.holds]);
    }
    this.transactions = new Transactions(config);
    this.#feed = new ChangeFeed({
      replica: this.replica,
      newestVersion: newestVersionOf(replicas),
      clock,
    });
    this.#layout = records === undefined
      ? localLayout({ ...this.#layoutContext, map, replicas })
      : new PlacedLayout(map, this.#layoutContext);
    this.watches = this.#createWatchHub();
  }

  /** True once each shard is only on selected nodes. */
  get isPlaced(): boolean {
    return this.#layout.isPlaced;
  }

  /** Each shard's progress through a switchover, as far as this node knows it. */
  get fenceStages(): readonly (FenceStage | undefined)[] {
    return this.#layout.fenceStages;
  }

  /** The leaders of all shards, on any node. */
  get leaders(): readonly Pick<Leader, "runStep">[] {
    return this.#table?.leaders ?? [];
  }

  /** Returns this node's view of the Raft group that stores a key. */
  groupOf(key: string): GroupView {
    const { map, routes } = this.#currentTable;
    return routes[map.shardOf(key)].group;
  }

  /** Tells whether all keys of a command are in one shard, which this node leads. */
  leadsAll(touched: Footprint): boolean {
    return !this.transactions.spans(touched) && this.groupOf(firstKey(touched)).isLeader;
  }

  /** Returns a new request identity if a command spans shards, so that its steps can be retried safely. */
  identify(touched: Footprint): RequestIdentity | undefined {
    return this.transactions.spans(touched) ? this.transactions.drawIdentity() : undefined;
  }

  /** Starts routing. @param locals The shards on this node, in the order of the map. */
  start(locals: readonly RoutedShard[]): void {
    const { map, placed: records } = this.#config;
    if (records === undefined) this.#routeLocally(map, locals);
    else this.usePlacedShards(map, records, locals);
    this.#feed.start(this.watches, this.gate);
  }

  /** Switches to the local shards that a split or a merge has produced. */
  useLocalShards(map: ShardMap, shards: readonly RoutedShard[]): void {
    const position = this.#layout.watchPosition;
    const replicas = shards.map(({ replica }) => replica);
    this.#layout = localLayout({ ...this.#layoutContext, map, replicas });
    this.#routeLocally(map, shards);
    this.replica.use(map, replicas);
    this.#feed.resharded({ position, newestVersion: newestVersionOf(replicas) });
  }

  /** Switches to placed shards, or follows a change of their placement. @param locals Those on this node. */
  usePlacedShards(
    map: ShardMap,
    records: readonly ShardRecord[],
    locals: readonly RoutedShard[],
  ): void {
    const { placed } = this;
    const { isPlaced: wasPlaced, watchPosition } = this.#layout;
    placed.use(map, records, this.#layout.unplacedRanges());
    placed.hold(locals);
    this.#layout = new PlacedLayout(map, this.#layoutContext);
    const routes = placed.shards.map((shard) => ({
      gate: shard,
      leader: shard,
      group: shard,
      local: shard.local,
    }));
    // A new table restarts the running transactions, which a move between other nodes should not do.
    if (!areSameRoutes(routes, this.#table?.routes ?? [])) this.#setRoutes(map, routes);
    if (!wasPlaced) {
      // Snapshot pins move from the local trees to one cluster-wide registry, and watches start to poll.
      this.replica.use(new ShardMap(1, map.rule), [placed.holds]);
      this.watches.missed(watchPosition + 1);
    }
    // Report this node's leaderships and pins to the others.
    placed.neighbours.tell();
  }

  /**
   * Returns the listener to which a local replica reports its changes. It ignores a replica that is not serving, such
   * as the target of an unfinished split.
   */
  changeListenerFor(replica: Replica): Pick<WatchHub, "isWatched" | "applied" | "restored"> {
    const { watches } = this;
    return {
      get isWatched() {
        return replica.isServing && watches.isWatched;
      },
      applied: (entry) => {
        if (!replica.isServing) return;
        this.#failWatchesIfFenced(replica);
        this.placed.applied(replica);
        this.#layout.onApplied?.(replica, entry, watches);
      },
      restored: () => {
        if (!replica.isServing) return;
        this.#failWatchesIfFenced(replica);
        this.#layout.onRestored(replica, watches);
      },
    };
  }

  /** Resolves once all background work has stopped. */
  async stop(): Promise<void> {
    this.#table?.gate.stop();
    await Promise.all([this.#feed.stop(), this.placed.stop()]);
    await this.watches.close();
    await this.transactions.stop();
  }

  get #currentTable(): RoutingTable {
    if (this.#table === undefined) throw new TypeError("The router has not been started");
    return this.#table;
  }

  get #layoutContext(): LayoutContext {
    return { replica: this.replica, feed: this.#feed, placed: this.placed };
  }

  #routeLocally(map: ShardMap, shards: readonly RoutedShard[]): void {
    // Other nodes may learn of a placement first, and then call these shards.
    this.placed.hold(shards);
    const routes = shards.map((local) => ({
      gate: local.gate,
      leader: local.leader,
      group: local.group,
      local,
    }));
    this.#setRoutes(map, routes);
  }

  #setRoutes(map: ShardMap, routes: readonly ShardRoute[]): void {
    const { oracle, clock } = this.#config;
    const gates = routes.map(({ gate }) => gate);
    const leaders = routes.map(({ leader }) => leader);
    const keptVersion = (): number => this.#layout.eventualVersionMin;
    const gate = new MergedGate({ map, gates, replica: this.replica, keptVersion, oracle, clock });
    this.#table?.gate.stop();
    this.#table = { map, routes, gates, leaders, gate, leader: new MergedLeader(map, leaders) };
    if (this.#layout.usesOracle) this.transactions.use(map, routes);
  }

  /** Watches survive a change of layout, so the hub always consults the current one. */
  #createWatchHub(): WatchHub {
    const { clock, watchOptions, onFatal, electionTimeoutMs } = this.#config;
    const { replica } = this;
    const layout = (): Layout => this.#layout;
    return new WatchHub({
      store: replica.store,
      replica: {
        get lastVersion() {
          return layout().watchPosition;
        },
        get quietVersion() {
          return layout().quietVersion;
        },
        get closedVersion() {
          return replica.closedVersion;
        },
        get horizons() {
          return replica.horizons;
        },
        closedOver: (range) => layout().closedVersionOf(range),
        hold: (holder, options) => replica.hold(holder, options),
      },
      clock,
      options: watchOptions,
      lagMsMax: this.#config.watchLagMsMax,
      probes: { shardsOf: (scope) => this.#shardsToProbe(scope), onFatal, electionTimeoutMs },
      refusal: () => layout().watchRefusal(),
      onLive: () => layout().onWatchLive?.(),
      pulled: () => layout().pulledChanges,
    });
  }

  /** Returns the shards whose leaders must be reachable for a watch to be current. */
  #shardsToProbe(scope: WatchScope): readonly ProbedShard[] {
    if (this.#table === undefined) return [];
    const { gates } = this.#table;
    const shard = this.#layout.onlyShardOf(scope);
    return shard === undefined ? gates : [gates[shard]];
  }

  #failWatchesIfFenced(replica: Replica): void {
    const refusal = watchRefusal(replica.lifecycle);
    if (refusal !== undefined) this.watches.failAll(refusal);
  }
}

function newestVersionOf(replicas: readonly Replica[]): number {
  return Math.max(0, ...replicas.map(({ lastVersion }) => lastVersion));
}

function areSameRoutes(left: readonly ShardRoute[], right: readonly ShardRoute[]): boolean {
  return left.length === right.length &&
    left.every(({ group, local }, shard) =>
      group === right[shard].group && local === right[shard].local
    );
}

/**
 * The router: all shards of a node as one database.
 *
 * ```
 * one key          ─▶ its shard
 * several keys     ─▶ read: one version of the oracle, once their shards have closed it  merged_gate.ts
 *                     written: by the leader of the first key's shard                    transactions.ts
 * ranges, watches  ─▶ all trees, merged                                                  merged_store.ts
 * ```
 *
 * At first every data node has a replica of every shard. A split or a merge changes the shards behind the router in
 * one step. The only shard of a cluster that was made with one draws its own versions, and tells the watches by itself.
 *
 * Once shards are **placed**, each is on some nodes only. From then on the router merges no trees: it asks their
 * holders, of which this node may be one (`placed_shards.ts`). It never goes back.
 *
 * @module
 */
import type { Random } from "../../storage/env/mod.ts";
import type { ShardRecord } from "../cluster/state/shards_state.ts";
import type { KeyRange, RequestIdentity } from "../shard/api/database.ts";
import type { Footprint } from "../shard/commands/footprint.ts";
import type { Leader } from "../shard/replica/leader.ts";
import { ShardMap } from "../shard/model/shard_map.ts";
import type { ReadGate } from "../shard/replica/read_gate.ts";
import type { Replica } from "../shard/replica/replica.ts";
import { type HubEntry, WatchHub } from "../shard/watch/hub.ts";
import type { WatchOptions } from "../shard/watch/queue.ts";
import type { ProbedShard, WatchScope } from "../shard/watch/staleness_monitor.ts";
import { type FenceStage, fenceStageOf } from "../shard/model/fence_stage.ts";
import { watchRefusal } from "../shard/model/write_fence.ts";
import { ChangeFeed } from "./change_feed.ts";
import { MergedGate } from "./merged_gate.ts";
import { MergedLeader } from "./merged_leader.ts";
import { MergedReplica } from "./merged_replica.ts";
import { type ClosedRange, PlacedShards, type PlacedShardsConfig } from "./placed_shards.ts";
import type { RoutedShard } from "./routed_shard.ts";
import { Transactions, type TransactionsConfig } from "./transactions.ts";
import type { GroupView } from "../shard/rpc/group_calls.ts";

/** Dependencies of a {@linkcode Router}. */
export interface RouterConfig
  extends
    PlacedShardsConfig,
    Pick<TransactionsConfig, "whyUnconfirmed" | "isDistant" | "recoveredVersion"> {
  readonly map: ShardMap;
  /** Those of the shards, in order. */
  readonly replicas: readonly Replica[];
  /** All shards, if they are placed from the start. Then there are no `replicas`. */
  readonly placed?: readonly ShardRecord[];
  readonly random: Random;
  readonly electionTimeoutMs?: number;
  readonly watchOptions: Partial<WatchOptions>;
}

/** All shards of a node as one. */
export class Router {
  readonly replica: MergedReplica;
  readonly watches: WatchHub;
  readonly transactions: Transactions;
  /** Chooses the versions of reads. */
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach"> = {
    version: (options, key) => this.#opened.gate.version(options, key),
    versionNow: (key) => this.#opened.gate.versionNow(key),
    reach: (version, options) => this.#opened.gate.reach(version, options),
  };
  /** Sends commands to their leaders. */
  readonly leader: Pick<Leader, "run"> = {
    run: (offer, options) => {
      // Only a command with an identity can span shards.
      if (!offer.isRemembered) return this.#opened.leader.run(offer, options);
      const forward = () => this.#opened.leader.run(offer, options);
      return this.transactions.receive(offer, { deadlineMs: options.deadlineMs, forward });
    },
  };
  /** The shards on all nodes, once they are placed. */
  readonly placed: PlacedShards;
  readonly #config: RouterConfig;
  #map: ShardMap;
  #isPlaced: boolean;
  /** The groups and the replicas that were last routed to. */
  #routed: readonly unknown[] = [];
  readonly #feed: ChangeFeed;
  #replicas: readonly Replica[];
  #groups: readonly GroupView[] = [];
  #leaders: readonly Pick<Leader, "runStep">[] = [];
  #probed: { readonly map: ShardMap; readonly gates: readonly ProbedShard[] } | undefined;
  #open: { readonly gate: MergedGate; readonly leader: MergedLeader } | undefined;

  constructor(config: RouterConfig) {
    const { map, replicas, clock, watchOptions } = config;
    this.#config = config;
    this.#replicas = replicas;
    this.#map = map;
    this.placed = new PlacedShards(config, this);
    this.#isPlaced = config.placed !== undefined;
    if (config.placed !== undefined) this.placed.use(map, config.placed);
    this.replica = this.#isPlaced
      ? new MergedReplica(new ShardMap(1, map.rule), [this.placed.holds])
      : new MergedReplica(map, replicas);
    this.transactions = new Transactions(config);
    const { replica } = this;
    const feed = new ChangeFeed({ replica, newestVersion: newestOf(replicas), clock });
    this.#feed = feed;
    const position = () => this.#position;
    const isShared = () => !this.#isPlaced && this.#replicas[0].isShared;
    this.watches = new WatchHub({
      store: replica.store,
      replica: {
        get lastVersion() {
          return position();
        },
        get closedVersion() {
          return replica.closedVersion;
        },
        closedOver: (range) => this.#closedOver(range),
        get quietVersion() {
          return isShared() ? feed.quietVersion : undefined;
        },
        get horizons() {
          return replica.horizons;
        },
        hold: (holder, options) => replica.hold(holder, options),
      },
      clock,
      options: watchOptions,
      probes: {
        shardsOf: (scope) => this.#watchedShards(scope),
        onFatal: config.onFatal,
        electionTimeoutMs: config.electionTimeoutMs,
      },
      refusal: () =>
        this.#replicas.values().map(({ lifecycle }) => watchRefusal(lifecycle)).find(Boolean),
      onLive: () => {
        if (isShared()) feed.wake();
      },
      pulled: () => this.#isPlaced ? this.placed.changes : undefined,
    });
  }

  /** True once each shard is on some nodes only. */
  get isPlaced(): boolean {
    return this.#isPlaced;
  }

  /** The stages of all shards, as this node knows them. */
  get fenceStages(): readonly (FenceStage | undefined)[] {
    return this.#isPlaced
      ? this.placed.shards.map(({ stage }) => stage)
      : this.#replicas.map(fenceStageOf);
  }

  /** The leaders of all shards, wherever they are. */
  get leaders(): readonly Pick<Leader, "runStep">[] {
    return this.#leaders;
  }

  /** Returns the watches as one shard tells them its entries. They hear nothing of one that does not serve. */
  watchesOf(replica: Replica): Pick<WatchHub, "isWatched" | "applied" | "restored"> {
    const { watches } = this;
    const feed = this.#feed;
    let shard = 0;
    const changed = (): void => {
      if (this.#replicas[shard] !== replica) shard = this.#replicas.indexOf(replica);
      this.replica.changed(shard);
    };
    const endIfFenced = (): void => {
      const refusal = watchRefusal(replica.lifecycle);
      if (refusal !== undefined) watches.failAll(refusal);
    };
    return {
      get isWatched() {
        return replica.isServing && watches.isWatched;
      },
      applied: (entry: HubEntry) => {
        if (!replica.isServing) return;
        endIfFenced();
        this.placed.applied(replica);
        if (this.#isPlaced) return;
        if (!replica.isShared) return watches.applied(entry);
        changed();
        feed.applied(entry, { shard, lastVersion: replica.lastVersion });
      },
      restored: () => {
        if (!replica.isServing) return;
        endIfFenced();
        if (this.#isPlaced) return this.placed.applied(replica);
        changed();
        if (replica.isShared) feed.restored(replica.lastVersion);
        watches.restored();
      },
    };
  }

  /** Begins to route. @param shards In order. */
  start(shards: readonly RoutedShard[]): void {
    const { map, placed } = this.#config;
    if (placed === undefined) this.#route(map, shards);
    else this.place(map, placed, shards);
    this.#feed.start(this.watches, this.gate);
  }

  /** Routes to other shards from now on. They have all that those before had. */
  use(map: ShardMap, shards: readonly RoutedShard[]): void {
    const position = this.#position;
    this.#replicas = shards.map(({ replica }) => replica);
    this.#route(map, shards);
    this.replica.use(map, this.#replicas);
    this.#feed.resharded({ position, newestVersion: newestOf(this.#replicas) });
  }

  /** Routes to placed shards from now on. @param locals Their replicas on this node. */
  place(map: ShardMap, records: readonly ShardRecord[], locals: readonly RoutedShard[]): void {
    const { placed } = this;
    const wasPlaced = this.#isPlaced;
    const position = this.#position;
    placed.use(map, records, wasPlaced ? [] : this.#closedRanges());
    placed.hold(locals);
    this.#isPlaced = true;
    this.#replicas = [];
    // Transactions that are under way begin anew, so not for each change of a placement.
    const routed = [...placed.shards, ...locals];
    if (
      routed.length !== this.#routed.length || routed.some((one, at) => one !== this.#routed[at])
    ) {
      const { shards } = placed;
      const { replica } = this;
      const keptVersion = () => surelyKept(replica);
      const gate = new MergedGate({ ...this.#config, map, gates: shards, replica, keptVersion });
      this.#open = { gate, leader: new MergedLeader(map, shards) };
      this.transactions.use(
        map,
        shards.map((one) => ({ leader: one, group: one, local: one.local })),
      );
      this.#routed = routed;
      this.#groups = shards;
      this.#leaders = shards;
      this.#probed = { map, gates: shards };
    }
    if (!wasPlaced) {
      this.replica.use(new ShardMap(1, map.rule), [placed.holds]);
      this.watches.missed(position + 1);
    }
    placed.neighbours.tell();
  }

  #watchedShards({ range, isImpatient }: WatchScope): readonly ProbedShard[] {
    if (this.#probed === undefined) return [];
    const { map, gates } = this.#probed;
    // The change feed waits for all shards. An impatient watch falls back to reading its own.
    const only = this.#isPlaced || isImpatient === true ? map.onlyShardOf(range) : undefined;
    return only === undefined ? gates : [gates[only]];
  }

  #closedOver(range: KeyRange): number {
    if (this.#isPlaced) return this.placed.holds.closedOver(range);
    const only = this.#map.onlyShardOf(range);
    return (only === undefined ? this.replica : this.#replicas[only]).closedVersion;
  }

  /** Returns how far each shard on this node is closed. */
  #closedRanges(): ClosedRange[] {
    return this.#replicas.map(({ closedVersion }, shard) => ({
      ...this.#map.hashesOf(shard),
      closedVersion,
    }));
  }

  #route(map: ShardMap, shards: readonly RoutedShard[]): void {
    const { oracle, clock } = this.#config;
    this.#map = map;
    this.placed.hold(shards);
    const gates = shards.map(({ gate }) => gate);
    const gate = new MergedGate({ map, gates, replica: this.replica, oracle, clock });
    const leader = new MergedLeader(map, shards.map((shard) => shard.leader));
    this.#open = { gate, leader };
    this.#probed = { map, gates };
    this.#groups = shards.map(({ group }) => group);
    this.#leaders = shards.map(({ leader }) => leader);
    if (!this.#replicas[0].isShared) return;
    this.transactions.use(map, shards.map((local) => ({ ...local, local })));
  }

  /** The watches were told everything up to this version. */
  get #position(): number {
    const first = this.#replicas.at(0);
    if (first === undefined || first.isShared) return this.#feed.position;
    return Math.min(first.lastVersion, first.versionLimit);
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    await Promise.all([this.#feed.stop(), this.placed.stop()]);
    await this.watches.close();
    await this.transactions.stop();
  }

  /** Returns the group of a key's shard, as far as this node has heard of it. */
  groupOf(key: string): GroupView {
    if (this.#probed === undefined) throw new TypeError("A router is used once it is started");
    return this.#groups[this.#probed.map.shardOf(key)];
  }

  /** Returns an identity for a command whose keys are in several shards: it may have to be sent again. */
  identify(touched: Footprint): RequestIdentity | undefined {
    return this.transactions.spans(touched) ? this.transactions.drawIdentity() : undefined;
  }

  get #opened(): { readonly gate: MergedGate; readonly leader: MergedLeader } {
    if (this.#open === undefined) throw new TypeError("A router is used once it is started");
    return this.#open;
  }
}

function newestOf(replicas: readonly Replica[]): number {
  return Math.max(0, ...replicas.map(({ lastVersion }) => lastVersion));
}

/** Returns a version that no horizon has passed, also by a clock that is a little ahead. */
function surelyKept({ versionNow, retentionMicros, horizons }: Router["replica"]): number {
  const rules = horizons.rules.filter(({ isRetired }) => !isRetired);
  return versionNow -
    Math.min(retentionMicros, ...rules.map((rule) => rule.retentionMicros ?? 0)) / 2;
}

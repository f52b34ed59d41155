/**
 * The router: all shards of a node as one database.
 *
 * ```
 * one key          ─▶ its shard
 * several keys     ─▶ read: one version of the oracle, once all shards have closed it    merged_gate.ts
 *                     written: by the leader of the first key's shard                    transactions.ts
 * ranges, watches  ─▶ all trees, merged                                                  merged_store.ts
 * ```
 *
 * Every data node has a replica of every shard. A split or a merge changes the shards behind the router in one step.
 * The only shard of a cluster that was made with one draws its own versions, and tells the watches by itself.
 *
 * @module
 */
import type { Clock, Logger, Random } from "../../storage/env/mod.ts";
import type { RequestIdentity } from "../shard/database.ts";
import type { Footprint } from "../shard/footprint.ts";
import type { VersionGiver } from "../shard/given_versions.ts";
import type { GroupCalls } from "../shard/group_calls.ts";
import type { Leader } from "../shard/leader.ts";
import type { ShardMap } from "../shard/partition.ts";
import type { ReadGate } from "../shard/read_gate.ts";
import type { Replica } from "../shard/replica.ts";
import { type HubEntry, WatchHub } from "../shard/watch/hub.ts";
import type { WatchOptions } from "../shard/watch/queue.ts";
import { ChangeFeed } from "./change_feed.ts";
import { MergedGate } from "./merged_gate.ts";
import { MergedLeader } from "./merged_leader.ts";
import { MergedReplica } from "./merged_replica.ts";
import { Transactions, type TransactionShard } from "./transactions.ts";

/** Dependencies of a {@linkcode Router}. */
export interface RouterConfig {
  readonly map: ShardMap;
  /** Those of the shards, in order. */
  readonly replicas: readonly Replica[];
  readonly oracle: VersionGiver;
  readonly calls: GroupCalls;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly watchOptions: Partial<WatchOptions>;
}

/** An open shard, as the router uses it. */
export interface RoutedShard extends TransactionShard {
  readonly replica: Replica;
  readonly leader: Leader;
  readonly gate: ReadGate;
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
    run: (offer, options) => this.#opened.leader.run(offer, options),
  };
  readonly #config: RouterConfig;
  readonly #feed: ChangeFeed;
  #replicas: readonly Replica[];
  #open: { readonly gate: MergedGate; readonly leader: MergedLeader } | undefined;

  constructor(config: RouterConfig) {
    const { map, replicas, clock, watchOptions } = config;
    this.#config = config;
    this.#replicas = replicas;
    this.replica = new MergedReplica(map, replicas);
    this.transactions = new Transactions(config);
    const { replica } = this;
    const feed = new ChangeFeed({ replica, newestVersion: newestOf(replicas), clock });
    this.#feed = feed;
    const position = () => this.#position;
    const isShared = () => this.#replicas[0].isShared;
    this.watches = new WatchHub({
      store: replica.store,
      replica: {
        get lastVersion() {
          return position();
        },
        get closedVersion() {
          return replica.closedVersion;
        },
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
      onLive: () => {
        if (isShared()) feed.wake();
      },
    });
  }

  /** Returns the watches as one shard tells them its entries. They hear nothing of one that does not serve. */
  watchesOf(replica: Replica): Pick<WatchHub, "isWatched" | "applied" | "restored"> {
    const { watches } = this;
    const feed = this.#feed;
    return {
      get isWatched() {
        return replica.isServing && watches.isWatched;
      },
      applied: (entry: HubEntry) => {
        if (!replica.isServing) return;
        if (!replica.isShared) return watches.applied(entry);
        const shard = this.#replicas.indexOf(replica);
        feed.applied(entry, { shard, lastVersion: replica.lastVersion });
      },
      restored: () => {
        if (!replica.isServing) return;
        if (replica.isShared) feed.restored(replica.lastVersion);
        watches.restored();
      },
    };
  }

  /** Begins to route. @param shards In order. */
  start(shards: readonly RoutedShard[]): void {
    this.#route(this.#config.map, shards);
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

  #route(map: ShardMap, shards: readonly RoutedShard[]): void {
    const { oracle, clock } = this.#config;
    const gates = shards.map(({ gate }) => gate);
    const gate = new MergedGate({ map, gates, replica: this.replica, oracle, clock });
    const leader = new MergedLeader(map, shards.map((shard) => shard.leader));
    this.#open = { gate, leader };
    if (this.#replicas[0].isShared) this.transactions.use(map, shards);
  }

  /** The watches were told everything up to this version. */
  get #position(): number {
    const [first] = this.#replicas;
    return first.isShared ? this.#feed.position : Math.min(first.lastVersion, first.versionLimit);
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    await this.#feed.stop();
    await this.watches.close();
    await this.transactions.stop();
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
  return Math.max(...replicas.map(({ lastVersion }) => lastVersion));
}

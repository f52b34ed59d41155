/**
 * The shards on this node. It follows the list of the meta group: opens new shards, routes to them once they are
 * whole here, and removes those whose place they have taken.
 *
 * ```
 * the meta group names it ─▶ coming ─▶ serving ─▶ leaving ─▶ closed, out of the log, its folder removed
 *                               └───────────────────▲  its attempt was given up
 * ```
 *
 * `NODE` lists the shards of the folder, with the epoch of the meta group's list. After a start that group may be
 * at an older one for a while, which does not count.
 *
 * Placed shards serve as soon as they are open, because the router asks other nodes for what is not whole here. They
 * also leave when the meta group no longer counts this node among their holders.
 *
 * Invariants:
 *
 *  1. Unless shards are placed, the serving ones cover all hashes once. They change in one step, with all holds and
 *     watches.
 *  2. A group is in `NODE` before it has a file or a vote, and is out of it before it loses one. It comes back only
 *     once nothing of it is left, and with a floor: it would vote without its log.
 *  3. Unless shards are placed, `NODE` calls a shard serving only once its tree and its log have all of it.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import { type Clock, DiskError, ignore, type Logger } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import { pause } from "../../sharding/shard/model/pause.ts";
import type { HeldShards } from "../../sharding/cluster/directory/identity.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import {
  idsOf,
  recordsOf,
  type ShardRecord,
  type ShardsState,
  stepOf,
} from "../../sharding/cluster/state/shards_state.ts";
import type { ShardParts } from "./shard.ts";

/** Dependencies of a {@linkcode ShardSet}. */
export interface ShardSetConfig {
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  /** As `NODE` has them. */
  readonly held: HeldShards;
  /** False on a witness: its shards have no data to wait for. */
  readonly holdsData: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Stores the shards of the folder in `NODE`. @throws {DiskError} */
  keep(held: HeldShards): Promise<void>;
  /** Has all requests go to other shards. */
  route(serving: readonly ShardParts[]): void;
  /** The means for placed shards. Without them this node holds all. */
  readonly placing?: {
    /** The cluster of the folder. A list of another one is that of before a recovery, and places nothing. */
    readonly clusterId: string;
    /** Set on a further thread: it reaches even shards that are not placed through their holders. */
    readonly isAlways?: boolean;
    /** Tells whether this node is to keep a replica of a shard. */
    keeps(record: ShardRecord, isOpen: boolean): boolean;
    /** Has all requests go to placed shards, of which some are here. */
    route(all: readonly ShardRecord[], serving: readonly ShardParts[]): void;
  };
  /** Called at the moment at which a shard serves no longer. */
  onLeave?(shard: ShardParts): void;
  onFatal(error: unknown): void;
}

/** Creates and destroys the replicas of a {@linkcode ShardSet}. */
export interface ShardFactory {
  /** Opens a new shard. */
  open(record: ShardRecord): Promise<ShardParts>;
  /** Closes a shard, and removes its log and its files. May be called again after a failure. */
  remove(shard: ShardParts): Promise<void>;
}

/** Time for which a shard stays: requests end on it, and slower members hear of its last entries. */
const leavingMs = 5_000;
const againMs = 500;

/** The open shards of a node. */
export class ShardSet {
  /** Why replicas cannot be created or removed, until an attempt succeeds. */
  failure: string | undefined;
  readonly #config: ShardSetConfig;
  readonly #stopping = new AbortController();
  readonly #listeners: (() => void)[] = [];
  #serving: readonly ShardParts[] = [];
  #coming: readonly ShardParts[] = [];
  /** The serving and the coming shards. */
  readonly #byId = new Map<number, ShardParts>();
  /** With the time from which each may be removed. */
  readonly #leaving = new Map<ShardParts, number>();
  #kept: HeldShards;
  #seen: ShardsState | undefined;
  #aligning: Promise<void> | undefined;
  #nap = new AbortController();
  /** Set by `start`. */
  #factory: ShardFactory | undefined;

  constructor(config: ShardSetConfig) {
    this.#config = config;
    this.#kept = config.held;
  }

  /** The shards that requests go to, in the order of their hashes. */
  get serving(): readonly ShardParts[] {
    return this.#serving;
  }

  /** The shards that may take the place of others. */
  get coming(): readonly ShardParts[] {
    return this.#coming;
  }

  /** The serving shards, and then the coming ones. */
  get all(): readonly ShardParts[] {
    return [...this.#serving, ...this.#coming];
  }

  /** Whether only the serving shards have files here. */
  get isSettled(): boolean {
    return this.#coming.length === 0 && this.#leaving.size === 0;
  }

  /** Returns a serving or a coming shard. */
  get(groupId: number): ShardParts | undefined {
    return this.#byId.get(groupId);
  }

  /** Tells whether a replica is here, and no list before a step will have it removed. */
  keeps(groupId: number, step: number): boolean {
    const { epoch, serving, coming } = this.#kept;
    return epoch >= step && idsOf([...serving, ...coming]).includes(groupId) &&
      this.#byId.has(groupId);
  }

  /** Takes the shards that `NODE` lists. */
  adopt(shards: readonly ShardParts[]): void {
    for (const shard of shards) this.#byId.set(shard.groupId, shard);
    this.#serving = shards.filter(({ replica }) => replica.isServing);
    this.#coming = shards.filter(({ replica }) => !replica.isServing);
  }

  /** Calls a listener after each change of the serving shards. */
  observe(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Follows the meta group from now on. */
  start(factory: ShardFactory): void {
    const { machine, placing } = this.#config;
    const { shards, clusterId } = machine.state;
    // A recovered cluster keeps the shards that serve now, and `NODE` may lack the end of a split or merge.
    if (shards !== undefined && clusterId !== placing?.clusterId) this.#route(shards);
    this.#factory = factory;
    machine.observe(() => {
      if (this.#wanted !== this.#seen) this.look();
    });
    this.look();
  }

  /** Stops. Resolves once no shard is being opened or removed. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#nap.abort();
    await this.#aligning;
  }

  /** Routes to the current shards if all are whole here. To be called when a coming one may have become so. */
  look(): void {
    const state = this.#wanted;
    const factory = this.#factory;
    if (state === undefined || factory === undefined || this.#stopping.signal.aborted) return;
    this.#seen = state;
    if (this.#isPlaced(state)) this.#routePlaced(state);
    else this.#route(state);
    this.#nap.abort();
    this.#aligning ??= this.#alignUntilDone(factory).catch(this.#config.onFatal);
  }

  /** The list of the meta group, unless it is older than that of the folder. */
  get #wanted(): ShardsState | undefined {
    const { machine: { state: { shards, clusterId } }, placing } = this.#config;
    if (shards === undefined || stepOf(shards) < this.#kept.epoch) return undefined;
    return this.#isPlaced(shards) && clusterId !== placing?.clusterId ? undefined : shards;
  }

  #isPlaced({ replicaCount }: ShardsState): boolean {
    const { placing } = this.#config;
    return placing !== undefined && (replicaCount !== undefined || placing.isAlways === true);
  }

  /** Returns the shards of a list that this node is to have. */
  #named(state: ShardsState): readonly ShardRecord[] {
    const { placing } = this.#config;
    return recordsOf(state).filter((record) =>
      !this.#isPlaced(state) || placing?.keeps(record, this.#byId.has(record.groupId))
    );
  }

  #routePlaced(state: ShardsState): void {
    const current = new Set(state.current);
    this.#serve(
      this.#named(state).filter((record) => current.has(record))
        .flatMap(({ groupId }) => this.get(groupId) ?? []),
    );
    this.#config.placing?.route(state.current, this.#serving);
  }

  #route({ current }: ShardsState): void {
    const { holdsData, route } = this.#config;
    const next = current.flatMap(({ groupId }) => this.get(groupId) ?? []);
    const added = next.filter((shard) => this.#coming.includes(shard));
    if (next.length < current.length || added.length === 0) return;
    if (holdsData && !added.every(({ replica }) => replica.lifecycle.isWhole)) return;
    this.#serve(next);
    route(next);
  }

  #serve(next: readonly ShardParts[]): void {
    const { clock } = this.#config;
    const open = [...this.#serving, ...this.#coming];
    const serving = new Set(next);
    for (const shard of this.#serving) {
      if (serving.has(shard)) continue;
      this.#byId.delete(shard.groupId);
      this.#leaving.set(shard, clock.monotonicMs() + leavingMs);
      this.#config.onLeave?.(shard);
    }
    for (const shard of open) shard.replica.isServing = serving.has(shard);
    this.#serving = next;
    this.#coming = this.#coming.filter((shard) => !serving.has(shard));
    for (const listener of this.#listeners) listener();
  }

  async #alignUntilDone(factory: ShardFactory): Promise<void> {
    const { clock, logger } = this.#config;
    // The caller may be inside the apply loop.
    await clock.yield();
    while (!this.#stopping.signal.aborted) {
      this.#nap = new AbortController();
      const { signal } = this.#nap;
      try {
        await this.#align(factory);
        this.failure = undefined;
        if (this.#leaving.size === 0 && !signal.aborted) break;
      } catch (error) {
        if (!isPassing(error)) throw error;
        this.failure = error.message;
        logger.log("warn", "shards_wait", { reason: error.message });
      }
      await pause(againMs, { clock, signal });
    }
    this.#aligning = undefined;
  }

  async #align(factory: ShardFactory): Promise<void> {
    const { clock } = this.#config;
    const state = this.#wanted;
    if (state === undefined) return;
    const named = this.#named(state);
    const isNamed = ({ groupId }: ShardParts) => idsOf(named).includes(groupId);
    for (const shard of this.#coming) {
      if (isNamed(shard)) continue;
      this.#leaving.set(shard, 0);
      this.#byId.delete(shard.groupId);
    }
    this.#coming = this.#coming.filter(isNamed);
    const serving = this.#serving;
    const leaving = [...this.#leaving];
    // One that is wanted again begins empty, once the old one is gone.
    const held = named.filter(({ groupId }) => !idsOf([...this.#leaving.keys()]).includes(groupId));
    const servingIds = new Set(idsOf(serving));
    const coming = held.filter(({ groupId }) => !servingIds.has(groupId));
    const epoch = stepOf(state);
    await this.#keep(
      serving,
      this.#isPlaced(state)
        ? {
          epoch,
          serving: held.filter((record) => state.current.includes(record)),
          coming: held.filter((record) => !state.current.includes(record)),
          placed: state.current,
        }
        : { epoch, serving: serving.map(({ record }) => record), coming },
    );
    for (const [shard, fromMs] of leaving) {
      if (clock.monotonicMs() < fromMs || this.#stopping.signal.aborted) continue;
      await factory.remove(shard);
      this.#leaving.delete(shard);
      if (isNamed(shard)) this.#nap.abort();
    }
    for (const record of coming) {
      const isOpen = idsOf([...this.#serving, ...this.#coming, ...this.#leaving.keys()]).includes(
        record.groupId,
      );
      if (isOpen || this.#stopping.signal.aborted) continue;
      const shard = await factory.open(record);
      this.#coming = [...this.#coming, shard];
      this.#byId.set(shard.groupId, shard);
      this.look();
    }
  }

  async #keep(shards: readonly ShardParts[], held: HeldShards): Promise<void> {
    const namesOf = ({ serving, coming, placed, epoch }: HeldShards) =>
      `${idsOf(serving)} ${idsOf(coming)} ${placed && epoch}`;
    if (namesOf(held) === namesOf(this.#kept)) return;
    const before = idsOf(this.#kept.serving);
    for (const { groupId, engine } of shards) {
      if (before.includes(groupId)) continue;
      // Otherwise it has nothing after a start until its leader is found. But only its source may give a full disk room.
      await engine.flush().catch(ignore(StorageError, "disk_full"));
    }
    await this.#config.keep(held);
    this.#kept = held;
  }
}

/** Tells whether the disk has refused something, and may take it later. */
function isPassing(error: unknown): error is Error {
  const isOfDisk = error instanceof DiskError || error instanceof StorageError ||
    error instanceof ConsensusError;
  return isOfDisk && error.code !== "sync_failed";
}

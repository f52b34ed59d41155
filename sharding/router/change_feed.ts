/**
 * Tells the watches of a node the changes of all shards, in the order of versions.
 *
 * Each shard applies its entries by itself. What one has applied waits here until all others have closed its
 * version: then nothing can come before it any more. While somebody watches, this has the others close it.
 *
 * Invariants:
 *
 *  1. The watches are told everything up to `position`, in order, and nothing above it.
 *  2. What waits here is bounded. Beyond that, and for what was applied while nobody watched, the watches read
 *     the trees.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { ChangeKind } from "../shard/model/change_record.ts";
import type { AppliedChange } from "../shard/commands/commit.ts";
import type { ReadGate } from "../shard/replica/read_gate.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import { valueExpiry } from "../shard/model/value.ts";
import type { HubEntry, WatchHub } from "../shard/watch/hub.ts";

/** A change, and the shard that has applied it. */
interface ShardChange extends AppliedChange {
  readonly shard: number;
}

type FedHub = Pick<WatchHub, "applied" | "missed" | "stalled" | "isWatched">;

/** Dependencies of a {@linkcode ChangeFeed}. */
export interface ChangeFeedConfig {
  /** All shards on this node. */
  readonly replica: Pick<ReplicaView, "closedVersion">;
  /** The newest version that a shard has applied by now. */
  readonly newestVersion: number;
  readonly clock: Clock;
}

/** Time between two closings. Events come later by as much. */
const closePauseMs = 10;
const closeMsMax = 1_000;
const waitingSizeBytesMax = 16_777_216;
/** Memory of a change beside its key and value, roughly. */
const changeSizeBytes = 128;

const noEntry: HubEntry = { changes: [], earliestDue: Infinity };

/** Puts the changes of several shards in order. */
export class ChangeFeed {
  readonly #config: ChangeFeedConfig;
  #hub: FedHub | undefined;
  #gate: Pick<ReadGate, "reach"> | undefined;
  #position: number;
  #waiting: ShardChange[] = [];
  #waitingSizeBytes = 0;
  /** The newest version that a shard has applied. */
  #newest: number;
  /** Up to this version, changes may be missing here. */
  #missedVersion: number;
  #closing: Promise<void> | undefined;
  #isStopped = false;

  constructor(config: ChangeFeedConfig) {
    this.#config = config;
    this.#position = config.replica.closedVersion;
    this.#newest = config.newestVersion;
    this.#missedVersion = config.newestVersion;
  }

  /** The watches were told everything up to this version. */
  get position(): number {
    return this.#position;
  }

  /** The newest version up to which nothing is left to be told. */
  get quietVersion(): number {
    return this.#newest > this.#position ? this.#position : this.#config.replica.closedVersion;
  }

  /** Begins to tell. @param gate Has all shards close versions. */
  start(
    hub: FedHub,
    gate: Pick<ReadGate, "reach">,
  ): void {
    this.#hub = hub;
    this.#gate = gate;
  }

  /** Stops. Resolves once nobody is asked any more. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#closing;
  }

  /** Takes the changes of an entry that a shard has applied. Keeps copies of their values. */
  applied(
    { changes, lacksChanges }: HubEntry,
    { shard, lastVersion }: { readonly shard: number; readonly lastVersion: number },
  ): void {
    this.#newest = Math.max(this.#newest, lastVersion);
    // Nobody has asked for the changes.
    if (this.#hub?.isWatched !== true) this.#missedVersion = this.#newest;
    if (lacksChanges === true) this.#drop();
    for (const change of changes) {
      // Every shard applies a drop.
      if (change.kind !== ChangeKind.drop || shard === 0) this.#add({ ...change, shard });
    }
    this.#tell();
    this.wake();
  }

  /** Has all shards close what the watches wait for. */
  wake(): void {
    if (this.#isNeeded) this.#closing ??= this.#close();
  }

  /** Notes that a raft snapshot has replaced a tree. @param lastVersion That of the new one. */
  restored(lastVersion: number): void {
    this.#newest = Math.max(this.#newest, lastVersion);
    this.#drop();
    this.#position = Math.max(this.#position, this.#config.replica.closedVersion);
  }

  /** Notes that other shards have taken the place of some. @param position The watches were told up to it. */
  resharded({ position, newestVersion }: { position: number; newestVersion: number }): void {
    this.#position = position;
    this.#newest = Math.max(this.#newest, newestVersion);
    this.#drop();
    this.#tell();
    this.wake();
  }

  /** Somebody watches, and a shard has applied more than the others have closed. */
  get #isNeeded(): boolean {
    return !this.#isStopped && this.#hub?.isWatched === true && this.#newest > this.#position;
  }

  #add(change: ShardChange): void {
    this.#waitingSizeBytes += sizeOf(change);
    if (this.#waitingSizeBytes > waitingSizeBytesMax) this.#drop();
    else this.#waiting.push({ ...change, envelope: change.envelope?.slice() });
  }

  /** Forgets all that waits. */
  #drop(): void {
    this.#waiting = [];
    this.#waitingSizeBytes = 0;
    this.#missedVersion = this.#newest;
  }

  /** Tells what nothing can come before any more. */
  #tell(): void {
    const { closedVersion } = this.#config.replica;
    if (closedVersion <= this.#position) return;
    const after = this.#position;
    this.#position = closedVersion;
    if (after < this.#missedVersion) this.#hub?.missed(after + 1);
    if (this.#waiting.length === 0) return this.#hub?.applied(noEntry);
    const isTold = ({ version }: AppliedChange) => version <= closedVersion;
    const changes = this.#waiting.filter(isTold);
    this.#waiting = this.#waiting.filter((change) => !isTold(change));
    for (const change of changes) this.#waitingSizeBytes -= sizeOf(change);
    // Who reads the trees finds the parts of a transaction in the order of the shards, too.
    changes.sort((left, right) => left.version - right.version || left.shard - right.shard);
    // An expiry is told with its value. Told sooner, it is forgotten at the next look at the index, which lacks it.
    const earliestDue = changes.reduce((due, change) => Math.min(due, dueOf(change)), Infinity);
    this.#hub?.applied({ changes, earliestDue });
  }

  /** Has all shards close what one of them has applied, again and again while that is needed. */
  async #close(): Promise<void> {
    const { clock } = this.#config;
    while (this.#isNeeded) {
      try {
        await this.#gate?.reach(this.#newest, { deadlineMs: clock.monotonicMs() + closeMsMax });
      } catch {
        // A shard has no leader. The changes wait.
        this.#hub?.stalled();
      }
      this.#tell();
      await clock.sleep(closePauseMs);
    }
    this.#closing = undefined;
  }
}

function sizeOf({ key, envelope }: AppliedChange): number {
  return changeSizeBytes + key.length + (envelope?.length ?? 0);
}

function dueOf({ envelope }: AppliedChange): number {
  return envelope === undefined ? Infinity : valueExpiry(envelope, 0, envelope.length);
}

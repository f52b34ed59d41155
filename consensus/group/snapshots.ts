/**
 * Raft snapshots of one group: this member gives its own to others, and installs theirs.
 *
 * To install one:
 *
 * 1. Nothing more is applied, and the core takes no entries.
 * 2. A base record goes into the log: "the log of this group begins after (index, term)". It counts only
 *    once the machine is there.
 * 3. The machine replaces its data with the raft snapshot, in one durable step.
 * 4. The core compares the snapshot with the old log. Then the log adopts the base, and applying resumes.
 *
 * | crash after | state at the next start                                             |
 * | ----------- | ------------------------------------------------------------------- |
 * | 1           | the old machine and the old log                                     |
 * | 2           | the old machine and the old log: the base record does not count     |
 * | 3           | the new machine; the base record counts, and the old log is skipped |
 *
 * @module
 */
import { errorText } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { SnapshotOffer } from "../raft/message.ts";
import type { Membership, NodeId } from "../raft/types.ts";
import type { GroupApply } from "./apply.ts";
import type { GroupPersistence } from "./persistence.ts";
import type { FetchedSnapshot, SnapshotFetcher } from "./snapshot_fetcher.ts";
import type { SnapshotRequest } from "./snapshot_wire.ts";
import type { GroupState } from "./state.ts";
import type { SnapshotSource } from "./state_machine.ts";
import { encodeWitnessHead } from "./witness_machine.ts";

/** A raft snapshot for another member, and the membership as of it. */
export interface GroupSnapshotSource extends SnapshotSource {
  readonly membership: Membership;
}

/** A fetch that has lasted this long is working: it is not blamed for the failure of the one before. */
const workingMs = 10_000;
/** A working fetch may wait this long for a chunk, over a slow link or for a retry. */
const chunkWaitMsMin = 2_000;

interface Fetching {
  readonly source: NodeId;
  readonly startMs: number;
  readonly abort: AbortController;
  done: Promise<void>;
  /** The time of the last chunk, and the last entry that its snapshot includes. */
  lastChunk?: { readonly atMs: number; readonly index: number };
}

/** Parts of a group that are stopped, or written through, while a raft snapshot is installed. */
interface Installing {
  readonly apply: GroupApply<unknown>;
  readonly persistence: GroupPersistence;
  /** Undefined if there are no other nodes. */
  readonly fetcher: Pick<SnapshotFetcher, "fetch"> | undefined;
}

export class GroupSnapshots {
  readonly #group: GroupState<unknown>;
  readonly #parts: Installing;
  /** Raft snapshots in use by other members. */
  readonly #held = new Set<{ readonly index: number }>();
  #fetching: Fetching | undefined;
  /** The last failure to fetch an offered snapshot, and the index of that offer. */
  #failure: { readonly reason: string; readonly index: number } | undefined;
  #isClosed = false;
  /** A raft snapshot is replacing the machine's data. */
  isInstalling = false;
  installedCount = 0;

  constructor(group: GroupState<unknown>, parts: Installing) {
    this.#group = group;
    this.#parts = parts;
  }

  /** The smallest index of the raft snapshots in use: their readers go on after it. `Infinity` for none. */
  get heldIndex(): number {
    let index = Infinity;
    for (const held of this.#held) index = Math.min(index, held.index);
    return index;
  }

  /** Why this member cannot get the snapshot that it needs. It ends once the member has caught up in any way. */
  get failure(): string | undefined {
    const { machine, clock, node } = this.#group;
    if (this.#failure === undefined || node.role === "leader") return undefined;
    const fetchingMs = clock.monotonicMs() - (this.#fetching?.startMs ?? Infinity);
    const isOver = machine.appliedIndex >= this.#failure.index || fetchingMs >= workingMs;
    return isOver ? undefined : this.#failure.reason;
  }

  /** Fetches a raft snapshot that a leader offers, as its log lacks what this member needs. */
  offered(offer: SnapshotOffer): void {
    if (this.#isClosed || this.isInstalling || this.#fetching?.source === offer.from) return;
    if (this.#isWorthFinishing(offer)) return;
    this.#fetching?.abort.abort();
    const fetching = this.#fetch(offer.from, offer.index);
    fetching.done = fetching.done.catch((error) =>
      this.#failed(error, offer, fetching.abort.signal)
    );
  }

  /** Gives up a fetch if this member leads now: nothing may keep it from applying. */
  review(): void {
    if (this.#group.node.role === "leader" && !this.isInstalling) this.#fetching?.abort.abort();
  }

  /** Gives up a fetch. An installation goes on. */
  giveUp(): void {
    if (!this.isInstalling) this.#fetching?.abort.abort();
  }

  /** See `RaftGroup.repair`. */
  async repair(source: NodeId): Promise<void> {
    const { node, machine } = this.#group;
    const { apply } = this.#parts;
    if (node.role === "leader") throw refused("this member leads");
    if (this.#isClosed || this.isInstalling) throw refused("another is in progress");
    this.#fetching?.abort.abort();
    // Else entries applied meanwhile would overtake every raft snapshot, for as long as others write.
    await apply.pause();
    try {
      await this.#fetch(source, machine.appliedIndex).done;
    } finally {
      apply.resume();
    }
  }

  /**
   * Returns a raft snapshot for another member: immutable until it is released.
   *
   * @throws {ConsensusError} `refused`. @throws {StorageError} if the machine cannot make it durable.
   */
  async serve({ indexMin, isWitness }: SnapshotRequest): Promise<GroupSnapshotSource> {
    const { machine } = this.#group;
    if (this.#isClosed || this.isInstalling) {
      throw refused("the group is closed or installing a snapshot");
    }
    if (isWitness) return this.#witnessSource();
    if (this.#group.isWitness) throw refused("a witness has no data");
    if (machine.durableIndex < indexMin) await machine.flush();
    const source = machine.snapshot();
    try {
      if (source.index < indexMin) throw refused(`it ends at ${source.index}, before ${indexMin}`);
      return this.#hold(source);
    } catch (error) {
      source.release();
      throw error;
    }
  }

  /** Gives up a fetch; waits for an installation. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#fetching?.abort.abort();
    await this.#fetching?.done.catch(() => {});
  }

  /**
   * Returns whether the fetch from another member goes on despite a leader's offer: it makes progress, and this
   * leader has the entries after it. Replicas have different files, so another source would mean starting over, and
   * frequent elections would let no fetch finish. The leader repeats its offer, which ends a fetch that stalls later.
   */
  #isWorthFinishing(offer: SnapshotOffer): boolean {
    const { clock, options } = this.#group;
    if (this.#fetching?.lastChunk === undefined || this.#fetching.abort.signal.aborted) {
      return false;
    }
    const { atMs, index } = this.#fetching.lastChunk;
    const silenceMsMax = Math.max(chunkWaitMsMin, options.electionTimeoutMs);
    return index >= offer.index && clock.monotonicMs() - atMs < silenceMsMax;
  }

  #hold(source: SnapshotSource): GroupSnapshotSource {
    const { index, term, head, parts } = source;
    const membership = this.#membershipAt(index);
    const held = { index };
    this.#held.add(held);
    return {
      index,
      term,
      head,
      parts,
      membership,
      read: (part, position, sizeBytes) => source.read(part, position, sizeBytes),
      release: () => {
        this.#held.delete(held);
        source.release();
      },
    };
  }

  /** A witness gets no data, only a place in the log that all data voters have passed. */
  #witnessSource(): GroupSnapshotSource {
    const { node, machine } = this.#group;
    const index = Math.min(node.safeIndex, machine.durableIndex);
    const term = node.termOf(index);
    if (term === undefined) throw refused(`entry ${index} is not in the log`);
    return this.#hold({
      index,
      term,
      head: encodeWitnessHead({ index, term }),
      parts: [],
      read: () => new Uint8Array(0),
      release: () => {},
    });
  }

  #membershipAt(index: number): Membership {
    const { log, groupId } = this.#group;
    const known = log.storedLog(groupId).memberships.filter((stored) => stored.index <= index);
    const last = known.at(-1);
    if (last === undefined) throw refused(`the membership as of ${index} is not known`);
    return last.membership;
  }

  #fetch(source: NodeId, indexMin: number): Fetching {
    const abort = new AbortController();
    const before = this.#fetching?.done ?? Promise.resolve();
    const startMs = this.#group.clock.monotonicMs();
    const fetching: Fetching = { source, startMs, abort, done: Promise.resolve() };
    fetching.done = before.catch(() => {})
      .then(() => this.#fetchOne(fetching, indexMin))
      .finally(() => {
        if (this.#fetching === fetching) this.#fetching = undefined;
      });
    this.#fetching = fetching;
    return fetching;
  }

  async #fetchOne(fetching: Fetching, indexMin: number): Promise<void> {
    const { groupId, machine, isWitness, node, clock } = this.#group;
    const { source, abort: { signal } } = fetching;
    const { fetcher } = this.#parts;
    signal.throwIfAborted();
    if (fetcher === undefined) {
      throw new ConsensusError("unreachable", "Cannot fetch: there are no other nodes");
    }
    const receive = (head: Uint8Array) => machine.receive(head);
    const onChunk = (index: number): void => {
      fetching.lastChunk = { atMs: clock.monotonicMs(), index };
    };
    const wish = { groupId, source, indexMin, isWitness, receive, onChunk };
    const fetched = await fetcher.fetch(wish, signal);
    try {
      if (signal.aborted || fetched.index < machine.appliedIndex || node.role === "leader") {
        await fetched.sink.abort();
        throw refused(`the raft snapshot ends at ${fetched.index}, which is out of date`);
      }
      await this.#install(fetched);
    } finally {
      await fetched.release();
    }
  }

  async #install({ index, term, membership, sink }: FetchedSnapshot): Promise<void> {
    const { groupId, node, clock, log, machine, logger } = this.#group;
    const { apply, persistence } = this.#parts;
    this.isInstalling = true;
    try {
      await apply.pause();
      await persistence.store({ kind: "base", groupId, index, term, membership });
      await sink.install();
      node.snapshotInstalled({ index, term, membership }, clock.monotonicMs());
      log.adoptBase(groupId, { index: machine.appliedIndex, term: machine.appliedTerm });
      this.installedCount++;
      logger.log("info", "raft_snapshot_installed", { groupId, index, term });
      // Before later entries are applied. Nobody here knows the results of the entries up to there.
      apply.passed(index);
    } catch (error) {
      // Nothing more is applied to a machine that may be neither the old one nor the new.
      if (isFatal(error)) this.#group.crash(error);
      throw error;
    } finally {
      this.isInstalling = false;
      apply.resume();
    }
  }

  #failed(error: unknown, { index }: SnapshotOffer, signal: AbortSignal): void {
    const { node, clock, logger, groupId } = this.#group;
    if (signal.aborted && error === signal.reason) return;
    if (isFatal(error)) return this.#group.crash(error);
    if (this.#isClosed) return;
    logger.log("warn", "raft_snapshot_failed", { groupId, reason: String(error) });
    this.#failure = { reason: errorText(error), index };
    node.snapshotFailed(clock.monotonicMs());
    this.#group.run();
  }
}

/** Returns whether the process cannot live with a failure. */
function isFatal(error: unknown): boolean {
  if (error instanceof StorageError) return error.code === "sync_failed";
  return !(error instanceof ConsensusError);
}

function refused(why: string): ConsensusError {
  return new ConsensusError("refused", `Cannot use a raft snapshot: ${why}`);
}

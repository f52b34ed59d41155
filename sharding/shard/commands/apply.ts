/**
 * Applies an entry of the log: its commands in order, each at its own version.
 *
 * Conditions are checked here, on the state after all earlier commands, and never before the log. So a
 * compare-and-set has no race, and every replica gets the same result.
 *
 * Invariants:
 *
 *  1. Same state and same entry give the same effects and the same results, everywhere, always.
 *  2. A command that does not answer `committed` has changed no user key. One that meets a lock of a
 *     transaction over several shards, or a shard that has ceded or is fenced, answers `blocked`, and leaves no trace.
 *  3. Each command takes the next version from base on, and a batch command one for each operation. They rise strictly
 *     over the log.
 *
 * @module
 */
import {
  finishSteps,
  isSteps,
  MalformedBytesError,
  type Steps,
  stepsOf,
} from "../../../storage/env/mod.ts";
import { EntryKind, type Horizons } from "../../../storage/mod.ts";
import { ChangeRecordBuilder } from "../model/change_record.ts";
import { applyBatch, type LoggedBatch } from "./batch.ts";
import {
  applyCommand,
  type CommandName,
  commandNames,
  commandPolicyOf,
  decodeCommand,
  type DecodedCommand,
  footprint,
} from "./command.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import {
  type AppliedResult,
  asClientResult,
  type CommandResult,
  readSizeOf,
} from "../model/command_result.ts";
import { hasOnlyClaims } from "./part.ts";
import { type AppliedChange, Commit } from "./commit.ts";
import { entryHeaderSizeBytes } from "./entry_header.ts";
import { type Following, isFollowing } from "./following.ts";
import { firstKey, hasKeys } from "./footprint.ts";
import { LeaseTally } from "./lease_tally.ts";
import { Locks } from "./locks.ts";
import type { ReplicaStore } from "../model/replica_store.ts";
import { type RequestIdentity, RequestMemory, requestTreeKey } from "../model/request_memory.ts";
import { initialLifecycle, type ShardLifecycle } from "./lifecycle.ts";
import type { LeaseWrite } from "../model/lease.ts";
import { isWriteFenced } from "../model/write_fence.ts";

const lengthSizeBytes = 4;

/** Commands applied since the start, by kind, and what became of them. A part with only claims counts as `claim`. */
export interface ApplyCounts extends Record<CommandName, number> {
  /** Commands whose condition or check did not hold. */
  conflict: number;
  /** Commands answered from the memory of requests, mismatches included. */
  remembered: number;
}

/** Outcome of an entry. */
export interface AppliedEntry {
  /** Version of the last command. */
  readonly lastVersion: number;
  /** One per command, in order; none if they were not wanted. */
  readonly results: AppliedResult[];
  /** True if changes were not collected, or were discarded. */
  readonly lacksChanges: boolean;
  /** Those of the replica from now on. */
  readonly horizons: Horizons;
  /** The versions that a restore has given up, from now on. */
  readonly abandoned: AbandonedSpan | undefined;
  /** The place in the archive that the cluster follows, from now on. */
  readonly following: Following | undefined;
  /** That of the replica from now on. */
  readonly lifecycle: ShardLifecycle;
  /** Earliest expiry among the values that were written; `Infinity` if none expires. */
  readonly earliestDue: number;
  /** Writes of the records of leases, if there were any. */
  readonly leaseWrites?: readonly LeaseWrite[];
}

/** Applies entries to one tree. */
export class Applier {
  readonly locks = new Locks();
  readonly #store: ReplicaStore;
  readonly #commit: Commit;
  readonly #changes: ChangeRecordBuilder;
  readonly #memory: RequestMemory;
  readonly #counts = Object.fromEntries(
    [...commandNames, "conflict", "remembered"].map((name) => [name, 0]),
  ) as unknown as ApplyCounts;
  /** Names that the current entry adds to the counts, once it is applied. */
  readonly #counted: (keyof ApplyCounts)[] = [];

  /** @param options.isShared Set if there may be other shards. */
  constructor(store: ReplicaStore, { isShared = false }: { readonly isShared?: boolean } = {}) {
    this.#memory = new RequestMemory(store);
    this.#changes = new ChangeRecordBuilder((treeKey, version, record) => {
      store.write(treeKey, version, EntryKind.value, record, 0, record.length);
    });
    this.#store = store;
    this.#commit = new Commit(store, this.#changes, this.locks);
    this.#commit.isShared = isShared;
    this.#commit.leaseTally = new LeaseTally(store);
  }

  /** Counts since the start. */
  get counts(): Readonly<ApplyCounts> {
    return this.#counts;
  }

  /** The version of the command, or the operation of a batch, that is being applied. */
  get version(): number {
    return this.#commit.version;
  }

  /** Forgets what it has derived from the tree, which a snapshot has replaced. */
  restored(): void {
    this.#commit.leaseTally?.forget();
  }

  /** Frees the changes that the current entry has collected, and collects no more. */
  discardChanges(): void {
    this.#commit.observed?.splice(0);
    this.#commit.observed = undefined;
  }

  /** Applies an entry without a pause. */
  apply(...entry: Parameters<Applier["applyInSteps"]>): AppliedEntry {
    return finishSteps(this.applyInSteps(...entry));
  }

  /**
   * Applies an entry. No other entry may begin before this one has ended.
   *
   * @param payload Header and commands, as `consensus` frames them. Not modified, not kept.
   * @param options.base Version of the first command, from the header.
   * @param options.horizons Those of the replica.
   * @param options.abandoned That of the replica.
   * @param options.following That of the replica.
   * @param options.lifecycle That of the replica.
   * @param options.changes Receives the changes of the entry, if a watch wants them.
   * @param options.wantsResults True by default.
   * @throws {MalformedBytesError} if it is no entry: the log's checksums have ruled that out.
   * @throws {StorageError} What reading the tree throws. The caller takes back the writes of the entry.
   */
  *applyInSteps(
    payload: Uint8Array,
    options: {
      readonly base: number;
      readonly horizons: Horizons;
      readonly abandoned?: AbandonedSpan;
      readonly following?: Following;
      readonly lifecycle?: ShardLifecycle;
      readonly changes?: AppliedChange[];
      readonly wantsResults?: boolean;
    },
  ): Steps<AppliedEntry> {
    const { base, horizons, abandoned, following, lifecycle = initialLifecycle, changes } = options;
    const commit = this.#commit;
    this.locks.check(this.#store);
    commit.horizons = horizons;
    commit.abandoned = abandoned;
    commit.following = following;
    commit.lifecycle = lifecycle;
    commit.earliestDue = Infinity;
    commit.leaseWrites = undefined;
    commit.observed = changes;
    commit.declaredRuleCount = 0;
    this.#counted.length = 0;
    let results: AppliedResult[] | undefined;
    try {
      results = yield* this.#applyCommands(payload, base, options.wantsResults !== false);
    } finally {
      if (results === undefined) {
        this.#changes.discard();
        commit.leaseTally?.forget();
      }
      this.locks.endEntry();
    }
    for (const name of this.#counted) this.#counts[name]++;
    this.#counts.retention += commit.declaredRuleCount;
    if (payload.length <= entryHeaderSizeBytes) {
      throw new MalformedBytesError("An entry has no command");
    }
    this.#changes.flush();
    const lacksChanges = commit.observed === undefined;
    // An idle shard must not keep the values of its last entry.
    commit.observed = undefined;
    return {
      lacksChanges,
      lastVersion: commit.version,
      results,
      horizons: commit.horizons,
      abandoned: commit.abandoned,
      following: commit.following,
      lifecycle: commit.lifecycle,
      earliestDue: commit.earliestDue,
      leaseWrites: commit.leaseWrites,
    };
  }

  *#applyCommands(
    payload: Uint8Array,
    base: number,
    wantsResults: boolean,
  ): Steps<AppliedResult[]> {
    const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
    const results: AppliedResult[] = [];
    let position = entryHeaderSizeBytes;
    this.#commit.version = base - 1;
    while (position < payload.length) {
      if (payload.length - position < lengthSizeBytes) {
        throw new MalformedBytesError("An entry ends inside the length of a command");
      }
      const start = position + lengthSizeBytes;
      position = start + view.getUint32(position, true);
      if (position > payload.length) {
        throw new MalformedBytesError("An entry ends inside a command");
      }
      this.#commit.version++;
      if (this.#commit.meter.isDue(position - start)) yield;
      const work = this.#applyCommand(decodeCommand(payload, start, position));
      const result = isSteps(work) ? yield* work : work;
      if (wantsResults) results.push(result);
    }
    return results;
  }

  /** Returns steps only if it may have to pause: a generator for each put would be costly. */
  #applyCommand(
    { command, request, writer }: DecodedCommand,
  ): AppliedResult | Steps<AppliedResult> {
    const commit = this.#commit;
    commit.writer = writer;
    commit.request = request;
    this.#counted.push("part" in command && hasOnlyClaims(command.part) ? "claim" : command.kind);
    if (command.kind === "batch") return this.#applyBatch(command);
    // These copy entries of other trees as they are.
    if (command.kind === "import" || command.kind === "reshard") commit.leaseTally?.forget();
    if (commit.lifecycle.cededAt > 0 && !commandPolicyOf(command).runsWhenCeded) {
      return { outcome: "blocked" };
    }
    if (isFollowing(commit.following) && hasKeys(footprint(command))) return refusalOf(command);
    return request === undefined ? this.#evaluate(command) : this.#applyOnce(command, request);
  }

  #applyBatch(batch: LoggedBatch): Steps<AppliedResult> {
    const commit = this.#commit;
    const takesWrites = commit.lifecycle.cededAt === 0 && !isFollowing(commit.following);
    return applyBatch(batch, {
      commit,
      memory: this.#memory,
      evaluate: (command) => takesWrites ? this.#evaluate(command) : { outcome: "blocked" },
      count: (name) => this.#counted.push(name),
    });
  }

  /** Applies a command, unless the result of its request is remembered. */
  *#applyOnce(command: DecodedCommand["command"], request: RequestIdentity): Steps<AppliedResult> {
    // The outcome of an attempt is asked for beside that key. A part with claims may begin with another.
    const key = command.kind === "decide" ? command.attempt.firstKey : firstKey(footprint(command));
    const treeKey = requestTreeKey(key, request);
    const { version } = this.#commit;
    const remembered = this.#memory.recall(treeKey, request, version);
    if (command.kind === "decide") {
      return yield* this.#decide(command, { treeKey, request, remembered });
    }
    if (remembered !== undefined) {
      this.#counted.push("remembered");
      this.#commit.meter.add(readSizeOf(remembered));
      return remembered;
    }
    const result = yield* stepsOf(this.#evaluate(command));
    if (result.outcome === "blocked" || result.outcome === "unclaimed") return result;
    this.#memory.remember(treeKey, request, { version, result: asClientResult(result) });
    return result;
  }

  /** Decides a transaction over several shards, unless another attempt has. Lets its own locks here go. */
  *#decide(
    command: Extract<DecodedCommand["command"], { kind: "decide" }>,
    { treeKey, request, remembered }: {
      readonly treeKey: string;
      readonly request: RequestIdentity;
      readonly remembered: CommandResult | undefined;
    },
  ): Steps<AppliedResult> {
    const { store, version, locks } = this.#commit;
    const { name } = command.attempt;
    // A round may have decided the request in another shard. Its record arrives when the lock is settled.
    const isInRound = locks.holdsRequest(request);
    const result: AppliedResult = remembered !== undefined
      ? { outcome: "decided", isOwn: false, result: remembered }
      : isInRound || isWriteFenced(this.#commit.lifecycle)
      ? { outcome: "blocked" }
      : yield* stepsOf(applyCommand(command, this.#commit));
    yield* locks.remove(name, { store, version });
    if (result.outcome === "decided" && result.isOwn) {
      this.#memory.remember(treeKey, request, { version, result: result.result, attempt: name });
    }
    return result;
  }

  #evaluate(command: DecodedCommand["command"]): AppliedResult | Steps<AppliedResult> {
    const { locks, lifecycle, version } = this.#commit;
    if (isWriteFenced(lifecycle) && !commandPolicyOf(command).runsWhenFenced) {
      return { outcome: "blocked" };
    }
    if (
      locks.size > 0 && !commandPolicyOf(command).handlesLocks &&
      locks.isBlocked(footprint(command), "", version)
    ) {
      return { outcome: "blocked" };
    }
    const work = applyCommand(command, this.#commit);
    return isSteps(work) ? this.#countAfter(work) : this.#count(work);
  }

  *#countAfter(work: Steps<AppliedResult>): Steps<AppliedResult> {
    return this.#count(yield* work);
  }

  #count(result: AppliedResult): AppliedResult {
    if (result.outcome === "condition_failed" || result.outcome === "check_failed") {
      this.#counted.push("conflict");
    }
    return result;
  }
}

/** Returns the answer to a client's command that was on its way when the shard began to follow an archive. */
function refusalOf(command: DecodedCommand["command"]): AppliedResult {
  if (commandPolicyOf(command).commitPhase !== "none") return { outcome: "blocked" };
  const reason = "Cannot write: the cluster has just begun to follow an archive";
  return { outcome: "invalid", key: "", reason };
}

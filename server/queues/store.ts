/**
 * What the queue engine needs from its node and from the caller of an operation.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type {
  Command,
  CommandResult,
  Database,
  RequestIdentity,
  ShardMap,
  SnapshotHold,
  Watch,
  WatchRequest,
} from "../node/mod.ts";
import { versionNever } from "../formats/times.ts";
import type { LeaseGrace } from "./grace.ts";

/** Every change of a job is one of these. */
export type Transaction = Extract<Command, { readonly kind: "transaction" }>;

/** The result of a command that was applied. */
export type Committed = Extract<CommandResult, { readonly outcome: "committed" }>;

/** The reads of a database, which may be in another thread. */
export interface QueueDatabase
  extends Pick<Database, "get" | "getNow" | "scan" | "count" | "fresh" | "reach" | "versionNow"> {
  hold(...request: Parameters<Database["hold"]>): SnapshotHold | Promise<SnapshotHold>;
  watch(request: WatchRequest): Watch | Promise<Watch>;
}

/** Options of {@linkcode QueueStore.submit}. */
export interface CommitOptions {
  readonly request?: RequestIdentity;
  /**
   * A `write` may add data. A `move` only changes the state of a job, and has a deadline of its own. `maintenance` is
   * a move that is due whoever asks, so it needs no permission.
   */
  readonly purpose: "write" | "move" | "maintenance";
  /** False for a move that stores a payload outside its queue, where indexes must be able to read it. */
  readonly isVerbatim?: boolean;
  readonly label?: string;
  /** The keys of the caller's own mutations. Any other item that the command writes is a job. */
  readonly callerKeys?: ReadonlySet<string>;
}

/** A reservation for jobs that are read and written again (`job_memory.ts`). */
export interface MoveMemory extends Disposable {
  /** The most bytes that may be read without it. */
  readonly uncountedBytes: number;
  /** Sets the bytes of jobs that it covers. If that needs a wait, it throws an error that `retrying` handles. */
  needForMove(sizeBytes: number, options?: { readonly isReturned: boolean }): void;
  tryForMove(sizeBytes: number): boolean;
  retrying<Result>(work: () => Promise<Result>): Promise<Result>;
}

/** The database as one caller may use it. The caller's permission on the queue has been checked. */
export interface QueueStore {
  readonly database: QueueDatabase;
  readonly clock: Clock;
  readonly grace: LeaseGrace;
  /** Counts the entries that the caller has had scanned. */
  readonly usage?: { scanned(count: number): void };
  readonly shardMap: ShardMap;
  readonly valueSizeBytesMax: number;
  /** Most bytes of jobs that one scan reads. */
  readonly pageSizeBytesMax: number;
  /** The same for jobs that are then written again, as by a take. */
  readonly movedSizeBytesMax: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** The time for a read or a move that has a deadline of its own. It outlasts an election. */
  readonly stepMs: number;
  /** The same object for all stores that have the same permissions and write under the same name. */
  readonly caller: object;
  /** Names the caller in the list of snapshots. */
  readonly owner: string;
  /** Returns an empty reservation, which may outlive the caller's request. */
  moveMemory(deadlineMs: number): MoveMemory;
  mayWrite(key: string): boolean;
  submit(command: Command, options: CommitOptions): Promise<CommandResult>;
  /** Returns the error for a transaction that was not applied. */
  errorOf(result: Exclude<CommandResult, Committed>, key?: string): Error;
  /** Called when an invariant fails in work that no caller waits for. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * Returns the identity of one attempt of a request that plans again after a failed check. Failures are remembered too,
 * so a retry of the request passes through the same attempts, and ends at the one that committed.
 */
export function attemptOf(
  request: RequestIdentity | undefined,
  attempt: number,
): RequestIdentity | undefined {
  if (request === undefined || attempt === 0) return request;
  const id = request.id.slice();
  id[8] ^= attempt;
  id[9] ^= attempt >>> 8;
  return { ...request, id };
}

/** Returns a transaction that cannot commit. With an identity, it returns the result that is remembered beside a key. */
export function probeOf(key: string): Transaction {
  return {
    kind: "transaction",
    checks: [{ key, version: versionNever }],
    mutations: [{ op: "delete", key }],
    reads: [],
  };
}

/** Returns a key that depends only on the request. A request is remembered beside its first key, which is then this. */
export function anchorOf(prefix: string, { id }: RequestIdentity, at = 0): string {
  return `${prefix}put-${id.subarray(0, 8).toHex()}-${at}`;
}

/** Returns mutations that put numbers into the remembered result of a transaction. They leave `key` without a value. */
export function remembering(key: string, numbers: readonly number[]): Transaction["mutations"] {
  return numbers.flatMap((operand) => [{ op: "max", key, operand }, { op: "delete", key }]);
}

/**
 * The interface between the server and the data: client operations on keys.
 *
 * Keys are latin1 strings, one character a byte, without the tree's tag. Versions are microseconds
 * since the Unix epoch, strictly rising from commit to commit.
 *
 * A caller may keep every object that it gets, and must not modify it. It must not change an object
 * that it has passed in before the call's promise settles: a command may be offered again.
 *
 * @module
 */
import type { Catalog } from "../../../storage/mod.ts";
import type { RoleSource } from "./serving_role.ts";
import type { LinkedSite } from "../conflicts/site.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import type { Command } from "../commands/command.ts";
import type { CommandResult } from "../model/command_result.ts";
import type { Condition } from "../commands/kind.ts";
import type { Edit } from "../commands/edit.ts";
import type { Mutation } from "../commands/mutation.ts";
import type { KeyRange } from "../model/key_codec.ts";
import type { ConflictPage, ConflictQuestion } from "../conflicts/conflicts.ts";
import type { FieldValue } from "../documents/fields.ts";
import type { Query, Rank } from "../documents/language.ts";
import type { RequestIdentity, RetryScope } from "../model/request_memory.ts";
import type { RetentionTerm } from "../model/retention_rules.ts";
import type { NewValue, StoredValue } from "../model/value.ts";
import type { Attribution } from "../model/origin.ts";
import type { ItemRoles, RoleFlags } from "../model/item_role.ts";
import type { TotalsState } from "./totals_state.ts";
import type { Plan, PlanWishes } from "./query_plan.ts";
import type { LeasePage, LeaseQuestion, LeaseRequest, LeaseResult } from "./leases.ts";
import type { CommitsPage, CommitsQuestion, WritesPage, WritesQuestion } from "./past_writes.ts";

export type {
  Command,
  CommandResult,
  Condition,
  KeyRange,
  NewValue,
  RequestIdentity,
  RetentionTerm,
  StoredValue,
};
export type { Mutation };
export type { Check } from "../commands/check.ts";

/** Client operations on keys. Every call may reject with a `ShardError`. */
export interface Database extends RoleSource {
  /** The versions that a restore has given up, if there was one. All calls refuse them. */
  readonly abandoned: AbandonedSpan | undefined;
  /** True while this node has heard of no shard, so that `abandoned` may be missing. */
  readonly isRestoreUnknown?: boolean;
  /** The scope in which the cluster executes writes; undefined while it accepts none. */
  readonly retryScope?: RetryScope;
  /** True while a batch that protocol 19 has numbered may still be retried. */
  readonly hasLegacyBatches?: boolean;
  /** Defined once the cluster has had a link, and either has protocol version 20 or data that tags its sessions. */
  readonly site?: LinkedSite;
  /**
   * The time as versions have it, by this node; on a standby, that of its data. The version of a read is no clock: it
   * may stand still while nobody writes.
   */
  readonly versionNow: number;
  /** True on a standby, where `versionNow` does not run by itself. */
  readonly isStill?: boolean;
  /** True on a standby, and on a node without keys, which may have missed that its cluster became one. */
  readonly mayFollow?: boolean;
  /** Reads one key. */
  get(key: string, options: ReadOptions): Promise<GetResult>;
  /**
   * Reads one key, linearizably and without waiting. Undefined if a node has to be asked or the read fails:
   * `get` does it then, or says why not.
   */
  getNow(key: string): GetResult | undefined;
  /** Reads several keys at one version. */
  getMany(
    keys: readonly string[],
    options: ReadOptions,
  ): Promise<{ values: readonly (StoredValue | undefined)[]; version: number }>;
  /** Returns the recent total size of some keys' values. Those of an unavailable shard count as empty. */
  measure(keys: readonly string[], options: MeasureOptions): Promise<number>;
  /** Reads a part of a range. A long read lets other requests run in between. */
  scan(range: KeyRange, options: ScanOptions): Promise<ScanResult>;
  /** Counts the keys of a range. */
  count(range: KeyRange, options: ReadOptions): Promise<{ count: number; version: number }>;
  /** Reads, counts or groups the entries of a range that meet conditions. It lets other requests run in between. */
  query(range: KeyRange, options: QueryOptions): Promise<QueryResult>;
  /** Returns the catalog of all shards as one. It has every declaration that such a read would see. */
  catalog(options: Pick<ReadOptions, "deadlineMs" | "freshness">): Promise<Catalog>;
  /** Runs one of {@linkcode RangeReadTypes} at one version. */
  read<Name extends RangeReadName>(
    name: Name,
    request: RangeRequest<Name>,
    options: RangeReadOptions,
  ): Promise<RangeResult<Name>>;
  /** Runs one command. Resolves once it is durable and applied. */
  run(command: Command, options: WriteOptions): Promise<CommandResult>;
  /** Grants, renews, inspects or revokes a lease. Writes attach keys by the `lease` of their values. */
  lease(request: LeaseRequest, options: Pick<WriteOptions, "deadlineMs">): Promise<LeaseResult>;
  /** Runs operations independently of each other, except that those on one key keep their order. */
  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]>;
  /** Returns for each operation of a batch the index of its numbering; undefined if its shard is unavailable. */
  chooseNumberings(
    numberings: Numberings,
    options: Pick<ReadOptions, "deadlineMs">,
  ): Promise<readonly (number | undefined)[]>;
  /** Returns for each operation whether it has a recorded result; undefined if its shard is unavailable. */
  hasResults(
    operations: readonly NumberedOperation[],
    options: Pick<ReadOptions, "deadlineMs">,
  ): Promise<readonly (boolean | undefined)[]>;
  /**
   * Holds a snapshot.
   *
   * @throws {ShardError} `version_vacuumed` if its version is not kept any more; `version_to_come`
   * if it is above the newest.
   */
  hold(holder: SnapshotHolder, options?: HoldOptions): SnapshotHold;
  /** Returns the version that such a read would see, to hold it. A number if no node is asked. */
  fresh(
    options: Pick<ReadOptions, "deadlineMs" | "freshness"> & ReadScope,
  ): number | Promise<number>;
  /** Waits until no commit can come at or below a version any more. */
  reach(version: number, options: { readonly deadlineMs: number } & ReadScope): Promise<void>;
  /** Returns the versions of a key that are still kept. */
  history(key: string, options: HistoryOptions): Promise<KeyHistory>;
  /**
   * Opens a watch. Where its `from` is vacuumed, the first batch is a reset.
   *
   * @throws {ShardError} `overloaded`, `version_to_come`.
   */
  watch(request: WatchRequest): Watch;
  /** Returns the times for which versions are kept. The command `retention` sets them. */
  retention(): RetentionView;
  /** Returns everything that keeps old versions, oldest version first. */
  holders(): readonly Holder[];
  /** Ends a hold. Returns false if there is none of that id, or it cannot be ended. */
  releaseHolder(id: string): boolean;
}

/** The reads of `Database.read`. Requests and results are plain data and may contain bytes. */
export interface RangeReadTypes {
  /** A page of the lost writes of linked keys. The command `resolve` decides about one. */
  conflicts: { request: ConflictQuestion; result: ConflictPage };
  /** A page of the open leases. */
  leases: { request: LeaseQuestion; result: LeasePage };
  /** A page of the retained writes. */
  writes: { request: WritesQuestion; result: WritesPage };
  /** A page of the retained commits. */
  commits: { request: CommitsQuestion; result: CommitsPage };
  /** The keys that last took some values of unique indexes. */
  claimOwners: {
    request: { readonly names: readonly string[] };
    result: readonly (readonly [name: string, owner: string])[];
  };
}

/** The name of a range read. */
export type RangeReadName = keyof RangeReadTypes;

/** The request of a range read. It always has a range, which access filtering narrows. */
export type RangeRequest<Name extends RangeReadName> = RangeReadTypes[Name]["request"] & {
  readonly range: KeyRange;
};

/** The result of a range read. */
export type RangeResult<Name extends RangeReadName> = RangeReadTypes[Name]["result"];

/** Options of a range read. */
export type RangeReadOptions = Pick<ReadOptions, "deadlineMs" | "freshness" | "at" | "onStep">;

/** Options of a write. */
export interface WriteOptions {
  /** Time on the monotonic clock until which the write may wait for its place in the log. */
  readonly deadlineMs: number;
  /** Set if the client wants the answer to be remembered. */
  readonly request?: RequestIdentity;
  /** Name of the client's token, for the change record; empty without tokens. */
  readonly writer?: string;
  /** One line that the history shows beside the writer. */
  readonly label?: string;
  /** The roles of the values that are written under the names of queue items; `job` by default. */
  readonly roles?: ItemRoles;
  /** Set if the values are old ones, as in a restore. Indexes then refuse none for its content type. */
  readonly isVerbatim?: boolean;
  /**
   * Only for a transaction without range checks. It is `invalid`, and has no effect, if the values that it reads are
   * larger, or if it bypasses the log and they are not in this node's memory. Through the log, they may still grow.
   */
  readonly budgetBytes?: number;
  /**
   * Returns the error for a command that must not be applied now; the same one each time. It fails with that, unless
   * it is the repeat of a request whose answer is remembered.
   */
  readonly refusalOf?: (command: Command) => Error | undefined;
}

/** Options of a batch. */
export interface BatchOptions extends WriteOptions {
  /** Freshness of the gets that no write of the batch comes before. */
  readonly freshness?: Freshness;
  /** For a batch of several gets and no writes. If their values exceed this size, it returns no results. */
  readonly budgetBytes?: number;
  /** With `request`: the rising positions from which the operations' identities follow. By default, their indexes. */
  readonly positions?: readonly number[];
}

/** The identity of an operation of a batch, and the key beside which its record is stored. */
export interface NumberedOperation {
  readonly key: string;
  readonly request: RequestIdentity;
}

/**
 * The operations of a batch, numbered by position, then as protocol 19 does with this node's settings, and then with
 * other settings, which may leave some out.
 */
export type Numberings = readonly [
  readonly NumberedOperation[],
  ...(readonly (NumberedOperation | undefined)[])[],
];

/**
 * Keys that will be read; all keys by default. Only their shards close the version of the read: to hold or watch
 * other keys at it, `reach` it first.
 */
export interface ReadScope {
  readonly range?: KeyRange;
  /** In place of a range. */
  readonly keys?: readonly string[];
}

/** Options of a read. */
export interface ReadOptions {
  /** Linearizable by default. Without effect beside `snapshot` or `at`. */
  readonly freshness?: Freshness;
  /** Time on the monotonic clock until which the read may wait. */
  readonly deadlineMs: number;
  /** Reads this snapshot instead of the newest state. */
  readonly snapshot?: SnapshotHold;
  /**
   * Reads the state at this version: `version_vacuumed` below the kept versions, `version_to_come`
   * ahead of the clock. Not together with `snapshot`.
   */
  readonly at?: number;
  /** Called at the pauses of a long scan or count. An error that it throws ends the read. */
  onStep?(sizeBytes: number): void;
}

/** Options of {@linkcode Database.measure}. */
export interface MeasureOptions {
  readonly deadlineMs: number;
  /** Measuring ends at this total. */
  readonly sizeBytesMax: number;
}

/** Freshness of a read. */
export interface Freshness {
  /**
   * `linearizable` sees everything that was acknowledged before; `bounded` at least everything up to
   * `maxStalenessMicros` ago; `eventual` the state of this node.
   */
  readonly kind: "linearizable" | "bounded" | "eventual";
  readonly maxStalenessMicros?: number;
  /** Highest version that the client has seen: no read looks below it. */
  readonly sessionVersion?: number;
}

/** Value of one key, and the version at which it was read. */
export interface GetResult {
  readonly value: StoredValue | undefined;
  readonly version: number;
  /** True if it has lost writes. Undefined if it was never linked, or at a version that only a rule keeps. */
  readonly hasConflicts?: boolean;
}

/** Options of a read of a range. */
export interface ScanOptions extends ReadOptions {
  /** Most entries to return, from 1. */
  readonly limit: number;
  /** Most bytes of keys and values to return, though always one entry; default 16 MiB. */
  readonly sizeBytesMax?: number;
  /** Reads from the end of the range to its start. */
  readonly reverse?: boolean;
  /** Leaves `bytes` empty. */
  readonly keysOnly?: boolean;
  /** Sets `owner` and the `RoleFlags` in the entries. A replica before peer protocol 16 ignores it. */
  readonly withOwners?: boolean;
}

/** A part of a range. */
export interface ScanResult {
  readonly entries: readonly StoredEntry[];
  /** Set if there are more entries after the last one. */
  readonly hasMore: boolean;
  readonly version: number;
}

/** Options of a query. */
export interface QueryOptions extends ScanOptions, Pick<PlanWishes, "index" | "isExplained"> {
  readonly query: Query;
  /** Most entries to return; 0 only counts. */
  readonly limit: number;
  /** Most bytes of entries, though always one, or of the values of groups. */
  readonly sizeBytesMax: number;
  /** Reads from the end of the range to its start. Not with an order. */
  readonly reverse?: boolean;
  /** With an order: only entries behind this one match. */
  readonly afterKey?: string;
  /** Without `afterKey`: only entries behind this place match. No entry need be there. */
  readonly after?: Rank;
  /** The keys that its client may read, as ranges that lie apart. It examines no entry of another key. */
  readonly within?: readonly KeyRange[];
  /** The query stops once it has examined more entries. */
  readonly examinedCountMax: number;
  /** It also stops after the round in which it has examined more bytes. */
  readonly examinedBytesMax?: number;
  /** Set if a count that `examinedCountMax` stops is used as a sample of the first keys. */
  readonly isSample?: boolean;
  /** Hears of the memory that the query needs now. It may throw to end the query. */
  onStep?(sizeBytes: number): void;
}

/** The answer to a query. */
export interface QueryResult extends ScanResult {
  /** With an order: the place of the last entry. */
  readonly lastRank?: Rank;
  /** In the order of their values. */
  readonly groups: readonly { readonly value: FieldValue; readonly count: number }[];
  /** Of a query with totals, in the order of their group values. */
  readonly totals?: TotalsState;
  readonly examinedCount: number;
  /** The size of the examined entries, for statistics. */
  readonly examinedBytes?: number;
  readonly matchedCount: number;
  /** Of a validation: the values that are not valid JSON. */
  readonly invalidCount?: number;
  /** The bound that has stopped it; undefined if the answer is whole. */
  readonly stoppedBy: "examined" | "groups" | "digits" | "unpaired" | undefined;
  /** If it was stopped, in the order of keys: the entries are all matches up to this key, if it has come to one. */
  readonly reached: string | undefined;
  /** One for each lane. */
  readonly plans: readonly Plan[];
}

/** A value with its key. */
export interface StoredEntry extends StoredValue, RoleFlags {
  readonly key: string;
  /** Set if a query has established that the value is a document, so that nobody has to validate it again. */
  readonly isDocument?: boolean;
  /** With `withOwners`: the other cluster that wrote the value, unless the key has a home. */
  readonly owner?: string;
}

/** One operation of a batch. */
export type BatchOperation =
  | { readonly op: "get"; readonly key: string }
  | {
    readonly op: "set";
    readonly key: string;
    readonly value: NewValue;
    readonly condition?: Condition;
  }
  | { readonly op: "delete"; readonly key: string; readonly condition?: Condition }
  /** Writes `key`, and no key of another operation. */
  | { readonly op: "transaction"; readonly key: string; readonly command: Command }
  /** The result has the new number, or 1 or 0 for a `touch`. */
  | Extract<Mutation, { readonly op: "add" | "min" | "max" | "touch" }>
  | Edit;

/** Result of one operation of a batch. */
export type BatchOperationResult =
  | { readonly kind: "read"; readonly result: GetResult }
  /** Also the result of a get that went through the log and found no answer. */
  | { readonly kind: "write"; readonly result: CommandResult }
  /** This operation alone has failed, with a `ShardError`. */
  | { readonly kind: "failed"; readonly error: unknown };

/** A snapshot: the state at one version, which VACUUM keeps until the hold is released. */
export interface SnapshotHold {
  /** Names the hold for operators. */
  readonly id: string;
  /** All commits up to this version are seen. */
  readonly version: number;
  /** Set once an operator has ended the hold: reads are refused with `version_vacuumed`. */
  readonly isEnded: boolean;
  /** Releases the hold. A second call does nothing. */
  release(): void;
}

/** Options of a hold. */
export interface HoldOptions extends ReadScope {
  /** The newest version by default. */
  readonly version?: number;
  /** Set if shards need not have closed the version yet. Then each reader has to reach it for its keys. */
  readonly isEarly?: boolean;
  /** Set if change records will be read too: the watermark decides how long those are kept. */
  readonly readsChanges?: boolean;
  /** Called once, if an operator or a change of the replica ends the hold before it was released. */
  onEnded?(isByOperator?: boolean): void;
}

/** Owner of a snapshot, as an operator sees it. */
export interface SnapshotHolder {
  readonly kind: "cursor" | "stream" | "read" | "export" | "backup" | "watch" | "copy" | "link";
  /** Name of a token, or an address. */
  readonly owner: string;
}

/** A reason for which VACUUM keeps old versions. */
export interface Holder {
  /** Names the holder. Retentions, archives and links cannot be released. */
  readonly id: string;
  /** A kind of snapshot, or the retention of the node or of a rule. */
  readonly kind: SnapshotHolder["kind"] | "retention" | "rule";
  readonly owner: string;
  /** Oldest version that it keeps readable. */
  readonly version: number;
  /** Time since the hold began; undefined for retentions, archives and links. */
  readonly ageMs: number | undefined;
  /** Set if this holder alone keeps the watermark from moving on. */
  readonly isHoldingBack: boolean;
}

/** Retention of versions. */
export interface RetentionView {
  /** Retention of keys without a rule, in microseconds of versions. */
  readonly retentionMicros: number;
  /** Oldest version at which keys without a rule can be read. */
  readonly oldestVersion: number;
  /** In order of their prefixes. */
  readonly rules: readonly RetentionRuleView[];
}

/** A retention rule. */
export interface RetentionRuleView {
  /** Beginning of the keys that the rule is for. */
  readonly prefix: string;
  /** Set if the prefix is a pattern. */
  readonly pattern?: { readonly head: string; readonly tail: string };
  readonly term: RetentionTerm;
  /** Oldest version at which those keys can be read. */
  readonly oldestVersion: number;
}

/** Options of a read of a key's history. */
export interface HistoryOptions {
  readonly deadlineMs: number;
  /** Linearizable by default. */
  readonly freshness?: Freshness;
  /** Most versions to return, from 1; fewer if their values come to more than `sizeBytesMax`. */
  readonly limit: number;
  /** 16 MiB by default. */
  readonly sizeBytesMax?: number;
  /** Returns only versions older than this one. */
  readonly before?: number;
  /** Leaves the values' `bytes` empty. */
  readonly withoutValues?: boolean;
}

/** Versions of a key that are still kept. */
export interface KeyHistory {
  /** Newest first. */
  readonly versions: readonly KeyVersion[];
  /** Set if there are older ones. */
  readonly hasMore: boolean;
  /** Versions older than this may be gone. */
  readonly oldestVersion: number;
  /** All commits up to this version were looked at. */
  readonly version: number;
}

/** Change of a key at one version. */
export interface KeyVersion extends Attribution {
  readonly version: number;
  readonly kind: "set" | "delete" | "expire" | "drop";
  /** Value of a `set`. */
  readonly value: StoredValue | undefined;
}

/** Options of a watch. */
export interface WatchRequest {
  readonly range: KeyRange;
  /** The keys that its client may read. It has no event of another key. */
  readonly within?: readonly KeyRange[];
  /** Begins after this version, which the shards of the range have closed; after the newest by default. */
  readonly from?: number;
  /** Ends the watch if it may have news that wait for another shard. Its consumer then reads the keys. */
  readonly isImpatient?: boolean;
  /** Adds the value before to each event; to an `expire` the value whose time has passed. */
  readonly withPrevious: boolean;
  /** Adds a `conflict` for each commit in which a write of a key has lost. */
  readonly withConflicts?: boolean;
  /** Time between reports of progress while nothing happens, from 1; 5,000 by default. */
  readonly progressMs?: number;
  /** Owner of the watch, for operators. */
  readonly owner: string;
  /** Identifies a connection that may carry many watches, so that others get their turn at a large commit. */
  readonly connection?: string;
  /** Tells whether its client has unread output, so that a large commit would be read in vain. */
  readonly isCongested?: () => boolean;
}

/** An open watch. Must be closed. */
export interface Watch {
  /** Everything up to this version has been reported. */
  readonly version: number;
  /**
   * Resolves with the next batch, or with undefined once the watch is closed or has been reset. Must
   * not be called again before it has resolved.
   */
  next(): Promise<WatchBatch | undefined>;
  /**
   * Asks for a report of progress as soon as the watch has reached a closed version; 0 withdraws the request. Absent in
   * HTTP workers.
   */
  requestProgress?(version: number): void;
  /** Closes the watch. A second call does nothing. */
  close(): void;
}

/** Next report of a watch. */
export type WatchBatch =
  /** Whole commits in order of versions; the events of one commit stand together. */
  | { readonly kind: "events"; readonly events: readonly WatchEvent[] }
  /** Everything up to this version has been reported. */
  | { readonly kind: "progress"; readonly version: number }
  /**
   * The end: the watch cannot go on without a gap. `oldestVersion` is the oldest version that a new
   * watch may begin after, `resumeVersion` the last one that was reported.
   */
  | {
    readonly kind: "reset";
    readonly reason: "vacuumed" | "too_slow" | "released";
    readonly oldestVersion: number;
    readonly resumeVersion: number;
  };

/** One change of a key, or the drop of all keys under a prefix. */
export interface WatchEvent {
  readonly kind: "set" | "delete" | "expire" | "drop" | "conflict";
  /** Of a `drop`: the whole prefix, of which the watch may have only some keys. */
  readonly key: string;
  readonly version: number;
  /** New value, of a `set`. */
  readonly value: StoredValue | undefined;
  /** Value before, if the watch asked for it and there was one. A `drop` has none. */
  readonly previous: StoredValue | undefined;
  /** Set in place of `previous` if the commit is large. The consumer reads the key at the version before. */
  readonly isPreviousDeferred?: true;
  /** The cluster that took the write, if it came over a link. */
  readonly cluster?: string;
  /** Free for the server: all watches of a key share the event, and so what was made of it. */
  shown?: (Uint8Array<ArrayBuffer> | undefined)[];
}

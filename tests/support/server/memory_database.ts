/**
 * A database in memory that keeps every version, for tests of the routes without a node.
 *
 * Nothing happens by itself. A test moves the clock, removes expired values (`expire`), drops versions
 * (`watermark`, `moveRule`) and sends progress to watches (`progress`).
 *
 * @module
 */
import { primaryRole, type ServingRole } from "../../../sharding/shard/api/serving_role.ts";
import { type Catalog, emptyCatalog } from "../../../storage/mod.ts";
import {
  type AbandonedSpan,
  type BatchOperation,
  type BatchOperationResult,
  type Command,
  type CommandResult,
  type Database,
  type Freshness,
  type Holder,
  type KeyHistory,
  type KeyRange,
  type NewValue,
  type QueryOptions,
  type QueryResult,
  type RangeReadName,
  rangeReads,
  type RangeRequest,
  type RangeResult,
  type RetentionView,
  type ScanResult,
  ShardError,
  type SnapshotHold,
  type StoredValue,
  type Watch,
} from "../../../server/node/mod.ts";
import type {
  BatchOptions,
  GetResult,
  HistoryOptions,
  HoldOptions,
  ReadOptions,
  ScanOptions,
  SnapshotHolder,
  StoredEntry,
  WatchRequest,
  WriteOptions,
} from "../../../sharding/shard/api/database.ts";
import { documentOf, valueForm } from "../../../sharding/shard/documents/fields.ts";
import { rankOf } from "../../../sharding/shard/query/ranking.ts";
import { runQuery } from "../../../sharding/shard/query/run.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { laneOver, stillClock } from "../../sharding/shard/query/lanes.ts";
import { listHolders, type MemoryHold } from "./memory_holders.ts";
import { draftOf, holds, mutate, numberOf } from "./memory_mutations.ts";
import { type Change, type Draft, MemoryVersions } from "./memory_versions.ts";
import { MemoryWatch } from "./memory_watch.ts";
import type { RangeAt } from "../../../sharding/shard/reads/range_read.ts";

const ruleCountMax = 64;
const retentionMicros = 600_000_000;

/** A {@linkcode Database} in memory. */
export class MemoryDatabase implements Database {
  role: ServingRole = primaryRole;
  confirmRole = (): Promise<ServingRole> => Promise.resolve(this.role);
  abandoned: AbandonedSpan | undefined;
  /** Thrown by all calls while it is set. */
  failure: Error | undefined;
  /** Freshness of the reads that asked for one, in order. */
  readonly asked: Freshness[] = [];
  /** Snapshots in use. */
  readonly holds = new Set<MemoryHold>();
  /** Open watches. */
  readonly watches = new Set<MemoryWatch>();
  readonly #clock: Clock;
  readonly #valueSizeBytesMax: number;
  readonly #versions = new MemoryVersions();
  readonly #remembered = new Map<string, { fingerprint: string; result: CommandResult }>();
  #lastVersion: number;
  /** Version at or below which nothing commits any more. */
  #closedVersion: number;
  #nextHoldId = 1;

  constructor(clock: Clock, valueSizeBytesMax = 1_048_576) {
    this.#clock = clock;
    this.#valueSizeBytesMax = valueSizeBytesMax;
    this.#lastVersion = clock.wallMicros();
    this.#closedVersion = this.#lastVersion;
  }

  /** Version of the last commit. */
  get lastVersion(): number {
    return this.#lastVersion;
  }

  /** Oldest readable version of keys without a rule. */
  get watermark(): number {
    return this.#versions.watermark;
  }

  set watermark(version: number) {
    this.#versions.watermark = version;
  }

  /** Drops the versions below, of keys with the prefix of a rule. */
  moveRule(prefix: string, version: number): void {
    this.#versions.moveRule(prefix, version);
  }

  /** Writes a tombstone for each expired value, all in one commit. */
  expire(): void {
    const due = this.#versions.due(this.#close());
    if (due.length === 0) return;
    const changes = new Map(due.map((key) => [key, "expire" as const]));
    this.#commit(changes, this.#nextVersion(), { node: "", token: "" });
  }

  /** Sends progress up to now to all watches. */
  progress(): void {
    for (const watch of this.watches) watch.progress(this.#close());
  }

  get(key: string, options: ReadOptions): Promise<GetResult> {
    return this.#attempt(options, () => {
      const version = this.#readVersion(options);
      return { value: this.#versions.read(key, version), version };
    });
  }

  /** Always asks, as a replica that does not lead. */
  getNow(): undefined {}

  getMany(
    keys: readonly string[],
    options: ReadOptions,
  ): Promise<{ values: readonly (StoredValue | undefined)[]; version: number }> {
    return this.#attempt(options, () => {
      const version = this.#readVersion(options);
      return { values: keys.map((key) => this.#versions.read(key, version)), version };
    });
  }

  measure(keys: readonly string[]): Promise<number> {
    return Promise.resolve(keys.reduce((sum, key) => sum + (this.#now(key)?.bytes.length ?? 0), 0));
  }

  scan(range: KeyRange, options: ScanOptions): Promise<ScanResult> {
    return this.#attempt(options, () => {
      const version = this.#readVersion(options);
      this.#versions.checkRange(range, version);
      const entries: StoredEntry[] = [];
      let sizeBytes = 0;
      for (const key of this.#versions.keysIn(range, options.reverse === true)) {
        const value = this.#versions.peek(key, version);
        if (value === undefined) continue;
        const bytes = options.keysOnly ? new Uint8Array(0) : value.bytes;
        sizeBytes += key.length + bytes.length;
        const isFull = sizeBytes > (options.sizeBytesMax ?? 16_777_216) && entries.length > 0;
        if (entries.length === options.limit || isFull) return { entries, hasMore: true, version };
        entries.push({ key, ...value, bytes });
      }
      return { entries, hasMore: false, version };
    });
  }

  count(range: KeyRange, options: ReadOptions): Promise<{ count: number; version: number }> {
    return this.#attempt(options, () => {
      const version = this.#readVersion(options);
      this.#versions.checkRange(range, version);
      return { count: this.#liveIn(range, version).length, version };
    });
  }

  /** Runs the real steps, on the entries in memory. */
  async query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    const all = await this.scan(range, {
      ...options,
      limit: Infinity,
      sizeBytesMax: Infinity,
      keysOnly: false,
      reverse: false,
    });
    const last = all.entries.find(({ key }) => key === options.afterKey);
    const after = last &&
      rankOf(options.query.order, last.key, documentOf(last.bytes, valueForm(last.contentType)));
    const lanes = [laneOver(all.entries)];
    return await runQuery(
      range,
      { ...options, at: all.version, after },
      { lanes, clock: stillClock },
    );
  }

  run(command: Command, options: WriteOptions): Promise<CommandResult> {
    const run = () => this.#attempt(options, () => this.#remember(command, options));
    return this.overBudget(command, options)?.then((refusal) => refusal ?? run()) ?? run();
  }

  /** Returns the result of a writing transaction whose values exceed its budget. */
  overBudget(command: Command, { budgetBytes }: WriteOptions) {
    if (budgetBytes === undefined || command.kind !== "transaction") return undefined;
    if (command.mutations.length === 0) return undefined;
    const refusal = { outcome: "invalid", key: "", reason: "over the budget" } as const;
    return this.measure(command.reads).then((size) => size > budgetBytes ? refusal : undefined);
  }

  readonly hasLegacyBatches: boolean = false;

  hasResults(): Promise<boolean[]> {
    return Promise.reject(new Error("This database has never had protocol 19"));
  }

  chooseNumberings([current]: Parameters<Database["chooseNumberings"]>[0]): Promise<number[]> {
    return Promise.resolve(current.map(() => 0));
  }

  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    if (options.freshness !== undefined) this.asked.push(options.freshness);
    return this.#attempt(options, () =>
      operations.map((operation): BatchOperationResult => {
        if ("operand" in operation || operation.op === "touch") {
          const change = { checks: [], mutations: [operation], reads: [] };
          return {
            kind: "write",
            result: this.#apply({ kind: "transaction", ...change }, options),
          };
        }
        if (operation.op === "transaction") {
          return { kind: "write", result: this.#apply(operation.command, options) };
        }
        if (operation.op === "get") {
          const version = this.#close();
          return { kind: "read", result: { value: this.#now(operation.key), version } };
        }
        const { key, condition } = operation;
        const command: Command = operation.op === "set"
          ? { kind: "put", key, value: operation.value, condition }
          : { kind: "delete", key, condition };
        return { kind: "write", result: this.#apply(command, options) };
      }));
  }

  hold(holder: SnapshotHolder, options: HoldOptions = {}): SnapshotHold {
    const { version = this.#close(), range = {}, onEnded } = options;
    if (version > this.#close()) {
      throw new ShardError("version_vacuumed", `Cannot hold version ${version}: it is to come`);
    }
    this.#versions.checkRange(range, version);
    const hold: MemoryHold = {
      id: String(this.#nextHoldId++),
      version,
      isEnded: false,
      holder,
      range,
      heldAtMs: this.#clock.monotonicMs(),
      onEnded: onEnded?.bind(options),
      release: () => void this.holds.delete(hold),
    };
    this.holds.add(hold);
    return hold;
  }

  get versionNow(): number {
    return this.#clock.wallMicros();
  }

  fresh(options: Pick<ReadOptions, "deadlineMs" | "freshness">): Promise<number> {
    return this.#attempt(options, () => this.#readVersion(options));
  }

  reach(version: number, options: { readonly deadlineMs: number }): Promise<void> {
    return this.#attempt(options, () => this.#reach(version));
  }

  history(key: string, options: HistoryOptions): Promise<KeyHistory> {
    return this.#attempt(options, () => {
      const version = this.#close();
      return { ...this.#versions.history(key, options), version };
    });
  }

  watch(request: WatchRequest): Watch {
    if (this.failure !== undefined) throw this.failure;
    if (request.from !== undefined) this.#reach(request.from);
    const watch: MemoryWatch = new MemoryWatch(this.#versions, {
      id: `w${this.#nextHoldId++}`,
      request,
      from: request.from ?? this.#close(),
      onClose: () => void this.watches.delete(watch),
    });
    this.watches.add(watch);
    return watch;
  }

  retention(): RetentionView {
    const { watermark } = this.#versions;
    return { retentionMicros, oldestVersion: watermark, rules: this.#versions.rules() };
  }

  holders(): readonly Holder[] {
    return listHolders({
      versions: this.#versions,
      holds: this.holds,
      watches: this.watches,
      retainedVersion: Math.max(0, this.#close() - retentionMicros),
      nowMs: this.#clock.monotonicMs(),
    });
  }

  releaseHolder(id: string): boolean {
    const watch = [...this.watches].find((one) => one.id === id);
    watch?.reset("released");
    const hold = [...this.holds].find((one) => one.id === id);
    if (hold === undefined) return watch !== undefined;
    this.holds.delete(hold);
    hold.isEnded = true;
    hold.onEnded?.(true);
    return true;
  }

  #attempt<Result>(options: { deadlineMs: number }, run: () => Result): Promise<Result> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (this.#clock.monotonicMs() >= options.deadlineMs) {
      return Promise.reject(new ShardError("deadline_exceeded", "Cannot answer: it is too late"));
    }
    return new Promise((resolve) => resolve(run()));
  }

  /** Returns the newest readable version, after closing all before now. */
  #close(): number {
    this.#closedVersion = Math.max(this.#closedVersion, this.#clock.wallMicros());
    return this.#closedVersion;
  }

  #reach(version: number): void {
    if (version <= this.#close()) return;
    throw new ShardError("version_to_come", `Cannot read version ${version}: it is to come`);
  }

  #readVersion({ snapshot, at, freshness }: Omit<ReadOptions, "deadlineMs">): number {
    if (freshness !== undefined) this.asked.push(freshness);
    if (snapshot?.isEnded === true) {
      throw new ShardError("version_vacuumed", "Cannot read: an operator has ended the hold");
    }
    if (at !== undefined) this.#reach(at);
    return snapshot?.version ?? at ?? this.#close();
  }

  #now(key: string): StoredValue | undefined {
    return this.#versions.peek(key, this.#close());
  }

  #liveIn(range: KeyRange, version: number): string[] {
    return this.#versions.keysIn(range).filter((key) => this.#versions.peek(key, version));
  }

  #nextVersion(): number {
    return Math.max(this.#clock.wallMicros(), this.#closedVersion + 1);
  }

  #remember(command: Command, options: WriteOptions): CommandResult {
    const refusal = options.refusalOf?.(command);
    if (refusal && !this.#remembered.has(options.request?.id.toHex() ?? "")) throw refusal;
    if (options.request === undefined) return this.#apply(command, options);
    const id = options.request.id.toHex();
    const fingerprint = options.request.fingerprint.toHex();
    const before = this.#remembered.get(id);
    if (before !== undefined) {
      return before.fingerprint === fingerprint ? before.result : { outcome: "request_mismatch" };
    }
    const result = this.#apply(command, options);
    this.#remembered.set(id, { fingerprint, result });
    return result;
  }

  /** Returns the result of a range without keys. */
  read<Name extends RangeReadName>(
    name: Name,
    request: RangeRequest<Name>,
  ): Promise<RangeResult<Name>> {
    return Promise.resolve(
      rangeReads[name].merge(
        [],
        { ...request, at: this.#close() } as RangeRequest<Name> & RangeAt,
      ),
    );
  }

  /** Leases need a real node. */
  lease(): ReturnType<Database["lease"]> {
    return Promise.resolve({ outcome: "lease_not_found" });
  }

  catalog(): Promise<Catalog> {
    return Promise.resolve(emptyCatalog);
  }

  #apply(command: Command, options: WriteOptions): CommandResult {
    const version = this.#nextVersion();
    const writer = { node: "node1", token: options.writer ?? "", label: options.label };
    const commit = (changes: ReadonlyMap<string, Change>, deletedCount = 0): CommandResult => {
      this.#commit(changes, version, writer);
      return { outcome: "committed", version, reads: [], deletedCount };
    };
    switch (command.kind) {
      case "resolve":
        return { outcome: "no_value", key: command.key };
      case "declare":
      case "link":
        throw new Error("This model has no catalog");
      case "put":
      case "delete":
      case "revert": {
        const current = this.#now(command.key);
        if (!holds(command.condition, current)) {
          return { outcome: "condition_failed", current: current?.version };
        }
        if (command.kind === "delete") {
          return commit(new Map([[command.key, "delete"]]), current === undefined ? 0 : 1);
        }
        const value = command.kind === "put" ? command.value : this.#asItWas(command);
        if ("outcome" in value) return value;
        return commit(new Map([[command.key, draftOf(value, version)]]));
      }
      case "delete_range": {
        const live = this.#liveIn(command.range, this.#close());
        if (live.length > command.keyCountMax) {
          return { outcome: "too_many_keys", limit: command.keyCountMax };
        }
        return commit(new Map(live.map((key) => [key, "delete"])), live.length);
      }
      case "transaction":
        return this.#transact(command, { version, commit });
      case "retention":
        if (command.rule === undefined) {
          return commit(new Map(), this.#versions.removeRule(command.prefix) ? 1 : 0);
        }
        if (this.#versions.ruleCount >= ruleCountMax) {
          return { outcome: "too_many_rules", limit: ruleCountMax };
        }
        this.#versions.setRule(command.prefix, command.rule);
        return commit(new Map());
    }
  }

  #asItWas(command: Extract<Command, { kind: "revert" }>): NewValue | CommandResult {
    const { key, toVersion, ttlMicros } = command;
    try {
      const value = this.#versions.read(key, toVersion);
      if (value === undefined) return { outcome: "no_value", key } as const;
      return { bytes: value.bytes, contentType: value.contentType, ttlMicros };
    } catch {
      const oldestVersion = this.#versions.horizonOf(key);
      return { outcome: "version_vacuumed", oldestVersion } as const;
    }
  }

  #transact(
    command: Extract<Command, { kind: "transaction" }>,
    at: {
      readonly version: number;
      readonly commit: (changes: ReadonlyMap<string, Change>) => CommandResult;
    },
  ): CommandResult {
    const failedChecks: number[] = [];
    for (const [index, check] of command.checks.entries()) {
      if (!("version" in check)) throw new TypeError("Only a real node evaluates this check");
      if ((this.#now(check.key)?.version ?? null) !== check.version) failedChecks.push(index);
    }
    if (failedChecks.length > 0) return { outcome: "check_failed", failedChecks };
    const reads = command.reads.map((key) => this.#now(key));
    const changes = new Map<string, Draft | "delete">();
    const numbers: number[] = [];
    for (const mutation of command.mutations) {
      const { key } = mutation;
      const changed = changes.get(key) ?? this.#now(key);
      const after = mutate(mutation, changed === "delete" ? undefined : changed, at.version);
      if (after !== "delete" && "reason" in after) {
        return { outcome: "invalid", key, reason: after.reason };
      }
      if (after !== "delete" && after.bytes.length > this.#valueSizeBytesMax) {
        return { outcome: "value_too_large", key };
      }
      changes.set(key, after);
      if (mutation.op === "touch") numbers.push(after === "delete" ? 0 : 1);
      else if ("operand" in mutation && after !== "delete") numbers.push(numberOf(after));
    }
    const answer = { ...at.commit(changes), reads } as CommandResult;
    return numbers.length === 0 ? answer : { ...answer, numbers } as CommandResult;
  }

  #commit(
    changes: ReadonlyMap<string, Change>,
    version: number,
    writer: { readonly node: string; readonly token: string },
  ): void {
    this.#lastVersion = version;
    this.#closedVersion = version;
    this.#versions.commit(changes, version, writer);
    for (const watch of this.watches) watch.wake();
  }
}

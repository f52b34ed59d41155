/**
 * The `Database` of a front: each call goes over a port to a data thread (`served_database.ts`).
 *
 * | call                                              | data thread                                          |
 * | ------------------------------------------------- | ---------------------------------------------------- |
 * | on keys of one shard                              | the one that leads it, or holds it; else its own one |
 * | on keys of several shards                         | the front's own one                                  |
 * | holds and reads with one, watches, and all others | the first                                            |
 *
 * Each data thread is a whole node, and answers anything. So an old choice is only slower. The fronts are spread
 * over the threads that hold a shard: on a standby only the first can read.
 *
 * Invariant: the first thread has closed each version that a route may go on to hold without `reach`.
 *
 * @module
 */
import {
  type AbandonedSpan,
  type BatchOperation,
  type BatchOperationResult,
  type Command,
  commandOfOperation,
  type CommandResult,
  type Database,
  footprint,
  type GetResult,
  type HoldOptions,
  type KeyRange,
  leaseKeyOf,
  type LeaseRequest,
  primaryRole,
  type QueryOptions,
  type QueryResult,
  type RangeReadName,
  type RangeRequest,
  type RangeResult,
  type RetentionView,
  type ScanResult,
  type ServingRole,
  ShardError,
  ShardMap,
  type SnapshotHold,
  type SnapshotHolder,
  type Standings,
  type Watch,
  type WatchRequest,
} from "../node/mod.ts";
import { isSecondary } from "../formats/roles.ts";
import { type Clock, invariant } from "../../storage/env/mod.ts";
import type { WorkerDatabase } from "../requests/context/context.ts";
import { readData, writeData } from "../transport/thread_channels/data_codec.ts";
import { FrontWatches } from "./front_watches.ts";
import {
  asRead,
  errorOf,
  type PlainError,
  plainError,
  type Port,
} from "../transport/thread_channels/port.ts";
import {
  type DatabaseState,
  type DatabaseTime,
  getCode,
  nameInBatch,
  type PlainMethod,
  readFound,
  runCode,
} from "./served_database.ts";

/** Dependencies of a {@linkcode FrontDatabase}. */
export interface FrontDatabaseConfig {
  /** One for each data thread. */
  readonly ports: readonly Port[];
  /** The number of the front, which decides about its own thread. */
  readonly number?: number;
  readonly clock: Clock;
}

type Options<Method extends PlainMethod | "run"> = Required<Parameters<Database[Method]>> extends
  [...unknown[], infer Last] ? Last
  : never;
type Answer<Method extends PlainMethod> = Awaited<ReturnType<Database[Method]>>;

/** A {@linkcode Database} over ports. */
export class FrontDatabase implements WorkerDatabase {
  /** Resolves once the first thread has told its state, or has gone. Nothing may be asked before. */
  readonly ready: Promise<void>;
  readonly #ports: readonly Port[];
  readonly #number: number;
  readonly #first: Port;
  #own: Port;
  readonly #clock: Clock;
  #time: DatabaseTime = { versionNow: 0, isStill: true, abandoned: undefined };
  /** From any data thread: each may be the first to apply a promotion. */
  #abandoned: AbandonedSpan | undefined;
  /** The roles of the data threads that do not report `primary`. */
  readonly #roles = new Map<Port, ServingRole>();
  #toldAtMs = 0;
  #versionNow = 0;
  #retention: RetentionView | undefined;
  readonly #standings = new Map<Port, Standings>();
  /** The port for each shard of a map; undefined with one data thread. */
  #routes: { readonly map: ShardMap; readonly ports: readonly Port[] } | undefined;
  readonly #steps = new Map<number, (sizeBytes: number) => void>();
  #queryCount = 0;
  /** Ends each hold that is not released. */
  readonly #holds = new Map<string, (isByOperator: boolean) => void>();
  #holdCount = 0;
  readonly #watches: FrontWatches;

  constructor({ ports, number = 0, clock }: FrontDatabaseConfig) {
    const ready = Promise.withResolvers<void>();
    this.ready = ready.promise;
    this.#ports = ports;
    this.#number = number;
    this.#first = this.#own = ports[0];
    this.#first.onClose(ready.resolve);
    this.#clock = clock;
    this.#watches = new FrontWatches(this.#first);
    this.#first.handle("hold_ended", ([id, isByOperator]: [string, boolean]) => {
      this.#holds.get(id)?.(isByOperator);
    });
    for (const port of ports) {
      port.handle("query_step", ([number, sizeBytes]: number[]) => {
        this.#steps.get(number)?.(sizeBytes);
      });
      port.handle("database_role", (role: ServingRole) => {
        if (role.name === "primary") this.#roles.delete(port);
        else this.#roles.set(port, role);
      });
      port.onClose(() => this.#roles.delete(port));
      port.handle("database_state", (state: DatabaseTime & Partial<DatabaseState>) => {
        if (state.standings !== undefined && ports.length > 1) this.#route(port, state.standings);
        this.#abandoned = state.abandoned ?? this.#abandoned;
        if (port !== this.#first) return;
        if (state.versionNow < this.#time.versionNow) this.#versionNow = 0;
        this.#time = state;
        this.#toldAtMs = clock.monotonicMs();
        this.#retention = state.retention ?? this.#retention;
        ready.resolve();
      });
    }
  }

  get abandoned(): AbandonedSpan | undefined {
    return this.#abandoned;
  }

  /** Any thread may have served a read, so the most restrictive role applies. */
  get role(): ServingRole {
    if (this.#roles.size === 0) return primaryRole;
    const roles = [...this.#roles.values()];
    return roles.find(({ name }) => name === "rehearsal") ?? roles.find(isSecondary) ?? roles[0];
  }

  async confirmRole(options: Options<"confirmRole">): Promise<ServingRole> {
    const [port = this.#first] = this.#roles.keys();
    return await this.#call(port, "confirmRole", [], options);
  }

  get retryScope(): Database["retryScope"] {
    return this.#time.retryScope;
  }

  get hasLegacyBatches(): boolean {
    return this.#time.hasLegacyBatches !== false;
  }

  get site(): Database["site"] {
    return this.#time.site;
  }

  get isRestoreUnknown(): boolean {
    return this.#time.isRestoreUnknown === true;
  }

  /** Runs on from what the first thread has told. It is behind by the time that the note took, and falls only with it. */
  get versionNow(): number {
    const { versionNow, isStill } = this.#time;
    if (isStill === true) return versionNow;
    const sinceMicros = Math.floor((this.#clock.monotonicMs() - this.#toldAtMs) * 1_000);
    return this.#versionNow = Math.max(this.#versionNow, versionNow + sinceMicros);
  }

  get(key: string, options: Options<"get">): Promise<GetResult> {
    const port = this.#portOfKey(key);
    const { deadlineMs, freshness, snapshot, at } = options;
    if (freshness !== undefined || snapshot !== undefined || at !== undefined) {
      return this.#call(port, "get", [key], options);
    }
    return port.ask(
      getCode,
      (out) => {
        out.latin1Prefixed(key);
        writeData(out, this.#leftMs(deadlineMs));
      },
      readFound,
      asRead,
    );
  }

  getNow(): undefined {
    return undefined;
  }

  getMany(keys: readonly string[], options: Options<"getMany">): Promise<Answer<"getMany">> {
    return this.#call(this.#portOf({ reads: keys }), "getMany", [keys], options);
  }

  measure(keys: readonly string[], options: Options<"measure">): Promise<number> {
    return this.#call(this.#portOf({ reads: keys }), "measure", [keys], options);
  }

  scan(range: KeyRange, options: Options<"scan">): Promise<ScanResult> {
    return this.#withSteps(options, (asked) => this.#page("scan", range, asked));
  }

  count(range: KeyRange, options: Options<"count">): Promise<Answer<"count">> {
    return this.#withSteps(
      options,
      (asked) => this.#call(this.#portOf({ range }), "count", [range], asked),
    );
  }

  query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    return this.#withSteps(options, (asked) => this.#page("query", range, asked));
  }

  /** `onStep` hears of a step a little later, so the read may take another before it ends. */
  async #withSteps<Given extends Pick<QueryOptions, "onStep">, Found>(
    options: Given,
    read: (asked: Omit<Given, "onStep"> & { onStep: number }) => Promise<Found>,
  ): Promise<Found> {
    const number = ++this.#queryCount;
    const failures: unknown[] = [];
    this.#steps.set(number, (sizeBytes) => {
      try {
        options.onStep?.(sizeBytes);
      } catch (error) {
        failures.push(error);
        this.#steps.delete(number);
        for (const port of this.#ports) port.note("query_end", number);
      }
    });
    const asked = { ...options, onStep: number };
    const found = await read(asked).catch((error) => {
      failures.push(error);
    });
    this.#steps.delete(number);
    if (found === undefined || failures.length > 0) throw failures[0];
    return found;
  }

  catalog(options: Options<"catalog">): Promise<Answer<"catalog">> {
    return this.#call(this.#first, "catalog", [], options);
  }

  read<Name extends RangeReadName>(
    name: Name,
    request: RangeRequest<Name>,
    options: Options<"read">,
  ): Promise<RangeResult<Name>> {
    return this.#withSteps(
      options,
      (asked) =>
        this.#call(this.#first, "read", [name, request], asked) as Promise<RangeResult<Name>>,
    );
  }

  run(command: Command, options: Options<"run">): Promise<CommandResult> {
    const port = command.kind === "put" || command.kind === "delete"
      ? this.#portOfKey(command.key)
      : this.#portOf(this.#routes === undefined ? {} : footprint(command));
    // A function cannot travel: its errors do.
    const refusal = options.refusalOf?.(command);
    return port.ask(runCode, (out) => {
      writeData(out, command);
      writeData(out, this.#leftMs(options.deadlineMs));
      writeData(out, options.writer);
      writeData(out, options.label);
      writeData(out, options.roles);
      writeData(out, options.request);
      writeData(out, options.budgetBytes);
      writeData(out, options.isVerbatim);
      writeData(out, refusal && plainError(refusal));
    }, readData<CommandResult>);
  }

  async batch(
    operations: readonly BatchOperation[],
    options: Options<"batch">,
  ): Promise<readonly BatchOperationResult[]> {
    const port = this.#portOf({ reads: this.#routes && operations.map(({ key }) => key) });
    const refusalOf = options.refusalOf && operations.map(commandOfOperation).flatMap((command) => {
      const refusal = options.refusalOf?.(command);
      return refusal === undefined ? [] : [[nameInBatch(command), plainError(refusal)]];
    });
    const asked = { ...options, refusalOf };
    return (await this.#call(port, "batch", [operations], asked)).map((result) =>
      result.kind === "failed" ? { ...result, error: errorOf(result.error as PlainError) } : result
    );
  }

  chooseNumberings(
    numberings: Parameters<Database["chooseNumberings"]>[0],
    options: Options<"chooseNumberings">,
  ): Promise<Answer<"chooseNumberings">> {
    return this.#call(this.#first, "chooseNumberings", [numberings], options);
  }

  hasResults(
    operations: Parameters<Database["hasResults"]>[0],
    options: Options<"hasResults">,
  ): Promise<Answer<"hasResults">> {
    return this.#call(this.#first, "hasResults", [operations], options);
  }

  lease(request: LeaseRequest, options: Options<"lease">): Promise<Answer<"lease">> {
    const asked = { deadlineMs: this.#leftMs(options.deadlineMs) };
    const port = this.#portOfKey(leaseKeyOf(request.lease));
    // A refused renewal could cost the holder its keys.
    const isRenewal = request.op === "renew";
    return port.call("database", ["lease", [request], asked], {
      isRead: isRenewal || request.op === "inspect",
      isUrgent: isRenewal,
    });
  }

  fresh(options: Options<"fresh">): Promise<number> {
    return this.#call(this.#first, "fresh", [], options);
  }

  reach(version: number, options: Options<"reach">): Promise<void> {
    return this.#call(this.#first, "reach", [version], options);
  }

  history(key: string, options: Options<"history">): Promise<Answer<"history">> {
    return this.#call(this.#portOfKey(key), "history", [key], options);
  }

  /** As of the last `reach`, or of a quarter of a second ago. */
  retention(): RetentionView {
    invariant(this.#retention !== undefined, "A front waits until its database is ready");
    return this.#retention;
  }

  /** The id of the hold is one of this front: operators see another. */
  async hold(holder: SnapshotHolder, options: HoldOptions = {}): Promise<SnapshotHold> {
    const { onEnded, ...plain } = options;
    const id = String(++this.#holdCount);
    const release = () => {
      if (this.#holds.delete(id)) this.#first.note("hold_release", id);
    };
    const hold = { id, version: 0, isEnded: false, release };
    this.#holds.set(id, (isByOperator) => {
      hold.isEnded = true;
      release();
      onEnded?.(isByOperator);
    });
    try {
      hold.version = await this.#first.call("hold", [id, holder, plain], { isRead: true });
      return hold;
    } catch (error) {
      this.#holds.delete(id);
      throw error;
    }
  }

  watch(request: WatchRequest): Promise<Watch> {
    return this.#watches.watch(request);
  }

  /** Reads a page. If there is more, a cursor may hold its version. */
  async #page<Method extends "scan" | "query">(
    method: Method,
    range: KeyRange,
    options: Pick<QueryOptions, "deadlineMs" | "snapshot">,
  ): Promise<Answer<Method>> {
    const port = this.#portOf({ range });
    const page = await this.#call(port, method, [range], options);
    const { hasMore, version } = page as ScanResult;
    if (hasMore && port !== this.#first && options.snapshot === undefined) {
      await this.reach(version, { deadlineMs: options.deadlineMs, range });
    }
    return page;
  }

  #call<Method extends PlainMethod>(
    port: Port,
    method: Method,
    args: readonly unknown[],
    options: Pick<QueryOptions, "deadlineMs" | "snapshot">,
  ): Promise<Answer<Method>> {
    const hold = options.snapshot;
    if (hold?.isEnded === true) {
      const message =
        "Cannot read: the snapshot was released by an operator or by a retention rule change";
      const { oldestVersion } = this.retention();
      return Promise.reject(new ShardError("version_vacuumed", message, { oldestVersion }));
    }
    const asked = {
      ...options,
      deadlineMs: this.#leftMs(options.deadlineMs),
      snapshot: hold && { id: hold.id, version: hold.version },
    };
    const isRead = method !== "batch";
    return (hold === undefined ? port : this.#first).call("database", [method, args, asked], {
      isRead,
    });
  }

  #leftMs(deadlineMs: number): number {
    return Math.floor(deadlineMs - this.#clock.monotonicMs());
  }

  #portOfKey(key: string): Port {
    return this.#routes?.ports[this.#routes.map.shardOf(key)] ?? this.#own;
  }

  #portOf(touched: Parameters<ShardMap["shardsOf"]>[0]): Port {
    if (this.#routes === undefined) return this.#own;
    const [shard, other] = this.#routes.map.shardsOf(touched);
    return other === undefined ? this.#routes.ports[shard] : this.#own;
  }

  /** Chooses the port of each shard anew, by the map that was told last. */
  #route(teller: Port, standings: Standings): void {
    this.#standings.set(teller, standings);
    const { shards, rule } = standings;
    const partOf = (port: Port) => this.#standings.get(port);
    const holders = this.#ports.filter((port) => (partOf(port)?.held.length ?? 0) > 0);
    this.#own = holders[this.#number % holders.length] ?? this.#first;
    const having = (part: "led" | "held", id: number) =>
      holders.find((port) => partOf(port)?.[part].includes(id));
    this.#routes = {
      map: new ShardMap(shards, rule),
      ports: shards.map(({ id }) => having("led", id) ?? having("held", id) ?? this.#own),
    };
  }
}

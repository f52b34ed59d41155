/**
 * The data thread's side of a front's `Database` (`front_database.ts`).
 *
 * ```
 * get     key | time left                                          ─▶ value, as `writeFound` has it
 * run     command | time left | writer | label | roles | request | budget | verbatim | refusal ─▶ result
 * others  [method, arguments, options], with the time left as `deadlineMs`, and a hold by its number
 * ◀─ notes: the time, the state, the steps of a query
 * ```
 *
 * The front keeps no data and repeats nothing. So its calls are as linearizable as those of this thread, and a
 * command of a front that ends is applied once or not at all.
 *
 * @module
 */
import {
  type BatchOperation,
  type BatchOperationResult,
  type Command,
  type Database,
  footprint,
  type GetResult,
  type ItemRoles,
  primaryRole,
  type RequestIdentity,
  type RetentionView,
  rewriteKindOf,
  ShardError,
  type Standings,
  withLease,
} from "../node/mod.ts";
import {
  type ByteReader,
  type ByteWriter,
  type Clock,
  noteRequest,
  PeriodicTask,
} from "../../storage/env/mod.ts";
import { readData, writeData } from "../transport/thread_channels/data_codec.ts";
import {
  errorOf,
  hotCodeMin,
  type PlainError,
  plainError,
  type Port,
} from "../transport/thread_channels/port.ts";
import { type HeldVersion, serveHolds, serveWatches, writeValue } from "./served_watches.ts";

/** Codes of the hot calls. */
export const getCode = hotCodeMin;
export const runCode = hotCodeMin + 1;

/** Methods that take their options last, and travel as plain data. */
export type PlainMethod = keyof Pick<
  Database,
  | "get"
  | "getMany"
  | "measure"
  | "scan"
  | "count"
  | "query"
  | "catalog"
  | "read"
  | "batch"
  | "chooseNumberings"
  | "hasResults"
  | "lease"
  | "fresh"
  | "reach"
  | "history"
  | "confirmRole"
>;

/** Options on their way. */
export interface PortOptions {
  /** The time that is left. */
  readonly deadlineMs: number;
  readonly snapshot?: HeldVersion;
  /** The number by which the front wants to hear of the steps of a query. */
  readonly onStep?: number;
  /** The refusals of the front for the commands of a batch, by `nameInBatch`. */
  readonly refusalOf?: readonly (readonly [string, PlainError])[];
}

/** The part of a database that a front reads without a call. */
export type DatabaseTime = Pick<
  Database,
  | "versionNow"
  | "isStill"
  | "abandoned"
  | "isRestoreUnknown"
  | "retryScope"
  | "site"
  | "hasLegacyBatches"
>;

/** The same, with all that costs more to tell. */
export interface DatabaseState extends DatabaseTime {
  readonly retention: RetentionView;
  readonly standings: Standings | undefined;
}

/** Dependencies of {@linkcode serveDatabase}. */
export interface ServedConfig {
  readonly database: Database;
  readonly clock: Clock;
  /** Counts the operations. */
  readonly meter?: { requestCount: number };
  /** Returns the part that this thread has in each shard. Only needed among several data threads. */
  standings?(): Standings;
}

/** A database that is served until its port closes. */
export interface ServedDatabase {
  /** Tells the front the state now. It arrives before any later answer. */
  tell(): void;
}

const tellEveryMs = 250;
/** As much as the answers may take that wait for their clients. */
const unsentSizeBytesMax = 256 * 1_048_576;
const smallSizeBytesMax = 65_536;

/** Answers the calls of one front. */
export function serveDatabase(port: Port, config: ServedConfig): ServedDatabase {
  const { database, clock, meter = { requestCount: 0 } } = config;
  const holdOf = serveHolds(port, database);
  serveWatches(port, database);
  const queries = new Set<number>();
  let toldRole = primaryRole;
  let awaitsPromotion = false;
  let toldAbandoned: DatabaseTime["abandoned"];
  let wasRestoreUnknown: boolean | undefined;
  let toldScope: Database["retryScope"];
  let toldSiteVersion: number | undefined;
  const time = (): DatabaseTime => {
    const { versionNow, isStill, abandoned, isRestoreUnknown, site, hasLegacyBatches } = database;
    awaitsPromotion = database.mayFollow === true;
    toldAbandoned = abandoned;
    wasRestoreUnknown = isRestoreUnknown;
    toldScope = database.retryScope;
    toldSiteVersion = site?.version;
    return {
      versionNow,
      isStill,
      retryScope: toldScope,
      abandoned,
      isRestoreUnknown,
      site,
      hasLegacyBatches,
    };
  };
  const hasNews = () =>
    database.abandoned?.before !== toldAbandoned?.before ||
    database.isRestoreUnknown !== wasRestoreUnknown ||
    database.site?.version !== toldSiteVersion;
  // A front must know the discarded versions before it sees a later one, or it would advance sessions past them.
  port.beforeSend = () => {
    // Likewise, it must know of a change of role before it sees the data.
    const { role } = database;
    if (role !== toldRole) port.note("database_role", toldRole = role);
    // And of the link settings, by which it judges sessions.
    const isChanged = database.retryScope !== toldScope ||
      database.site?.version !== toldSiteVersion;
    if (isChanged || (awaitsPromotion && hasNews())) {
      port.note("database_state", time());
    }
  };
  const tell = () => {
    const state = { ...time(), retention: database.retention(), standings: config.standings?.() };
    port.note("database_state", state satisfies DatabaseState);
  };
  const tellOften = () => {
    if (!port.isFull) tell();
  };
  tellOften();
  const task = new PeriodicTask({ clock, periodMs: tellEveryMs, run: tellOften });
  task.start();
  port.onClose(() => task.stop());

  /** Refuses the answer to a read. A front counts only those that have reached it. */
  const checkRoom = () => {
    if (port.unsentSizeBytes < unsentSizeBytesMax) return;
    throw new ShardError("overloaded", "Response buffers are full; retry later");
  };
  const writeGet = (out: ByteWriter, found: GetResult) => {
    if ((found.value?.bytes.length ?? 0) > smallSizeBytesMax) checkRoom();
    writeFound(out, found);
  };
  const writeReads = (out: ByteWriter, result: unknown) => {
    checkRoom();
    writeData(out, result);
  };

  const countRequest = (): void => {
    meter.requestCount++;
    noteRequest(clock);
  };

  port.serve(getCode, (question, id) => {
    countRequest();
    const key = question.latin1Prefixed();
    const leftMs = readData<number>(question);
    const found = leftMs >= 0 ? database.getNow(key) : undefined;
    if (found !== undefined) return port.answer(id, writeGet, found);
    const deadlineMs = clock.monotonicMs() + leftMs;
    port.answerLater(id, writeGet, database.get(key, { deadlineMs }));
  });

  port.serve(runCode, (question, id) => {
    countRequest();
    const command = readData<Command>(question);
    const options = {
      deadlineMs: clock.monotonicMs() + readData<number>(question),
      writer: readData<string | undefined>(question),
      label: readData<string | undefined>(question),
      roles: readData<ItemRoles | undefined>(question),
      request: readData<RequestIdentity | undefined>(question),
      budgetBytes: readData<number | undefined>(question),
      isVerbatim: readData<boolean | undefined>(question),
      refusalOf: refusing(readData(question)),
    };
    const isRead = command.kind === "transaction" && command.mutations.length === 0;
    port.answerLater(id, isRead ? writeReads : writeData, database.run(command, options));
  });

  const stepsOf = (number: number) => {
    queries.add(number);
    return (sizeBytes: number) => {
      if (port.isClosed || !queries.has(number)) {
        throw new ShardError("stopped", "Query cancelled by its HTTP worker");
      }
      port.note("query_step", [number, sizeBytes]);
    };
  };
  port.handle("query_end", (number: number) => queries.delete(number));

  port.handle("database", async ([method, args, given]: [PlainMethod, unknown[], PortOptions]) => {
    countRequest();
    const { deadlineMs: leftMs, snapshot, onStep, refusalOf } = given;
    try {
      const answer = await Reflect.apply(database[method], database, [...args, {
        ...given,
        deadlineMs: clock.monotonicMs() + leftMs,
        snapshot: snapshot === undefined ? undefined : holdOf(snapshot),
        onStep: onStep === undefined ? undefined : stepsOf(onStep),
        refusalOf: refusalOf && refusingByName(refusalOf),
      }]);
      if (isRefusable(method, args)) checkRoom();
      return method === "batch" ? answer.map(plainResult) : answer;
    } finally {
      if (onStep !== undefined) queries.delete(onStep);
      // Routes look at the time behind a read, and a watch at the retention once it has reached its start.
      if (method === "reach") tell();
      else if (method !== "batch" && method !== "lease" && method !== "measure") {
        port.note("database_state", time());
      }
    }
  });
  return { tell };
}

/** Tells whether a call changes nothing, and may have a large answer. */
function isRefusable(method: PlainMethod, [first]: readonly unknown[]): boolean {
  return method === "batch"
    ? (first as readonly BatchOperation[]).every(({ op }) => op === "get")
    : method !== "fresh" && method !== "reach" && method !== "lease" && method !== "measure";
}

/** Names the command of one operation by all that a quota looks at: its kind, its key, and whether it renews. */
export function nameInBatch(command: Command): string {
  const { reads, writes } = footprint(command);
  const op = command.kind === "transaction" ? command.mutations.at(0)?.op : command.kind;
  return `${rewriteKindOf(command) ?? op} ${writes.at(0) ?? reads.at(0)}`;
}

function refusing(refusal: PlainError | undefined): (() => Error) | undefined {
  const error = refusal && errorOf(refusal);
  return error && (() => error);
}

function refusingByName(refusals: NonNullable<PortOptions["refusalOf"]>) {
  const errors = new Map(refusals.map(([name, refusal]) => [name, errorOf(refusal)]));
  return (command: Command) => errors.get(nameInBatch(command));
}

function plainResult(result: BatchOperationResult): BatchOperationResult {
  return result.kind === "failed" ? { kind: "failed", error: plainError(result.error) } : result;
}

function writeFound(out: ByteWriter, { value, version, hasConflicts }: GetResult): void {
  out.u64(version);
  writeData(out, hasConflicts);
  writeValue(out, value);
}

/** Reads the answer to a hot get. */
export function readFound(reader: ByteReader): GetResult {
  const version = reader.u64();
  const hasConflicts = readData<boolean | undefined>(reader);
  const bytes = readData<Uint8Array | undefined>(reader);
  const value = bytes && withLease({
    bytes,
    contentType: readData<string>(reader),
    version: reader.u64(),
    expiresAt: readData<number | undefined>(reader),
  }, readData(reader));
  return hasConflicts === undefined ? { value, version } : { value, version, hasConflicts };
}

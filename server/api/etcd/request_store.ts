/**
 * The database with the permissions, quotas and memory limits of one request.
 *
 * The size of a result is unknown until it has been read. So a scan begins with a small page, and each
 * result then reserves its memory. A request that finds none drops what it has, waits, and starts again.
 *
 * @module
 */
import { type MemoryPool, runSteps } from "../../../storage/env/mod.ts";
import { submit } from "../../requests/access/gate.ts";
import { permittedVersion, staleSessionOf } from "../../requests/access/history_bounds.ts";
import type { KeyRange } from "../../node/mod.ts";
import { expansions } from "../../config/memory_plan.ts";
import type { AppContext } from "../../requests/context/context.ts";
import type { MainExchange } from "../../requests/exchange/exchange.ts";
import { ShortageError } from "../../requests/exchange/request_memory.ts";
import { RequestError } from "../../formats/errors.ts";
import { andThen, type MaybePromise } from "./and_then.ts";
import type { Call } from "./call.ts";
import { encodeEntries, encodeInSteps, type ResponseName } from "./large_response.ts";
import { RemainingCounts } from "./remaining_counts.ts";
import type { KeyValue } from "./requests.ts";
import { SerializableReads } from "./serializable.ts";
import type { Store } from "./snapshot.ts";
import { Turns } from "./turns.ts";

/** What the requests of one node share. */
export interface SharedState {
  /** By key. */
  readonly keyTurns: Turns;
  /** By tenant. */
  readonly scanTurns: Turns;
  readonly serializable: SerializableReads;
  readonly remainingCounts: RemainingCounts;
}

/** A smaller result needs no reservation. Its connection counts it once it is encoded. */
const smallResultBytesMax = 65_536;
/** The entries of a larger result might not fit into the JavaScript heap. */
const resultSizeBytesMax = 536_870_912;
/** Lets the largest value be read with its key. */
const entrySlackBytes = 4_096;
/** A request that has committed cannot start again, so it may fill a pool to this multiple of its capacity. */
const committedOverdraft = 1.5;
/** Covers a scan of a few hundred megabytes on a slow node. */
const scanTurnMs = 10_000;

const sharedStates = new WeakMap<AppContext, SharedState>();

/** Returns the state of a node. */
export function sharedStateOf(context: AppContext): SharedState {
  const { clock, onFatal } = context;
  return sharedStates.getOrInsertComputed(context, () => ({
    keyTurns: new Turns(clock),
    scanTurns: new Turns(clock, scanTurnMs),
    serializable: new SerializableReads(onFatal),
    remainingCounts: new RemainingCounts(),
  }));
}

/** The store of one request. */
export class RequestStore implements Store {
  readonly database: Store["database"];
  readonly clock: Store["clock"];
  readonly shared: SharedState;
  /** The version of its commit, if any. */
  committedAt: number | undefined;
  readonly #call: Call;
  readonly #exchange: MainExchange;
  readonly #sizeBytesMax: number;
  #keptBytes = 0;
  #isInPieces = false;

  constructor(call: Call) {
    this.#call = call;
    const exchange = this.#exchange = call.exchange;
    ({ database: this.database, clock: this.clock } = exchange.context);
    this.shared = sharedStateOf(exchange.context);
    this.#sizeBytesMax = Math.min(
      resultSizeBytesMax,
      exchange.resources.resultSizeBytesMax + entrySlackBytes,
    );
  }

  get deadlineMs(): number {
    return this.#exchange.deadlineMs;
  }

  get owner(): string {
    return this.#exchange.owner;
  }

  get usage(): Store["usage"] {
    return this.#exchange.usage;
  }

  get onStep(): () => void {
    return () => this.#exchange.checkInterrupted();
  }

  get versionMin(): number {
    return staleSessionOf(this.#exchange);
  }

  permittedVersion(range: KeyRange, revision: number): Promise<number> {
    return permittedVersion(this.#exchange, range, revision);
  }

  notePin(version: number | undefined): void {
    this.#exchange.pinnedVersion = version;
  }

  get hasOneShard(): boolean {
    return this.#exchange.context.cluster.shardMap.count === 1;
  }

  async submit(command: Parameters<Store["submit"]>[0]): ReturnType<Store["submit"]> {
    const result = await submit(this.#exchange, command);
    if (result.outcome === "committed") {
      this.#exchange.sawVersion(this.committedAt = result.version, command);
      if (command.kind === "delete_range") this.#exchange.usage.wroteKeys(result.deletedCount);
    }
    return result;
  }

  scanTurn(): Promise<Disposable | undefined> | undefined {
    if (this.committedAt !== undefined) return undefined;
    // Behind a very long scan, a request goes on without a turn for the second half of its time.
    const { caller, startedAtMs, deadlineMs } = this.#exchange;
    return this.shared.scanTurns.take(caller.tenant, (startedAtMs + deadlineMs) / 2);
  }

  get freeBytes(): number {
    return this.#sizeBytesMax - this.#keptBytes;
  }

  keep(sizeBytes: number): void {
    this.#keptBytes += sizeBytes;
    if (this.#keptBytes <= smallResultBytesMax) return;
    if (this.freeBytes < 0) {
      throw new RequestError(
        "request_too_large",
        `The request covers more than the ${this.#sizeBytesMax} bytes that this node has memory ` +
          "for; read in pages with a limit, select fewer keys, or raise --memory-limit",
      );
    }
    this.#isInPieces = true;
    const { memory, memory: { work } } = this.#exchange.resources;
    const neededBytes = expansions.etcdResult * this.#keptBytes;
    // Doubling bounds the number of attempts.
    const nextBytes = Math.min(2 * neededBytes, expansions.etcdResult * this.#sizeBytesMax);
    if (this.committedAt === undefined) {
      memory.need(work, memory.bodyBytes + neededBytes, memory.bodyBytes + nextBytes);
      return memory.needForResponse(this.#keptBytes);
    }
    const isFull = (pool: MemoryPool): boolean =>
      pool.usedBytes > committedOverdraft * pool.capacityBytes;
    const totalBytes = Math.max(work.sizeBytes, memory.bodyBytes + neededBytes);
    if (
      isFull(this.#exchange.memoryPools.responses) ||
      (!work.tryGrow(totalBytes) && isFull(work.pool))
    ) {
      throw new RequestError("overloaded", "Too many large responses are in flight");
    }
    work.resize(totalBytes);
  }

  encode(kvs: readonly KeyValue[]): Uint8Array {
    // Only `encodeInSteps` knows encoded entries.
    this.#isInPieces = true;
    return encodeEntries(kvs, this.#call.isJson);
  }

  forget(): void {
    this.#keptBytes = 0;
  }

  /** Returns the response with the result of some work, which is repeated if it lacks memory before it commits. */
  answer(name: ResponseName, work: () => MaybePromise<object>): MaybePromise<Response> {
    const call = this.#call;
    const respond = (fields: object): MaybePromise<Response> => {
      if (!this.#isInPieces) return call.answer(name, fields);
      const encoding = runSteps(encodeInSteps(name, fields, call.isJson), this.clock);
      return andThen(encoding, (pieces) => answerInPieces(call, pieces, this.#keptBytes));
    };
    const retry = async (error: unknown): Promise<Response> => {
      if (!(error instanceof ShortageError)) throw error;
      await this.#exchange.resources.memory.waitAfter(error);
      return await this.answer(name, work);
    };
    let fields: MaybePromise<object>;
    try {
      // After a wait, no admission window bounds these reads. So the memory of the last attempt comes first.
      this.keep(0);
      this.forget();
      fields = work();
    } catch (error) {
      return retry(error);
    }
    return fields instanceof Promise ? fields.then(respond, retry) : respond(fields);
  }
}

/** Returns a response that counts until it is read. @throws {ShortageError} */
function answerInPieces(
  { exchange, contentType }: Call,
  pieces: Iterator<Uint8Array<ArrayBuffer>>,
  sizeBytes: number,
): Response {
  exchange.resources.countChunk(sizeBytes);
  const counted = Iterator.from(pieces).map((piece) => {
    exchange.usage.streamed(piece.length);
    return piece;
  });
  // The entries stay in memory beside their encoding.
  return exchange.answer(
    200,
    contentType,
    exchange.resources.memory.stream(counted, 2 * sizeBytes),
  );
}

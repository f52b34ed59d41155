/**
 * The database with the permissions, quotas and memory limits of one request.
 *
 * The size of a result is unknown until it has been read. So only a bounded number of reads run at once, and each
 * result then reserves its memory. A request that finds none drops what it has, waits, and starts again.
 *
 * @module
 */
import { runSteps } from "../../storage/env/mod.ts";
import { submit } from "../access/gate.ts";
import type { AppContext } from "../http/context.ts";
import type { MainExchange } from "../middleware/exchange.ts";
import type { ResponseMemory } from "../middleware/response_memory.ts";
import { RequestError } from "../wire/errors.ts";
import { type Call, callMsDefault } from "./call.ts";
import { encodeEntries, encodeInSteps, type ResponseName } from "./large_response.ts";
import { ReadLimiter } from "./read_limiter.ts";
import { SerializableReads } from "./serializable.ts";
import type { Store } from "./snapshot.ts";
import { Turns } from "./turns.ts";

/** What the requests of one node share. */
export interface SharedState {
  readonly reads: ReadLimiter;
  /** By key. */
  readonly keyTurns: Turns;
  /** By tenant. */
  readonly memoryTurns: Turns;
  readonly serializable: SerializableReads;
}

/** Requests of one tenant that may wait for memory. */
const waitingCountMax = 256;
const memoryPollMs = 10;

const sharedStates = new WeakMap<AppContext, SharedState>();

/** Returns the state of a node. */
export function sharedStateOf(context: AppContext): SharedState {
  const known = sharedStates.get(context);
  if (known !== undefined) return known;
  const { clock, onFatal, config } = context;
  const state = {
    reads: new ReadLimiter(clock, config),
    keyTurns: new Turns(clock),
    memoryTurns: new Turns(clock),
    serializable: new SerializableReads(onFatal),
  };
  sharedStates.set(context, state);
  return state;
}

/** The store of one request. */
export class RequestStore implements Store {
  readonly database: Store["database"];
  readonly clock: Store["clock"];
  readonly shared: SharedState;
  /** The version of its commit, if any. */
  committedAt: number | undefined;
  encode: Store["encode"];
  readonly #exchange: MainExchange;
  #memory: ResponseMemory | undefined;
  #keptBytes = 0;
  /** The error with which `keep` last reported a lack of memory. */
  #shortage: RequestError | undefined;

  constructor(exchange: MainExchange) {
    this.#exchange = exchange;
    ({ database: this.database, clock: this.clock } = exchange.context);
    this.shared = sharedStateOf(exchange.context);
  }

  get deadlineMs(): number {
    return this.#exchange.deadlineMs;
  }

  get owner(): string {
    return this.#exchange.owner;
  }

  async submit(command: Parameters<Store["submit"]>[0]): ReturnType<Store["submit"]> {
    const result = await submit(this.#exchange, command);
    if (result.outcome === "committed") {
      this.#exchange.sawVersion(this.committedAt = result.version, command);
    }
    return result;
  }

  keep(sizeBytes: number): void {
    this.#keptBytes += sizeBytes;
    this.shared.reads.count(sizeBytes);
    if (this.#keptBytes <= this.shared.reads.unreservedBytesMax) return;
    const memory = this.#memory ??= this.#exchange.resources.responseMemory();
    if (this.#keptBytes > memory.sizeBytesMax) {
      throw new RequestError(
        "request_too_large",
        `The request covers more than the ${memory.sizeBytesMax} bytes that this node has memory ` +
          "for; read in pages with a limit, select fewer keys, or raise --memory-limit",
      );
    }
    if (this.committedAt === undefined && !this.shared.reads.allowsGrowth(this.#keptBytes)) {
      const advice = "retry later, read in pages with a limit, or raise --memory-limit";
      throw new RequestError("overloaded", `The node is too near its memory limit; ${advice}`);
    }
    if (memory.tryReserve(this.#keptBytes)) return;
    const message =
      "Too many large responses are in flight; retry later, or read in pages with a limit";
    throw this.#shortage = new RequestError("overloaded", message);
  }

  forget(): void {
    this.#keptBytes = 0;
  }

  /** Returns the response with the result of some work, which is repeated if it lacks memory before it commits. */
  async answer(call: Call, name: ResponseName, work: () => Promise<object>): Promise<Response> {
    this.encode = (kvs) => {
      // Only `encodeInSteps` knows encoded entries.
      this.#memory ??= this.#exchange.resources.responseMemory();
      return encodeEntries(kvs, call.isJson);
    };
    let fields: object;
    try {
      fields = await work();
    } catch (error) {
      if (!this.#canWaitAfter(error)) throw error;
      fields = await this.#exchange.resources.wait(() => this.#whenMemoryIsFree(work));
    }
    const memory = this.#memory;
    if (memory === undefined) return call.answer(name, fields);
    const pieces = await runSteps(encodeInSteps(name, fields, call.isJson), this.clock);
    this.#memory = undefined;
    return this.#exchange.answer(200, call.contentType, memory.stream(pieces));
  }

  [Symbol.dispose](): void {
    this.#memory?.release();
  }

  #canWaitAfter(error: unknown): boolean {
    return error === this.#shortage && this.committedAt === undefined &&
      this.shared.memoryTurns.lengthOf(this.#exchange.caller.tenant) <= waitingCountMax;
  }

  async #whenMemoryIsFree(work: () => Promise<object>): Promise<object> {
    const { caller, request, startedAtMs, context: { clock, closing } } = this.#exchange;
    // The rest of its time is for the work.
    const untilMs = startedAtMs + Math.min(callMsDefault, 0.75 * (this.deadlineMs - startedAtMs));
    using _turn = await this.shared.memoryTurns.take(caller.tenant, untilMs);
    const memory = this.#memory as ResponseMemory;
    while (clock.monotonicMs() < untilMs) {
      if (request.signal.aborted || closing.aborted || caller.isEnded === true) break;
      // Doubling bounds the number of attempts.
      if (!memory.tryReserve(Math.min(2 * this.#keptBytes, memory.sizeBytesMax))) {
        await clock.sleep(memoryPollMs);
        continue;
      }
      this.forget();
      try {
        return await work();
      } catch (error) {
        if (!this.#canWaitAfter(error)) throw error;
      }
    }
    throw this.#shortage;
  }
}

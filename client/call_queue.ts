/**
 * Gathers calls for single keys into batches, and keeps the order of the calls for each key.
 *
 * @module
 */
import type { Connection, Timed } from "./connection.ts";
import { AnkyloError, errorOf, isFinal } from "./errors.ts";
import { now } from "./time.ts";
import { jsonOf, nameOf, type Operation, type Shown } from "./wire.ts";

export const batchPath = "/v1/batch";
const inFlightCountMax = 4;
/** Requests that may be open before those that wait for a shard keep their places. */
const openCountMax = 128;
/** Bounds of a batch. */
const callCountMax = 64;
const lengthMax = 65_536;
/** Number of calls from which a batch is chosen. To look at all for each batch would stall a long queue. */
const frontCountMax = 1_024;

/** Failures that may be those of one shard. */
const shardCodes = /no_leader|outcome_unknown|contended/;

/** A call about one key, on its way into a batch. */
interface KeyCall {
  readonly key: string;
  readonly isWrite: boolean;
  /** Path of the batch: it says how fresh the reads are. */
  readonly path: string;
  readonly signal?: AbortSignal;
  /** Time at which the caller gives up. */
  endsAt: number;
  /** Operation of the batch. Missing while a schema still looks at the value. */
  json?: string;
  resolve(result: Shown): void;
  reject(error: unknown): void;
}

/**
 * Gathers calls into batches.
 *
 * A call goes once no earlier call of its key waits or is on the way. The node keeps the order within
 * a batch.
 *
 * Calls that wait for a shard hold up no others: their batch gives up its place, and the keys that are settled.
 */
export class CallQueue {
  readonly #connection: Connection;
  #waiting: KeyCall[] = [];
  /** Keys on the way. */
  readonly #busy = new Set<string>();
  #batchCount = 0;
  /** Requests on the way, with a place or without. */
  #openCount = 0;
  #isPlanned = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Puts a call at its place. */
  add(operation: Operation, options: Timed, path = batchPath): Promise<Shown> {
    const { signal } = options;
    let giveUp: () => void;
    const result = new Promise<Shown>((resolve, reject) => {
      signal?.throwIfAborted();
      const call: KeyCall = {
        key: nameOf(operation.key),
        isWrite: operation.op !== "get",
        path,
        signal,
        endsAt: this.#connection.endOf(options),
        resolve,
        reject,
      };
      this.#waiting.push(call);
      giveUp = () => reject(signal?.reason);
      signal?.addEventListener("abort", giveUp);
      jsonOf(operation, this.#connection.json).then((json) => {
        call.json = json;
        this.#plan();
      }, (error) => {
        call.endsAt = 0;
        reject(error);
        this.#plan();
      });
    });
    return signal ? result.finally(() => signal.removeEventListener("abort", giveUp)) : result;
  }

  /** True if no call waits or is on the way. */
  get isIdle(): boolean {
    return this.#waiting.length + this.#busy.size === 0;
  }

  /** Sends what waits once this turn's calls are all there. */
  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    this.#isPlanned = false;
    while (this.#waiting.length > 0 && this.#batchCount < inFlightCountMax && this.#sendNext());
    if (this.#waiting.length > 0) {
      this.#timer ??= setTimeout(() => this.#sweep(), 100);
    } else {
      clearTimeout(this.#timer);
      this.#timer = undefined;
    }
  }

  /** Ends the calls that are over, wherever they wait. */
  #sweep(): void {
    const time = now();
    this.#timer = undefined;
    this.#waiting = this.#waiting.filter((call) => goesOn(call, time));
    this.#flush();
  }

  /** Sends the next batch. @returns False if there is none. */
  #sendNext(): boolean {
    const calls: KeyCall[] = [];
    const blocked = new Set(this.#busy);
    const time = now();
    let length = 0;
    const left = this.#waiting.splice(0, frontCountMax).filter((call) => {
      if (calls.length >= callCountMax) return true;
      if (!goesOn(call, time)) return false;
      const { key, isWrite, path, json, endsAt } = call;
      const first = calls[0] ?? call;
      const isNext = json && !blocked.has(key) && path === first.path &&
        isWrite === first.isWrite && Math.abs(endsAt - first.endsAt) < 100 &&
        length < lengthMax;
      if (!isNext) {
        blocked.add(key);
        return true;
      }
      length += json.length;
      this.#busy.add(key);
      calls.push(call);
      return false;
    });
    this.#waiting.unshift(...left);
    if (calls.length === 0) return false;
    this.#send(calls, true);
    return true;
  }

  /** Sends calls whose keys are busy. @param hasPlace Counts them among the batches on the way. */
  #send(calls: readonly KeyCall[], hasPlace: boolean): void {
    const [{ path, isWrite, endsAt }] = calls;
    /** Keys with calls that are not settled. */
    const held = new Set(calls.map(({ key }) => key));
    const keepOnly = (open: readonly KeyCall[]) => {
      for (const key of held) {
        if (!open.some((call) => call.key === key) && held.delete(key)) this.#busy.delete(key);
      }
      this.#plan();
    };
    const leavePlace = () => {
      if (hasPlace) this.#batchCount--;
      hasPlace = false;
      this.#plan();
    };
    const end = () => {
      this.#openCount--;
      leavePlace();
      keepOnly([]);
    };
    if (hasPlace) this.#batchCount++;
    this.#openCount++;
    this.#connection.send({
      path,
      body: `{"operations":[${calls.map(({ json }) => json)}]}`,
      isWrite,
      options: { endsAt },
      read: async (answer, doubt) => {
        const { results } = await this.#connection.json.read<{ results: Shown[] }>(answer);
        settle(calls, results, { doubt, keepOnly });
      },
      failed: (failure) => {
        if (!shardCodes.test(failure.problem?.code ?? "")) return;
        // Without any leader, each call would come to have a connection of its own.
        if (this.#openCount + (isWrite ? 0 : held.size) > openCountMax) return;
        leavePlace();
        // Gets of a batch read one version, so they fail together.
        if (isWrite || held.size < 2) return;
        for (const key of held) this.#send(calls.filter((call) => call.key === key), false);
        held.clear();
        throw failure;
      },
    }).then(end, (error) => {
      for (const { key, reject } of calls) if (held.has(key)) reject(error);
      end();
    });
  }
}

/** Tells whether a call that waits is still wanted. Rejects it if not. */
function goesOn({ signal, endsAt, reject }: KeyCall, time: number): boolean {
  const isOver = signal?.aborted || endsAt < time;
  if (isOver) reject(new AnkyloError("unavailable", "Request timed out in the client queue"));
  return !isOver;
}

/**
 * Settles the calls of a batch.
 *
 * @throws {AnkyloError} if some are worth another try. `keepOnly` is told which. The node remembers the other writes.
 */
function settle(
  calls: readonly KeyCall[],
  results: readonly Shown[],
  { doubt, keepOnly }: { readonly doubt: unknown; keepOnly(open: readonly KeyCall[]): void },
): void {
  let failure: AnkyloError | undefined;
  const overtaken = overtakenOf(calls, results);
  const open = calls.filter(({ isWrite, resolve, reject }, at) => {
    const result = results[at];
    if (overtaken.has(at)) {
      return reject(new AnkyloError("unknown", "Cannot preserve the order of writes"));
    }
    if (result.status === 200 || result.code === "key_not_found") return resolve(result);
    const error = errorOf(result, isWrite);
    // An earlier try may have come before the quota was reached.
    if (isFinal(error)) return reject(error.code === "quota_exceeded" && doubt || error);
    // All get the same error, so it must not say that nothing was applied.
    if (failure?.code !== "unknown") failure = error;
    return true;
  });
  if (!failure) return;
  const openKeys = new Set(open.map(({ key }) => key));
  if (open.length === calls.filter(({ key }) => openKeys.has(key)).length) {
    keepOnly(open);
    throw failure;
  }
  // Another try could bring a write behind a later one of its key.
  for (const { reject } of open) reject(doubt ?? failure);
}

/**
 * Returns the places of the writes that came behind a later one of their key: a try refused them and
 * applied the later one, and its answer got lost.
 */
function overtakenOf(calls: readonly KeyCall[], results: readonly Shown[]): Set<number> {
  const overtaken = new Set<number>();
  const laterVersions = new Map<string, string>();
  for (let at = calls.length; calls[0].isWrite && at-- > 0;) {
    const { key } = calls[at];
    const { status, versionstamp } = results[at];
    if (status !== 200) continue;
    if (versionstamp > (laterVersions.get(key) ?? versionstamp)) overtaken.add(at);
    else laterVersions.set(key, versionstamp);
  }
  return overtaken;
}

/**
 * Gathers calls for single keys into batches, and keeps the order of the calls for each key.
 *
 * @module
 */
import { addAbortListener, removeAbortListener } from "../core/abort_listeners.ts";
import { type BatchCall, BatchResults } from "./batch_results.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { isConflict, timedOut } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { host, type Timer } from "../core/host.ts";
import type { Operation, Write } from "../types/operation_types.ts";
import type { Reading } from "../types.ts";
import type { Routes } from "../connection/routing.ts";
import {
  checkPredicted,
  isPredicted,
  needsLaterCheck,
  readStored,
  withSchemaAdvice,
} from "../schemas/schema_checks.ts";
import { isTypedPatch, patchJsonOf } from "../schemas/schema_patches.ts";
import { batchFormsOf, type Encoded } from "../schemas/schema_upserts.ts";
import { jsonOf } from "../schemas/schema_writes.ts";
import { Backlog, type Deadline, marginMsOf, now, pauseBefore } from "../core/time.ts";
import { consistencyOf, nameOf, pathOf, type Shown, type WeakConsistency } from "../core/wire.ts";
import { uncheckedJsonOf } from "./writes.ts";

export const batchPath = "/v1/batch";
/** Batches in flight to one node. */
const inFlightCountMax = 4;
/** Requests that may be open before those that wait for a shard keep their places. */
const openCountMax = 128;
/** Bounds of a batch. */
const callCountMax = 64;
const lengthMax = 65_536;
/** Deadlines that differ by this much can share a batch, if that is within the margin of the call. */
const slackMs = 100;
/** Number of calls from which a batch is chosen. To look at all for each batch would stall a long queue. */
const frontCountMax = 1_024;
const resolved = Promise.resolve();

/** A call about one key, on its way into a batch. */
interface KeyCall extends BatchCall, Deadline {
  /** Set for a write that may succeed where a quota or a full disk refuses others. */
  readonly needsNoSpace: boolean;
  /** Path of the batch: it says how fresh the reads are. */
  readonly path: string;
  readonly consistency: WeakConsistency | undefined;
  readonly signal?: AbortSignal;
  /** Operation of the batch. Missing while a schema still looks at the value. */
  json?: string;
  /** Set for a call that may be sent again in another form, so later calls of its key wait for its result. */
  hasOtherForm?: boolean;
  /** The routes from which `leader` was computed. */
  routes: Routes | undefined;
  leader: string | undefined;
  /** Set once the call is sent or has failed. */
  isDequeued: boolean;
}

/** The next batch for one node. */
interface Batch {
  readonly calls: KeyCall[];
  length: number;
}

/**
 * Gathers calls into batches, one series for each leader.
 *
 * A call goes once no earlier call of its key waits or is on the way. The node keeps the order within
 * a batch.
 *
 * Calls that wait for a shard hold up no others: their batch gives up its place, and the keys that are settled.
 */
export class CallQueue {
  readonly #connection: Connection;
  #waiting: KeyCall[] = [];
  readonly #backlog = new Backlog();
  /** How long the last successful batch took. */
  #batchMs = 0;
  /** Keys on the way. */
  readonly #busy = new Set<string>();
  #batchCount = 0;
  /** Batches in flight by leader; `undefined` stands for any node. */
  readonly #batchCounts = new Map<string | undefined, number>();
  /** Requests on the way, with a place or without. */
  #openCount = 0;
  /** The next flush, once it is planned. */
  #planned: Promise<void> | undefined;
  #timer: Timer | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Puts a call at its place. */
  add(
    operation: Operation,
    options: Timed,
    maxStaleness?: Reading["maxStaleness"],
  ): Promise<Shown> {
    const { signal } = options;
    let giveUp: () => void;
    const result = new Promise<Shown>((resolve, reject) => {
      signal?.throwIfAborted();
      const endsAt = this.#connection.endOf(options);
      const call: KeyCall = {
        key: nameOf(operation.key),
        isWrite: operation.op !== "get",
        needsNoSpace: operation.op === "delete" || operation.op === "touch",
        path: maxStaleness === undefined ? batchPath : pathOf(batchPath, { maxStaleness }),
        consistency: consistencyOf(maxStaleness),
        signal,
        endsAt,
        marginMs: marginMsOf(endsAt),
        json: typeof operation.key === "string"
          ? uncheckedJsonOf(operation, this.#connection.json)
          : undefined,
        routes: undefined,
        leader: undefined,
        isDequeued: false,
        resolve,
        reject,
      };
      // The read that a typed patch needs must enter the queue first.
      const encoding = call.json ? undefined : this.#encode(operation, options, call);
      this.#waiting.push(call);
      giveUp = () => reject(signal?.reason);
      if (signal) addAbortListener(signal, giveUp);
      if (!encoding) return this.#plan();
      encoding.then((encoded) => {
        this.#setForms(call, batchFormsOf(encoded));
        this.#plan();
      }, (error) => {
        call.isDequeued = true;
        reject(error);
        this.#plan();
      });
    });
    return signal ? result.finally(() => removeAbortListener(signal, giveUp)) : result;
  }

  /** True if no call waits or is on the way. */
  get isIdle(): boolean {
    return this.#waiting.length + this.#busy.size === 0;
  }

  /** Returns an operation as JSON, once its key's schema has been applied. */
  #encode(operation: Operation, options: Timed, call: KeyCall): Promise<Encoded> {
    const connection = this.#connection;
    if (operation.op !== "get" && needsLaterCheck(operation)) {
      return this.#predictedJson(operation, call);
    }
    if (!isTypedPatch(operation)) return jsonOf(operation, connection);
    const read = async () => {
      const found = await this.add({ op: "get", key: nameOf(operation.key) }, options);
      return found.status === 200 ? found : undefined;
    };
    return patchJsonOf(operation, { connection, read });
  }

  /** Its first read bypasses the queue, so that increments of one key still share batches. */
  async #predictedJson(operation: Write, call: KeyCall): Promise<string> {
    const connection = this.#connection;
    const json = uncheckedJsonOf(operation, connection.json);
    const check = async () => {
      const found = await readStored(connection, call.key, call.endsAt).catch(withSchemaAdvice);
      await checkPredicted(connection, { key: operation.key, json, before: found ?? undefined });
    };
    const isBehind = () =>
      this.#busy.has(call.key) ||
      (this.#waiting.find(({ key, isDequeued }) => key === call.key && !isDequeued) ?? call) !==
        call;
    const wasBehind = isBehind();
    try {
      await check();
    } catch (error) {
      if (!wasBehind || !isPredicted(error)) throw error;
      // The earlier calls of the key may make the result valid.
      while (isBehind() && now() < call.endsAt) await pauseBefore(0);
      await check();
    }
    return json;
  }

  /** Gives a call its JSON. If the condition of the first form fails, the other takes its place in the queue. */
  #setForms(call: KeyCall, [json, other]: readonly [string, string?]): void {
    call.json = json;
    if (other === undefined) return;
    const { reject } = call;
    let isReplaced = false;
    call.hasOtherForm = true;
    call.reject = (error) => {
      if (isReplaced) return;
      if (!isConflict(error) || error.problem?.code !== "precondition_failed") return reject(error);
      isReplaced = true;
      const next = { ...call, isDequeued: false, reject };
      this.#setForms(next, [other, json]);
      this.#waiting.unshift(next);
      this.#plan();
    };
  }

  /** Sends what waits once this turn's calls are all there. */
  #plan(): void {
    // On Node.js, `queueMicrotask` costs several times as much.
    this.#planned ??= resolved.then(() => this.#flush());
  }

  #flush(): void {
    this.#planned = undefined;
    while (this.#waiting.length > 0 && this.#sendNext());
    if (this.#waiting.length > 0) {
      this.#timer ??= host.setTimeout(() => this.#sweep(), 100);
    } else {
      host.clearTimeout(this.#timer);
      this.#timer = undefined;
      this.#backlog.clear();
    }
  }

  /** Ends the calls that are over, wherever they wait. */
  #sweep(): void {
    const time = now();
    this.#timer = undefined;
    this.#waiting = this.#waiting.filter((call) => this.#goesOn(call, time));
    this.#flush();
  }

  /** Returns whether a call that waits is still to be sent. Rejects it if not. */
  #goesOn(call: KeyCall, time: number): boolean {
    const isOver = call.isDequeued || call.signal?.aborted || this.#backlog.isTooLate(call, time);
    if (isOver) call.reject(timedOut("Request timed out in the client queue"));
    return !isOver;
  }

  /** Sends the next batch of each leader. @returns False if there is none. */
  #sendNext(): boolean {
    const routes = this.#connection.routing.routes();
    if (
      (!routes || routes.isUniform) &&
      this.#inFlightTo(routes?.urlOf(undefined)) >= inFlightCountMax
    ) {
      return false;
    }
    const front = this.#waiting.slice(0, frontCountMax);
    const ready: KeyCall[][] = [];
    for (const [leader, batch] of this.#gather(front, routes)) {
      // Each response spreads its callers over all leaders, so batches would shrink to single calls
      // if partial ones could use every slot.
      const isDue = this.#batchCount + ready.length < inFlightCountMax ||
        this.#inFlightTo(leader) === 0 || isFull(batch);
      if (!isDue) continue;
      for (const call of batch.calls) {
        call.isDequeued = true;
        this.#busy.add(call.key);
      }
      ready.push(batch.calls);
    }
    const left = front.filter(({ isDequeued }) => !isDequeued);
    if (left.length < front.length) {
      // Removing from the start does not move the rest of a long queue.
      this.#waiting.splice(0, front.length - left.length);
      left.forEach((call, at) => this.#waiting[at] = call);
    }
    for (const calls of ready) this.#send(calls, true);
    return ready.length > 0;
  }

  /** Selects a batch for each leader with a free slot, and rejects expired calls. */
  #gather(front: readonly KeyCall[], routes: Routes | undefined): Map<string | undefined, Batch> {
    const batches = new Map<string | undefined, Batch>();
    /** The batch with the previous call of each key; null if that call stays in the queue. */
    const previous = new Map<string, Batch | null>();
    const time = now();
    for (const call of front) {
      const { key, isWrite, path, json } = call;
      if (call.routes !== routes) {
        call.routes = routes;
        // Any node serves a read that may be stale.
        call.leader = call.consistency ? undefined : routes?.urlOf(key);
      }
      let batch = batches.get(call.leader);
      const hasSpace = batch ? !isFull(batch) : this.#inFlightTo(call.leader) < inFlightCountMax;
      if (!hasSpace && batch && (!routes || routes.isUniform)) break;
      call.isDequeued = !this.#goesOn(call, time);
      if (call.isDequeued) continue;
      const first = batch?.calls[0] ?? call;
      const isInOrder = previous.has(key) ? previous.get(key) === batch : !this.#busy.has(key);
      const isNext = hasSpace && json && isInOrder &&
        path === first.path && isWrite === first.isWrite &&
        this.#mayEndAt(call, first.endsAt) && !mayOvertake(call, previous.get(key));
      if (!isNext) {
        previous.set(key, null);
        continue;
      }
      if (!batch) batches.set(call.leader, batch = { calls: [], length: 0 });
      previous.set(key, call.hasOtherForm ? null : batch);
      batch.calls.push(call);
      batch.length += json.length;
    }
    return batches;
  }

  /** Returns whether a call can share the deadline of a batch. */
  #mayEndAt({ endsAt, marginMs }: KeyCall, time: number): boolean {
    // To keep up with a slow server, a batch must take more calls than arrived during the previous one.
    const allowedMs = time < endsAt ? Math.max(slackMs, 2 * this.#batchMs) : slackMs;
    return Math.abs(endsAt - time) <= Math.min(marginMs, allowedMs);
  }

  #inFlightTo(leader: string | undefined): number {
    return this.#batchCounts.get(leader) ?? 0;
  }

  #countBatch(leader: string | undefined, change: number): void {
    this.#batchCount += change;
    const count = this.#inFlightTo(leader) + change;
    if (count > 0) this.#batchCounts.set(leader, count);
    else this.#batchCounts.delete(leader);
  }

  /** Sends calls whose keys are busy. @param hasPlace Counts them among the batches on the way. */
  #send(calls: readonly KeyCall[], hasPlace: boolean): void {
    const [{ key, leader, path, consistency, isWrite, endsAt }] = calls;
    const sentAt = now();
    /** Keys with calls that are not settled. */
    const held = new Set(calls.map(({ key }) => key));
    const keepOnly = (open: readonly KeyCall[]) => {
      for (const key of held) {
        if (!open.some((call) => call.key === key) && held.delete(key)) this.#busy.delete(key);
      }
      this.#plan();
    };
    const leavePlace = () => {
      if (hasPlace) this.#countBatch(leader, -1);
      hasPlace = false;
      this.#plan();
    };
    const end = () => {
      this.#openCount--;
      leavePlace();
      keepOnly([]);
    };
    const results = new BatchResults(calls, this.#connection.endpoints);
    if (hasPlace) this.#countBatch(leader, 1);
    this.#openCount++;
    this.#connection.call({
      kind: "data",
      consistency,
      path,
      key,
      body: `{"operations":[${calls.map(({ json }) => json)}]}`,
      isWrite,
      options: { endsAt, lane: "none" },
      readsText: true,
      read: async (answer, doubt) => {
        const response = await this.#connection.json.read<{ results: Shown[] }>(answer);
        const failure = results.settle(response.results, doubt);
        if (!failure) return;
        keepOnly(results.open);
        throw failure;
      },
      isPartlyApplied: () => results.open.length < calls.length,
      failed: (failure, isInDoubt) => {
        const { open } = results;
        const { kind, scope } = failureOf(failure);
        // Without any leader, each call would come to have a connection of its own.
        const waitsAside = scope === "shard" &&
          this.#openCount + (isWrite ? 0 : held.size) <= openCountMax;
        if (waitsAside) leavePlace();
        // Writes keep their request, unless the next cluster may lack the records of the settled ones.
        const mayLeave = !isWrite || !isInDoubt && (kind === "wrongScope" || kind === "notPrimary");
        if (waitsAside && !isWrite && held.size > 1) {
          // Gets of a batch read one version, so they fail together.
          for (const key of held) this.#send(open.filter((call) => call.key === key), false);
        } else if (mayLeave && open.length < calls.length) this.#send(open, hasPlace);
        else return;
        held.clear();
        throw failure;
      },
    }).then(() => {
      this.#batchMs = now() - sentAt;
      end();
    }, (error) => {
      this.#backlog.ended(calls[0], now());
      for (const { key, reject } of calls) if (held.has(key)) reject(error);
      end();
    });
  }
}

function isFull({ calls, length }: Batch): boolean {
  return calls.length >= callCountMax || length >= lengthMax;
}

/** Returns whether a write could succeed after an earlier one to its key is refused, which a retry might then apply. */
function mayOvertake({ key, needsNoSpace }: KeyCall, batch: Batch | null | undefined): boolean {
  return needsNoSpace && !!batch?.calls.some((call) => call.key === key && !call.needsNoSpace);
}

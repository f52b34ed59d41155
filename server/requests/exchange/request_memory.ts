/**
 * The reservations of one request: for its body as it arrives, for its work, and for its response until that is read.
 *
 * Work reserves memory for the bytes that it has found. On a shortage it drops what it has, waits, and runs again. A
 * small request reserves nothing and so never waits, because admission control bounds their number.
 *
 * @module
 */
import { countBuffer, coverageMark, Reservation } from "../../../storage/env/mod.ts";
import { type Activity, cancelledError } from "../access/activity.ts";
import {
  type AdmissionController,
  type Applicant,
  smallBodyBytes,
} from "../admission/controller.ts";
import { expansions } from "../../config/memory_plan.ts";
import type { WorkerContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import type { MemoryPools } from "./memory_pools.ts";
import type { UnframedBody } from "../../formats/unframed_body.ts";
import type { TimeLimited, Timeouts } from "./timeouts.ts";

/** The runtime's view of one request. */
export interface Delivery {
  readonly remoteAddr: { readonly hostname: string; readonly port?: number };
  /** Settles once a streamed response is sent or abandoned. Absent unless the request came from `Deno.serve`. */
  readonly completed?: Promise<void>;
  /** Set if an HTTP worker passes on a request without framing. */
  readonly unframed?: UnframedBody;
}

/** What reservations need of their thread. */
export interface MemoryHost {
  readonly context: WorkerContext;
  readonly admission: AdmissionController;
  readonly memory: MemoryPools;
  readonly timeouts: Timeouts;
}

/** The request that is charged. `RequestResources` describes these members. */
interface MemoryUser extends Applicant {
  readonly isRefusable: boolean;
  readonly delivery: Delivery | undefined;
  readonly isMultiplexed: boolean;
  readonly activity?: Activity & { readonly isInterrupted: boolean; checkInterrupted(): void };
  checkToken(): void;
}

/** A repeatable read of unknown size. */
export interface GrowingRead<Result> {
  /** The last budget. */
  readonly sizeBytesMax: number;
  /** Reads about so many bytes at most. @param part What the previous budget allowed, unless a wait has dropped it. */
  read(budgetBytes: number, part?: Result): Promise<Result>;
  /** Set if a result that is cut is valid too, as a page is. Near the memory limit it is then returned. */
  readonly mayBeShort?: boolean;
  /** Tells whether a larger budget would yield more. */
  isCut(result: Result): boolean;
  sizeOf(result: Result): number;
}

type Piece = Uint8Array<ArrayBuffer>;

/** A smaller body or value reserves no memory. */
export const unreservedBytesMax = 65_536;
/** A response that has not been read for this long is cut off if others wait for its memory. */
const stalledMs = 5_000;
/** The factor between two budgets of a read. */
const budgetGrowth = 4;
/** Requests may wait with their values until `work` holds this multiple of its capacity. */
const keptOverdraft = 1.5;
/** They may wait for unread responses until their tenant holds this part of `work`. */
const keptForClientRatio = 1 / 2;
/** The most that the runtime holds of an unread HTTP/2 response: its send buffer, and two pieces. */
const streamBufferBytes = 1_048_576;
/** What an item of a batch or transaction takes while it runs: its command, lock, versions and result. */
const operationBytes = 6_144;

/** A reservation cannot grow without waiting. The client gets this error if the request cannot wait, or waits too long. */
export class ShortageError extends RequestError {
  readonly reservation: Reservation;
  readonly wantedBytes: number;
  /** What the request is about to allocate, if that includes memory that it has already reserved. */
  readonly addedBytes: number | undefined;

  constructor(reservation: Reservation, wantedBytes: number, addedBytes?: number) {
    super(
      "overloaded",
      "Other large requests or unread responses are using the memory; retry later",
    );
    this.reservation = reservation;
    this.wantedBytes = wantedBytes;
    this.addedBytes = addedBytes;
    // Its frames would keep the values of the failed attempt in memory throughout the wait.
    this.stack = this.message;
  }
}

/** The memory of one request. Its methods throw a {@linkcode RequestError} to refuse it. */
export class RequestMemory implements Disposable {
  readonly upload: Reservation;
  readonly work: Reservation;
  /** The part of `work` that is for the body, or for other bytes that the request keeps while it waits. */
  bodyBytes = 0;
  isWaiting = false;
  readonly #host: MemoryHost;
  readonly #request: MemoryUser;
  /** For the response: of its HTTP/2 connection if it has one, and then of its tenant. */
  #unsent: Reservation[] | undefined;
  #isResponseAdmitted = false;
  /** The budget that a read has reached. It continues there after a wait. */
  #budgetBytes = 0;
  /** Set once the reservation is for values that have been read, and cannot be read again. */
  #hasValues = false;

  constructor(host: MemoryHost, request: MemoryUser) {
    this.#host = host;
    this.#request = request;
    this.upload = new Reservation(host.memory.uploads, request.caller.tenant);
    this.work = new Reservation(host.memory.work, request.caller.tenant);
  }

  /** Returns everything that no response has taken over. */
  [Symbol.dispose](): void {
    for (const one of [this.upload, this.work, ...this.#unsent ?? []]) one.resize(0);
  }

  /** Grows a reservation, or throws a shortage. @param nextBytes What to wait for before the next attempt. */
  need(reservation: Reservation, totalBytes: number, nextBytes: number = totalBytes): void {
    // A pool grants its oldest request any size, whatever else the process holds.
    const isHeld = reservation !== this.work || this.#hasValues ||
      this.#host.admission.memory.canHold(totalBytes - reservation.sizeBytes);
    if (isHeld && tryReserve(reservation, totalBytes)) return;
    throw new ShortageError(reservation, nextBytes);
  }

  /** Runs work, and again after each shortage. It must have no effect before its last reservation. */
  async retrying<Result>(work: () => Result | Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        return await work();
      } catch (error) {
        if (!(error instanceof ShortageError)) throw error;
        await this.waitAfter(error);
      }
    }
  }

  /** Returns the memory of a failed attempt, and waits for what it lacked. */
  async waitAfter(shortage: ShortageError): Promise<void> {
    coverageMark("request waits for memory");
    const { admission, context: { clock, closing } } = this.#host;
    const resources = this.#request;
    const { request, deadlineMs, slot } = resources;
    const sinceMs = clock.monotonicMs();
    this.#isResponseAdmitted = false;
    this.work.resize(this.bodyBytes);
    for (const one of this.#unsent ?? []) one.resize(0);
    // Small requests share this admission window. That of large bodies bounds their memory.
    if (slot?.flow.isLarge === false) admission.release(resources, sinceMs);
    const isCancelled = (): boolean =>
      closing.aborted || request.signal.aborted || resources.activity?.isInterrupted === true;
    this.isWaiting = true;
    const isGranted = sinceMs < deadlineMs &&
      await shortage.reservation.grow(shortage.wantedBytes, { deadlineMs, isCancelled });
    this.isWaiting = false;
    const isHeld = !isGranted || shortage.reservation !== this.work || this.#hasValues ||
      await admission.memory.prepareFor(
        shortage.addedBytes ?? shortage.wantedBytes - this.bodyBytes,
        clock,
      );
    // Otherwise a whole queue of local reads could run before the next Raft message.
    await clock.yield();
    admission.countWait(resources, clock.monotonicMs() - sinceMs);
    resources.checkToken();
    resources.activity?.checkInterrupted();
    if (!isGranted || admission.memory.isExhausted) throw admission.shed(shortage.message);
    if (isHeld) return;
    throw admission.shed(
      "Cannot serve the request: the node is too near its memory limit for one of this size; " +
        "it was not applied. Retry later, or split it",
    );
  }

  /** Reserves the memory for processing a body, with its parsed elements and its items as far as they are counted. */
  needForBody(sizeBytes: number, { heapBytes, itemCount } = { heapBytes: 0, itemCount: 0 }): void {
    const { memory } = this.#host.admission;
    const parsedBytes = expansions.stored * sizeBytes + heapBytes;
    const bytesMax = memory.plan.poolBytesMax.work;
    if (parsedBytes > bytesMax) {
      throw new RequestError(
        "request_too_large",
        "Cannot accept the body: its elements do not fit within this node's memory limit; " +
          "split the request, or raise the limit",
      );
    }
    const runningBytes = operationBytes * itemCount;
    const totalBytes = Math.min(parsedBytes + runningBytes, bytesMax);
    // The reservation grows in steps during the survey, and all of it is allocated afterwards.
    if (!memory.canHold(totalBytes) || !tryReserve(this.work, totalBytes)) {
      const nextBytes = Math.min(totalBytes + heapBytes, bytesMax);
      throw new ShortageError(this.work, nextBytes, totalBytes);
    }
    this.bodyBytes = totalBytes;
  }

  /** Runs a read within growing budgets. The first needs no reservation, so a wait for a leader holds none. */
  read<Result>(growing: GrowingRead<Result>): Promise<Result> {
    return this.retrying(() => this.attemptRead(growing));
  }

  /** As `read`, for a caller that has more to repeat after a shortage. */
  async attemptRead<Result>(growing: GrowingRead<Result>): Promise<Result> {
    const { sizeBytesMax, read, isCut, sizeOf } = growing;
    let result: Result | undefined;
    for (;;) {
      const budgetBytes = Math.min(this.#budgetBytes || this.uncountedBytes, sizeBytesMax);
      if (this.#budgetBytes > 0) this.needForValues(budgetBytes);
      result = await read(budgetBytes, result);
      const sizeBytes = Math.min(sizeOf(result), sizeBytesMax);
      const nextBytes = budgetGrowth * Math.max(budgetBytes, sizeBytes);
      const isFinal = budgetBytes === sizeBytesMax || !isCut(result) ||
        (growing.mayBeShort === true && !this.#canGrowTo(Math.min(nextBytes, sizeBytesMax)));
      if (isFinal) {
        // One value may exceed the budget. The next attempt must keep the memory that it has waited for.
        if (sizeBytes > budgetBytes) this.#budgetBytes = sizeBytes;
        this.needForValues(sizeBytes);
        return result;
      }
      countBuffer(sizeBytes);
      this.#budgetBytes = nextBytes;
    }
  }

  #canGrowTo(valuesBytes: number): boolean {
    const totalBytes = this.bodyBytes + expansions.stored * valuesBytes;
    return this.#host.admission.memory.canHold(totalBytes - this.work.sizeBytes);
  }

  /** Reserves memory for values that are read, and returns any excess. */
  needForValues(sizeBytes: number, { isReturned } = { isReturned: true }): void {
    const valuesBytes = sizeBytes > this.uncountedBytes ? expansions.stored * sizeBytes : 0;
    const totalBytes = this.bodyBytes + valuesBytes;
    if (totalBytes < this.work.sizeBytes) this.work.resize(totalBytes);
    else this.need(this.work, totalBytes);
    if (isReturned) this.needForResponse(sizeBytes);
  }

  /** Reserves memory for values that cannot be read again. They count during the wait, which bounds the waiters. */
  async waitWithValues(sizeBytes: number): Promise<void> {
    const { pool, owner } = this.work;
    const isFull = pool.usedBytes - this.work.sizeBytes > keptOverdraft * pool.capacityBytes;
    this.bodyBytes += sizeBytes;
    this.#hasValues = true;
    for (;;) {
      try {
        return this.needForValues(sizeBytes);
      } catch (error) {
        if (isFull || !(error instanceof ShortageError)) throw error;
        const heldBytes = pool.reserved.usedBy(owner) - this.work.sizeBytes;
        const isForClient = error.reservation !== this.work;
        if (isForClient && heldBytes > keptForClientRatio * pool.capacityBytes) throw error;
        await this.waitAfter(error);
      }
    }
  }

  /** Checks that the client may have a response with so many bytes of values. That is then not refused. */
  needForResponse(valuesBytes: number): void {
    // Base64 and escapes enlarge the values.
    if (!this.mustHold(2 * valuesBytes)) return;
    const reservations = this.#responseReservations();
    if (this.work.sizeBytes <= this.bodyBytes) {
      // Neither `work` nor, after a wait, an admission window bounds the number of these.
      for (const one of reservations) this.need(one, this.#unsentBytes(one, valuesBytes));
      this.#isResponseAdmitted = true;
      return;
    }
    for (const one of reservations) {
      // Any free memory will do, or requests could take turns at this pool and `work` forever. That bounds the excess.
      const isFree = !one.hasPassed && (this.#isResponseAdmitted || one.tryGrow(1));
      if (!isFree && !one.tryPass(this.#unsentBytes(one, valuesBytes))) {
        throw new ShortageError(one, 1);
      }
    }
    for (const one of reservations) if (!one.hasPassed) one.resize(0);
    this.#isResponseAdmitted = true;
  }

  /** Checks that the connection may have another response, of a size that is not known yet. */
  needForConnection(): void {
    for (const ofConnection of this.#responseReservations().slice(0, -1)) {
      this.need(ofConnection, 1);
      // A response that has passed uses up the margin, which ends the passing.
      if (!ofConnection.hasPassed) ofConnection.resize(0);
    }
  }

  /** Tells whether a response of this size must be sent with `stream`. */
  mustHold(sizeBytes: number): boolean {
    if (sizeBytes <= smallBodyBytes) return false;
    const { plan, isReclaiming } = this.#host.admission.memory;
    const bytesMax = isReclaiming ? unreservedBytesMax : plan.uncountedBytes;
    if (sizeBytes > bytesMax) return true;
    // An HTTP/2 connection has many responses at once.
    const request = this.#request;
    return sizeBytes > bytesMax / 4 && request.delivery !== undefined && request.isMultiplexed;
  }

  /** The most bytes of values for which `needForValues` reserves nothing, on any connection. */
  get unreservedValuesBytes(): number {
    const { plan, isReclaiming } = this.#host.admission.memory;
    return (isReclaiming ? unreservedBytesMax : plan.uncountedBytes) / 8;
  }

  get uncountedBytes(): number {
    return this.#host.admission.memory.plan.uncountedBytes;
  }

  /** Reserves memory for values that are read and written again, and returns any excess. The body must have none. */
  needForMove(sizeBytes: number, { isReturned } = { isReturned: false }): void {
    const neededBytes = sizeBytes > unreservedBytesMax ? expansions.stored * sizeBytes : 0;
    this.need(this.work, neededBytes);
    if (isReturned) this.needForResponse(sizeBytes);
    this.work.resize(neededBytes);
  }

  /** Reserves the same, if that needs no wait. */
  tryForMove(sizeBytes: number): boolean {
    return this.work.tryGrow(expansions.stored * sizeBytes);
  }

  /**
   * Returns a body that counts until the client has read it, and fails if the client stops reading. The runtime
   * would keep a whole body for as long as its connection is open.
   */
  stream(pieces: Iterator<Piece>, sizeBytes: number): ReadableStream<Piece> {
    const { context: { clock, config }, timeouts, memory: { responses } } = this.#host;
    const { caller: { tenant }, isRefusable, delivery } = this.#request;
    let { activity } = this.#request;
    // A request that has outlasted its cancellation reports its result. Only another one breaks that off.
    if (activity?.isInterrupted === false) activity.isCancelled = false;
    const reservations = this.#responseReservations();
    // Without a memory limit, nothing else bounds the responses that were admitted together.
    const isExcessive = responses.reserved.usedBy(tenant) > 2 * config.answerSizeBytesInFlightMax;
    if (isRefusable && (isExcessive || !this.#isResponseAdmitted)) {
      for (const one of reservations) this.need(one, this.#unsentBytes(one, sizeBytes));
    } else if (isExcessive) {
      const error = new Error("Too many responses are waiting to be read");
      return new ReadableStream({ start: (controller) => controller.error(error) });
    }
    this.#unsent = undefined;
    for (const one of reservations) {
      const unsentBytes = this.#unsentBytes(one, sizeBytes);
      // The response exists, so it counts even if neither the pool nor its margin has room.
      tryReserve(one, unsentBytes);
      one.resize(unsentBytes);
    }
    const [ofTenant, ofConnection] = reservations.reverse();
    // The runtime frees the buffers of an HTTP/2 stream only if its client reads or leaves.
    delivery?.completed?.catch(() => {}).then(() => ofConnection?.resize(0));
    let readAtMs = clock.monotonicMs();
    let reading: TimeLimited;
    // Only the etcd port can tell its client the reason.
    const cancellationOf = (): Error =>
      isRefusable
        ? cancelledError()
        : new RequestError("outcome_unknown", "The response was cancelled");
    const end = (): void => {
      // The runtime may keep the stream.
      pieces = [].values();
      activity = undefined;
      timeouts.remove(reading);
      ofTenant.resize(0);
    };
    return new ReadableStream(
      {
        start(controller): void {
          reading = {
            kind: "answer",
            get activity(): Activity | undefined {
              return activity;
            },
            bufferedBytes: sizeBytes,
            get endsAtMs(): number {
              const isInTheWay = responses.hasWaiters &&
                !responses.reserved.hasRoom(tenant, sizeBytes);
              return readAtMs + Math.min(config.streamIdleMs, isInTheWay ? stalledMs : Infinity);
            },
            onTimeout(reason): void {
              end();
              controller.error(
                reason === "cancelled"
                  ? cancellationOf()
                  : new Error("Timed out waiting for the client to read"),
              );
            },
          };
          timeouts.add(reading);
        },
        pull(controller): void {
          readAtMs = clock.monotonicMs();
          // An iterator may return its last piece, because the runtime asks for no more than a declared length.
          const { done, value } = pieces.next();
          if (value !== undefined) controller.enqueue(value);
          if (done !== true) return countBuffer(value.length);
          end();
          controller.close();
        },
        cancel: end,
      },
      { highWaterMark: 0 },
    );
  }

  #unsentBytes({ pool }: Reservation, sizeBytes: number): number {
    return pool === this.#host.memory.responses
      ? sizeBytes
      : Math.min(sizeBytes, streamBufferBytes);
  }

  #responseReservations(): Reservation[] {
    if (this.#unsent !== undefined) return this.#unsent;
    const { responses, http2_responses: connections } = this.#host.memory;
    const { caller, delivery } = this.#request;
    this.#unsent = [new Reservation(responses, caller.tenant)];
    try {
      const address = delivery?.remoteAddr;
      if (address) {
        this.#unsent.unshift(new Reservation(connections, `${address.hostname} ${address.port}`));
      }
    } catch {
      // The client has left.
    }
    return this.#unsent;
  }
}

/** Grows a reservation in its turn or ahead of it, if that needs no wait. */
export function tryReserve(reservation: Reservation, totalBytes: number): boolean {
  return reservation.tryGrow(totalBytes) || reservation.tryPass(totalBytes);
}

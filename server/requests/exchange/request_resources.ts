/**
 * Accounts for what one request uses: its place among the requests in progress, its admission slot, its token's rate,
 * and memory for bodies, responses and queries.
 *
 * @module
 */
import { Reservation, type Shares } from "../../../storage/env/mod.ts";
import type { Activity, WaitReason } from "../access/activity.ts";
import { type Caller, tokenEnded } from "../access/caller.ts";
import { isLimited, type Rates } from "../access/rates.ts";
import {
  type Applicant,
  type Slot,
  smallBodyBytes,
  type Workload,
} from "../admission/controller.ts";
import { zeroMs } from "../admission/zero_ms.ts";
import { expansions } from "../../config/memory_plan.ts";
import type { RequestUsage } from "../../telemetry/request_usage.ts";
import type { RequestTrace } from "../../telemetry/tracing.ts";
import { RequestError } from "../../formats/errors.ts";
import { batchOperationCountMax, pageSizeBytesMax } from "../../formats/limits.ts";
import { unframedBodyOf } from "../../formats/unframed_body.ts";
import {
  abortedByClient,
  type BodyLimits,
  type BodyOwner,
  type BodyReader,
  type BodyResult,
  parseLength,
} from "./body.ts";
import { type BodyKind, checkBodyEnd } from "./body_end.ts";
import { type GzipPieces, piecesOf } from "./compression.ts";
import type { ConnectionUse, ConnectionUses } from "./connection_uses.ts";
import { type OpenMemory, openMemoryShortage, openSizes } from "./open_memory.ts";
import {
  type Delivery,
  type MemoryHost,
  RequestMemory,
  ShortageError,
  tryReserve,
  unreservedBytesMax,
} from "./request_memory.ts";
import { StreamChunks } from "./stream_chunks.ts";

/** The resources that the requests of a thread share. */
export interface ResourcePools extends MemoryHost {
  /** Requests in progress, queued ones included. */
  readonly inWorkCount: number;
  readonly bodies: BodyReader;
  readonly connections: ConnectionUses;
  readonly authenticator: { readonly isShared: boolean; look(): void };
  /** Places for requests in progress. */
  readonly places: Shares;
  readonly open: OpenMemory;
  readonly streams: Shares;
  readonly watches: Shares;
  readonly rates: Rates;
}

/** The request that is charged. Admission may extend its deadline, and changes nothing else. */
export interface ResourceUser extends Activity, Pick<BodyOwner, "request" | "header"> {
  readonly isInterrupted: boolean;
  checkInterrupted(): void;
  cancellation(): Error;
  readonly connection: Delivery & { readonly isHttp2?: boolean } | undefined;
  readonly hasDefaultTimeout: boolean;
  readonly usage: RequestUsage;
  readonly trace?: RequestTrace;
  readonly hasOnlyRead?: boolean;
  deadlineMs: number;
}

/** Only a longer query looks for its client: the runtime makes a signal when it is first asked for. */
const longQueryMs = 500;
/** Assumed size of a body without a declared length. */
const chunkedSizeBytes = 65_536;
/** Requests in progress above which uploads are read so as to keep connection buffers small. */
const crowdedCount = 32;
/** The runtime allocates so much for a read of a body before any byte arrives, or the length of a smaller body. */
const readBufferBytes = 65_536;
/** The pool of uploads is crowded above this part of its capacity. */
const crowdedRatio = 1 / 8;
/** In a crowded pool, a new HTTP/2 upload is expected to arrive at full speed for this long. */
const expectedMs = 1_000;
/** In a crowded pool, an upload reserves this multiple of the bytes that have arrived. */
const uploadGrowth = 4;
/** Memory of a stream of large values whose client is slow. */
const largeStreamBytes = 3 * 1_048_576;

/** A scan of this cost, which is about its number of entries, counts as one operation against a rate limit. */
const scanCostPerOperation = 1_000;

/**
 * What a request counts against its token's rate limit on this node. The node that the client has called counts its
 * operations, and the node that runs it counts its scans, whose size only that node knows.
 */
export type RateCounting = "all" | "scans" | "nothing";

/** The resources of one request. `release` must follow once it has been answered. */
export class RequestResources implements Applicant, BodyOwner {
  readonly request: Request;
  readonly startedAtMs: number;
  /** The admission queue of its route. */
  workload: Workload | undefined;
  /** Set if a part of the body must not be taken for the whole. */
  bodyKind: BodyKind | undefined;
  /** Set for a `POST` that changes nothing. */
  isPostedRead = false;
  /** `startedAtMs`, until `serve` clears it at the first wait. It saves a put one reading of the clock. */
  arrivalMs: number | undefined;
  /** Time that it has only waited for a change. */
  waitedMs: number = zeroMs;
  /** Sees the body before admission, and may change `workload` and `needsNoLeader`. It must not throw. */
  classify: ((body: Uint8Array) => void) | undefined;
  /** Set by `held`. */
  hasHeldResponse = false;
  /** Set during `wait`. */
  awaited: WaitReason | undefined;
  // `Applicant` describes these four.
  needsNoLeader = false;
  isUnsheddable = false;
  queuedMs: number = zeroMs;
  slot: Slot | undefined;

  readonly #pools: ResourcePools;
  readonly #user: ResourceUser;
  #memory: RequestMemory | undefined;
  #connectionUse: ConnectionUse | undefined;
  /** The memory of its streams and queries. */
  #accounts: Set<{ readonly sizeBytes: number }> | undefined;
  #hasPlace = false;
  #outlastsResponse = false;
  #isBodyPassed = false;
  #arrivedBytes = 0;
  /** Operations that were taken from the buckets of the token. */
  #takenCount = 0;
  #counting: RateCounting = "nothing";

  constructor(pools: ResourcePools, user: ResourceUser) {
    this.#pools = pools;
    this.#user = user;
    this.request = user.request;
    this.startedAtMs = this.arrivalMs = user.startedAtMs;
  }

  get caller(): Caller {
    return this.#user.caller;
  }

  get activity(): ResourceUser {
    return this.#user;
  }

  cancellation(): Error {
    return this.#user.cancellation();
  }

  /** The memory that is reserved for it, except that of a large response. */
  get heldBytes(): number {
    const accounts = [this.#memory?.upload, this.#memory?.work, ...this.#accounts ?? []];
    return accounts.reduce((sum, account) => sum + (account?.sizeBytes ?? 0), 0);
  }

  get waitsForMemory(): boolean {
    return this.#memory?.isWaiting === true;
  }

  get hasDefaultTimeout(): boolean {
    return this.#user.hasDefaultTimeout;
  }

  get deadlineMs(): number {
    return this.#user.deadlineMs;
  }

  set deadlineMs(atMs: number) {
    this.#user.deadlineMs = atMs;
  }

  get memory(): RequestMemory {
    return this.#memory ??= new RequestMemory(this.#pools, this);
  }

  /**
   * Returns memory for work that has its own deadline, and may serve other requests too. The caller disposes of it.
   *
   * @param sent Resolves once the runtime has sent the result, if that is only a part of the response.
   */
  separateMemory(deadlineMs: number, sent?: Promise<void>): RequestMemory {
    const { caller, startedAtMs, delivery: connection } = this;
    // Work for other clients must not wait for this one's connection.
    const delivery = sent && connection && {
      // It throws once the client has left.
      get remoteAddr(): Delivery["remoteAddr"] {
        return connection.remoteAddr;
      },
      completed: sent,
    };
    return new RequestMemory(this.#pools, {
      caller,
      startedAtMs,
      deadlineMs,
      request: { signal: { aborted: false } },
      slot: undefined,
      queuedMs: 0,
      isUnsheddable: false,
      delivery,
      isMultiplexed: delivery !== undefined && this.isMultiplexed,
      isRefusable: false,
      checkToken(): void {},
    });
  }

  /** True if the request changes nothing, so that even its response may be refused. */
  get isRefusable(): boolean {
    return this.isPostedRead || this.#user.hasOnlyRead === true || this.request.method === "GET";
  }

  /** Set if the runtime serves the request. The etcd port counts the buffers of its connections itself. */
  get delivery(): Delivery | undefined {
    const { connection } = this.#user;
    return connection && "completed" in connection ? connection : undefined;
  }

  /** Does not access a body that `readBody` must check. */
  get lacksBody(): boolean {
    return this.bodyKind === undefined && this.request.body === null;
  }

  header(name: string): string | null {
    return this.#user.header(name);
  }

  /** True if the token has a rate limit now, and the client has called this node. */
  get hasRate(): boolean {
    return this.#counting === "all" && isLimited(this.caller.made);
  }

  /** True while a stream must pause, because its token has scanned more than its rate limit allows. */
  get isOverRate(): boolean {
    const { made } = this.caller;
    return this.#counting !== "nothing" && isLimited(made) && this.#pools.rates.isInDebt(made);
  }

  /** Counts one operation against the token's rate, and takes a place. @throws {RequestError} `overloaded`. */
  enter(counting: RateCounting): void {
    this.#counting = counting;
    if (counting === "all") this.countOperations(1);
    else if (counting === "scans" && isLimited(this.caller.made)) {
      this.#pools.rates.take(this.caller.made, { count: 0 });
    }
    this.#takenCount = 1;
    this.#pools.places.take(this.caller.tenant);
    this.#hasPlace = true;
  }

  /** Returns the memory, the place and the admission slot. */
  release(status: number, nowMs: number): void {
    if (this.#outlastsResponse) return;
    if (this.#user.usage.scanCost > scanCostPerOperation) this.#chargeScans();
    this.#memory?.[Symbol.dispose]();
    this.#leave(status, nowMs);
  }

  /** Returns the place and the admission slot. @param status Set if the work is done. */
  #leave(status?: number, nowMs = this.#pools.context.clock.monotonicMs()): void {
    if (!this.#hasPlace) return;
    this.#pools.places.give(this.caller.tenant);
    this.#pools.admission.release(this, nowMs, status);
    this.#hasPlace = false;
  }

  /**
   * Reads the body, and waits for admission. Nothing else may access `request.body` first.
   *
   * @throws {RequestError} `length_required`, and as {@linkcode BodyReader.read} does.
   */
  readBody(limits: BodyLimits): BodyResult {
    const { bodyKind } = this;
    const length = this.header("content-length");
    return length === null && bodyKind !== undefined
      ? this.#readWithoutLength(bodyKind, limits)
      : this.#read(length, limits);
  }

  /** Only `Deno.serve` hides a reset. The etcd port and other nodes report it as an error of the body. */
  #readWithoutLength(kind: BodyKind, limits: BodyLimits): BodyResult {
    const { connection } = this.#user;
    const contentType = this.header("content-type");
    // Without a type, any message is refused, so the route acts only on an empty body.
    if (kind === "message" && contentType === null) return this.#read(null, limits);
    const unframed = connection?.unframed ??
      unframedBodyOf(this.request, { connection, requestCount: () => this.#pools.inWorkCount });
    if (unframed === undefined) return this.#read(null, limits);
    return unframed.hasEnded().then(async (hasEnded) => {
      const bytes = await this.#read(null, limits);
      if (await unframed.wasReset()) throw abortedByClient();
      if (hasEnded && bytes.length === 0) return bytes;
      await checkBodyEnd(bytes, { kind, contentType, clock: this.#pools.context.clock });
      return bytes;
    });
  }

  #read(length: string | null, limits: BodyLimits): BodyResult {
    const { workload } = this;
    const { bodies } = this.#pools;
    this.#isBodyPassed = limits.isPassed === true;
    if (workload === undefined || limits.isFramed === true) return bodies.read(this, limits);
    const sizeBytes = length === null ? chunkedSizeBytes : parseLength(length);
    const isLarge = sizeBytes > smallBodyBytes && sizeBytes <= limits.sizeBytesMax &&
      sizeBytes <= this.fittingSizeBytes(limits);
    return isLarge && !this.isUnsheddable
      ? this.#upload(workload, sizeBytes, limits)
      : bodies.read(this, limits, length);
  }

  fittingSizeBytes({ isPassed }: BodyLimits): number {
    const { work } = this.#pools.admission.memory.plan.poolBytesMax;
    return Math.floor(work / (isPassed === true ? expansions.passed : expansions.stored));
  }

  reserveUpload(sizeBytes: number, sizeBytesMax: number): Promise<void> | undefined {
    this.#arrivedBytes = sizeBytes;
    if (sizeBytes <= unreservedBytesMax) return undefined;
    const { upload } = this.memory;
    const aheadBytes = Math.min(uploadGrowth * sizeBytes, sizeBytesMax);
    if (
      sizeBytes <= upload.sizeBytes ||
      tryReserve(upload, this.#isPoolCrowded ? aheadBytes : sizeBytes)
    ) {
      return undefined;
    }
    const shortage = new ShortageError(upload, aheadBytes);
    // Its unread bytes would use up the flow-control window of the uploads that it waits for.
    if (this.delivery !== undefined && this.isMultiplexed) throw shortage;
    return this.memory.waitAfter(shortage);
  }

  /** Size of the largest body that may be parsed without an estimate of its elements. */
  get unscannedBytesMax(): number {
    return this.#pools.admission.memory.plan.unscannedBytes;
  }

  /** Waits for admission and for memory, now that the cost is known. */
  bodyReceived(bytes: Uint8Array<ArrayBuffer>): BodyResult {
    const nowMs = this.arrivalMs ?? this.#pools.context.clock.monotonicMs();
    this.#user.usage.sizeBytes += bytes.length;
    this.classify?.(bytes);
    const admitted = this.admit(bytes.length, nowMs);
    const isSmall = bytes.length <= unreservedBytesMax;
    (isSmall ? this.#memory : this.memory)?.upload.resize(bytes.length);
    if (isSmall) return admitted?.then(() => bytes) ?? bytes;
    const { memory } = this;
    return Promise.resolve(admitted).then(async () => {
      if (!this.#isBodyPassed) await memory.retrying(() => memory.needForBody(bytes.length));
      return bytes;
    });
  }

  /** True if other requests use its connection meanwhile. The first access counts this one there. */
  get isMultiplexed(): boolean {
    const { connection } = this.#user;
    if (connection === undefined) return false;
    if (connection.isHttp2 !== undefined) return connection.isHttp2;
    this.#connectionUse ??= this.#pools.connections.add(connection);
    return (this.#connectionUse?.count ?? 0) > 1;
  }

  /** Uploads arrive side by side. Unless some reserve ahead, a flood fills the pool with incomplete bodies. */
  get #isPoolCrowded(): boolean {
    const { uploads } = this.#pools.memory;
    return uploads.usedBytes > crowdedRatio * uploads.capacityBytes;
  }

  /** Receives a large body once there is memory for it. */
  #upload(workload: Workload, sizeBytes: number, limits: BodyLimits): BodyResult {
    if (this.isMultiplexed) return this.#uploadAtOnce(sizeBytes, limits);
    const { admission, bodies } = this.#pools;
    // Not only after a wait: the queue is empty whenever its requests have been shed together.
    const read = (): BodyResult =>
      bodies.read(this, { ...limits, isCrowded: this.#pools.inWorkCount > crowdedCount });
    const waiting = admission.admitUpload(this, workload, sizeBytes);
    this.#user.trace?.step("admission", waiting);
    return waiting?.then(read) ?? read();
  }

  /** Receives or refuses a body without a wait. Left unread, it would use up the flow-control window of its connection. */
  async #uploadAtOnce(sizeBytes: number, limits: BodyLimits): Promise<Uint8Array<ArrayBuffer>> {
    const { admission, bodies, context: { clock, config } } = this.#pools;
    const { upload } = this.memory;
    const bufferBytes = Math.min(sizeBytes, readBufferBytes);
    const isAhead = sizeBytes > bufferBytes && this.#isPoolCrowded;
    // Its chunks, and their joined copy.
    const firstBytes = isAhead ? 2 * Math.min(sizeBytes, config.valueSizeBytesMax) : bufferBytes;
    // Only a response stops the client from sending, so a later one would slow down the accepted uploads.
    if (admission.memory.isExhausted || !tryReserve(upload, firstBytes)) throw admission.shed();
    if (!isAhead) return await bodies.read(this, limits);
    const timer = clock.setTimer(
      expectedMs,
      () => upload.resize(Math.max(bufferBytes, this.#arrivedBytes)),
    );
    try {
      return await bodies.read(this, limits);
    } finally {
      timer.cancel();
    }
  }

  /**
   * Waits for admission. Returns undefined if the request may start at once.
   *
   * @throws {RequestError} `overloaded`, `request_timeout`, `unauthorized` (rejected).
   */
  admit(bodySizeBytes: number, nowMs: number): Promise<void> | undefined {
    if (this.workload === undefined) return undefined;
    const waiting = this.#pools.admission.admit(this, this.workload, bodySizeBytes, nowMs);
    this.#user.trace?.step("admission", waiting);
    return waiting?.then(() => this.checkToken());
  }

  /** Returns the admission slot early. */
  leaveAdmission(): void {
    this.#pools.admission.release(this, this.#pools.context.clock.monotonicMs());
  }

  /** Produces one chunk of a streamed response under admission control. */
  admitChunk(work: () => Promise<void>): Promise<void> {
    return this.#pools.admission.runChunk(this.caller, work).finally(() => this.#chargeScans());
  }

  /** Tells the memory guard about a chunk. */
  countChunk(sizeBytes: number): void {
    this.#pools.admission.memory.count(sizeBytes);
  }

  /** Checks the token after a wait. On a quiet node nobody else sees it expire. */
  checkToken(): void {
    this.#pools.authenticator.look();
    if (this.caller.isEnded === true) throw tokenEnded();
  }

  /**
   * Counts the request as so many operations against the rate of its token, those counted before included.
   *
   * @throws {RequestError} `overloaded`.
   */
  countOperations(givenCount: number): void {
    const { made } = this.caller;
    const count = Math.min(givenCount, batchOperationCountMax);
    if (!this.hasRate || made === undefined || count <= this.#takenCount) return;
    this.#pools.rates.take(made, { count, takenCount: this.#takenCount });
    this.#takenCount = count;
  }

  /** As `countOperations`, for work that is done and whose size was unknown before. Later requests pay the debt. */
  chargeOperations(count: number): void {
    const { made } = this.caller;
    if (!this.hasRate || made === undefined || count <= this.#takenCount) return;
    this.#pools.rates.charge(made, count - this.#takenCount);
    this.#takenCount = count;
  }

  /** Counts the scans so far. Those before a limit was set are free. */
  #chargeScans(): void {
    const { made } = this.caller;
    const count = Math.ceil(this.#user.usage.scanCost / scanCostPerOperation) - this.#takenCount;
    if (count <= 0) return;
    this.#takenCount += count;
    if (this.#counting !== "nothing" && isLimited(made)) this.#pools.rates.charge(made, count);
  }

  /** Most bytes of values in a page of a list. */
  get pageSizeBytesMax(): number {
    return Math.min(pageSizeBytesMax, this.#pools.admission.memory.plan.windowBytes);
  }

  /** Most bytes of values to read and write again at once. */
  get movedSizeBytesMax(): number {
    return Math.min(
      pageSizeBytesMax,
      Math.floor(this.#pools.admission.memory.plan.windowBytes / 2),
    );
  }

  /** Most bytes of values that fit into a response within the memory limit. */
  get resultSizeBytesMax(): number {
    const { admission, context } = this.#pools;
    return Math.max(admission.memory.plan.resultBytes, context.config.valueSizeBytesMax);
  }

  /**
   * Checks that this client may open another stream.
   *
   * @param requestBytes What the request itself keeps in memory, unless that is counted already.
   * @throws {RequestError} `overloaded`.
   */
  admitStream(kind: "streams" | "watches", count = 1, requestBytes = 0): void {
    const { hasLargeValues, plan } = this.#pools.admission.memory;
    const shares = this.#pools[kind];
    const isFull = kind === "streams" && hasLargeValues && shares.usedBy(this.caller.tenant) > 0 &&
      shares.used * largeStreamBytes >= plan.poolBytesMax.work;
    if (isFull || !shares.hasRoom(this.caller.tenant, count)) {
      throw new RequestError("overloaded", `Cannot serve the request: too many ${kind} are open`);
    }
    const sizeBytes = requestBytes + count * openSizes.watch;
    if (this.#pools.open.hasRoom(this.caller.tenant, sizeBytes, kind === "streams")) return;
    throw openMemoryShortage(kind);
  }

  /** Counts a stream of this client, and its memory, until the returned function is called. */
  countStream(kind: "streams" | "watches", count = 1, requestBytes = 0): () => void {
    const { tenant } = this.caller;
    const shares = this.#pools[kind];
    shares.take(tenant, count);
    const account = this.#counted({ sizeBytes: requestBytes + count * openSizes.watch });
    const release = this.#pools.open.charge(tenant, account.sizeBytes);
    return () => {
      this.#accounts?.delete(account);
      shares.give(tenant, count);
      release();
    };
  }

  /** Returns the account for the unread chunks of a stream. The caller disposes of it. */
  streamChunks(): StreamChunks {
    return this.#counted(new StreamChunks(this.#pools.memory.stream_chunks, this.caller.tenant));
  }

  #counted<Account extends { readonly sizeBytes: number }>(account: Account): Account {
    (this.#accounts ??= new Set()).add(account);
    return account;
  }

  /**
   * Counts the memory of a query until `end` is called.
   *
   * `need` names all that it needs now. That throws a {@linkcode RequestError} if there is no room, and once nobody
   * waits for the answer any more. After `startStream` it counts the memory even if there is no room: the response can
   * no longer be refused, and a wait would hold up the other streams, whose memory it needs.
   */
  queryMemory(): { readonly need: (sizeBytes: number) => void; startStream(): void; end(): void } {
    const { caller, request, startedAtMs, memory } = this;
    const { memory: { queries }, admission, context: { clock, closing, config } } = this.#pools;
    const bytesMax = Math.min(
      config.querySizeBytesInFlightMax,
      Math.max(admission.memory.plan.poolBytesMax.queries, 4 * config.valueSizeBytesMax),
    );
    const reservation = this.#counted(new Reservation(queries, caller.tenant));
    let [isStreaming, isEnded] = [false, false];
    let neededBytes = 0;
    return {
      startStream() {
        isStreaming = true;
        if (!isEnded) reservation.resize(neededBytes);
      },
      need(sizeBytes) {
        const isLong = clock.monotonicMs() - startedAtMs > longQueryMs;
        if (isEnded || (isLong && request.signal.aborted)) {
          throw new RequestError("request_timeout", "Query cancelled: the client disconnected");
        }
        if (closing.aborted) {
          throw new RequestError("stopping", "Query cancelled: the server is stopping");
        }
        if (sizeBytes > bytesMax) {
          throw new RequestError("overloaded", "Query cancelled: it needs too much memory");
        }
        neededBytes = sizeBytes;
        if (isStreaming) return reservation.resize(sizeBytes);
        if (sizeBytes <= unreservedBytesMax) return;
        memory.need(reservation, sizeBytes, Math.min(2 * sizeBytes, bytesMax));
      },
      end() {
        isEnded = true;
        reservation.resize(0);
      },
    };
  }

  /** Keeps the resources of a request whose work goes on after its answer began, until the returned function is called. */
  keepPlace(): (status: number) => void {
    this.#outlastsResponse = true;
    return (status) => {
      this.#outlastsResponse = false;
      this.release(status, this.#pools.context.clock.monotonicMs());
    };
  }

  /**
   * Waits for a change. Meanwhile the request counts as a watch, and not among those in work.
   *
   * @throws {RequestError} `overloaded`.
   */
  async wait<Result>(
    waiting: () => Promise<Result>,
    awaited: WaitReason = "change",
  ): Promise<Result> {
    const { clock } = this.#pools.context;
    this.admitStream("watches", 1, openSizes.wait);
    const onEnd = this.countStream("watches", 1, openSizes.wait);
    // The change may come from a request that needs this memory.
    this.#memory?.work.resize(0);
    this.#leave();
    const fromMs = clock.monotonicMs();
    this.awaited = awaited;
    try {
      return await waiting();
    } finally {
      this.awaited = undefined;
      this.waitedMs += clock.monotonicMs() - fromMs;
      onEnd();
    }
  }

  /** Tells whether a body of this size must be sent with `held`. */
  mustHold(sizeBytes: number): boolean {
    return sizeBytes > smallBodyBytes && this.memory.mustHold(sizeBytes);
  }

  /** Returns a large body as a stream that counts until the client has read it. @throws {RequestError} */
  held(bytes: Uint8Array, gzip?: GzipPieces): ReadableStream<Uint8Array<ArrayBuffer>> {
    const { uncountedBytes } = this.#pools.admission.memory.plan;
    this.hasHeldResponse = true;
    return this.memory.stream(piecesOf(bytes, uncountedBytes, gzip), bytes.length);
  }
}

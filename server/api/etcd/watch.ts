/**
 * The Watch service: the watches of one stream, and its progress reports.
 *
 * A client resumes every watch of a stream after the revision of a report, and Kubernetes serves lists from its cache
 * on the strength of one. So at a report each watch has sent exactly the events up to its revision: later events wait
 * until all watches have reached it.
 *
 * A watch whose events must wait keeps them only if there is memory for them. Otherwise it is _suspended_: it drops
 * them, and reads them again from the history once its client has caught up.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { PreviousValues } from "../../requests/context/previous_values.ts";
import { traits } from "../../requests/exchange/route_traits.ts";
import { pause, ShardError, type WatchEvent } from "../../node/mod.ts";
import { problemOf } from "../../formats/errors.ts";
import { type Call, callMsDefault, type Method } from "./call.ts";
import { noLeaderError, statusOf } from "./errors.ts";
import { LargeWatchResponse } from "./large_watch_response.ts";
import type { LeaderMonitor } from "./leader_monitor.ts";
import { encodeMessage } from "./messages.ts";
import type { WatchCreateRequest, WatchRequest } from "./requests.ts";
import {
  compactedRevision,
  compactionKey,
  currentRevision,
  isEmpty,
  type Span,
} from "./snapshot.ts";
import { MessageStream } from "./stream.ts";
import type { StreamLimits } from "./stream_limits.ts";
import type { StreamAccount } from "./stream_memory.ts";
import { checkedSpan } from "./validation.ts";
import { grpcResponse, jsonResponse, sizeOf, totalSizeOf, typeDelete } from "./watch_events.ts";
import { isTransient, Watcher } from "./watcher.ts";

interface OpenWatch {
  readonly id: bigint;
  /** A `WatchResponse` with only the ID, in protobuf. */
  readonly encodedId: Uint8Array;
  /** Copied from the request, whose keys are views that would keep its buffer alive. */
  readonly options: Readonly<
    Record<"fragment" | "progressNotify" | "prevKv" | "noPut" | "noDelete", boolean>
  >;
  readonly range: Span;
  /** Replaced when the watch is suspended. */
  watcher: Watcher;
  /** The first revision to send. */
  readonly start: number;
  sentAtMs: number;
  /** The revision of the last event that was sent. */
  eventRevision?: number;
}

/** A progress report that waits for the watches. */
interface Report {
  readonly revision: number;
  readonly lagging: Set<OpenWatch>;
  readonly over: PromiseWithResolvers<void>;
}

/** The ID in responses that concern no open watch. */
const noWatch = -1n;
/** A report that takes longer is left out, as etcd does while a watch is catching up. */
const reportMsMax = 1_000;
/** The period of `progress_notify`, slightly below that of the database's own reports. */
const notifyMs = 4_500;
const retryMs = 200;
/** The large responses of all streams with more watches share one turn at encoding. */
const busyWatchCount = 16;
/** A response takes further commits while it is smaller. With `fragment`, a larger commit is split. */
const responseSizeBytes = 1_048_576;
/** A response with more events or bytes is encoded in pieces. */
const wholeCountMax = 4_096;
const wholeSizeBytesMax = 4 * responseSizeBytes;

/** The first events of batches that were dropped. Watches of the same keys share them, so they count once. */
const discardedEvents = new WeakSet<WatchEvent>();

/** Returns the method of the Watch service. */
export function watchMethod(monitor: LeaderMonitor, limits: StreamLimits): Method {
  return {
    name: "Watch/Watch",
    paths: ["watch"],
    traits: traits.dataRead,
    needs: "all",
    lifetime: "stream",
    handle(call) {
      return new WatchStream(call, limits).open(monitor);
    },
  };
}

/** The watches of one call. */
class WatchStream {
  readonly #call: Call;
  readonly #stream: MessageStream;
  readonly #watches = new Map<bigint, OpenWatch>();
  readonly #limits: StreamLimits;
  readonly #account: StreamAccount;
  readonly #isCongested = (): boolean => this.#stream.isCongested || this.#account.isStalled;
  /** Each ends the count of one watch. The stream itself counts as the first. */
  readonly #releases: (() => void)[] = [];
  /** A creation that waits for the watches of other streams to end. Cancellations may overtake it. */
  #deferred: { readonly id: bigint; readonly done: Promise<void> } | undefined;
  /** Suspended watches resume one after another. */
  #resuming: Promise<void> = Promise.resolve();
  /** The first creation was counted against the rate with the call. */
  #isPrepaid = true;
  #nextId = 0n;
  /** The highest revision in any response so far. */
  #sentRevision = 0;
  #report: Report | undefined;
  #isReporting = false;
  #isReportWanted = false;
  #hasInputEnded = false;
  #isHandingOver = false;

  /** @throws {RequestError} `overloaded`. */
  constructor(call: Call, limits: StreamLimits) {
    this.#call = call;
    this.#stream = new MessageStream(call, "watch");
    this.#limits = limits;
    this.#account = limits.admit(call, this.#stream, "watches");
  }

  /** Returns the response. */
  open(monitor: LeaderMonitor): Response {
    monitor.guard(this.#call, "all", this.#stream);
    this.#stream.ended.addEventListener("abort", () => {
      for (const watch of this.#watches.values()) this.#remove(watch);
    });
    return this.#stream.open<WatchRequest>(
      "WatchRequest",
      (message) => this.#receive(message),
      () => {
        this.#hasInputEnded = true;
        this.#finishIfDone();
      },
    );
  }

  async #receive({ createRequest, cancelRequest, progressRequest }: WatchRequest): Promise<void> {
    if (createRequest !== undefined) {
      await this.#deferred?.done;
      if (!this.#isPrepaid) await this.#limits.pace(this.#call, this.#stream.ended);
      this.#isPrepaid = false;
      if (createRequest.startRevision > 0n) await this.#account.replayable();
      if (await this.#create(createRequest)) return;
      this.#deferred = { id: createRequest.watchId, done: this.#createLater(createRequest) };
      this.#stream.run(this.#deferred.done);
    } else if (cancelRequest !== undefined) {
      const { watchId: id } = cancelRequest;
      if (id === this.#deferred?.id && !this.#watches.has(id)) await this.#deferred.done;
      this.#cancel(this.#watches.get(id));
    } else if (progressRequest !== undefined) this.#stream.run(this.#reportProgress());
  }

  async #createLater(request: WatchCreateRequest): Promise<void> {
    const { clock } = this.#call.exchange.context;
    do await pause(retryMs, { clock, signal: this.#stream.ended }); while (
      this.#isCrowdedOut() || !await this.#create(request)
    );
    this.#deferred = undefined;
    this.#finishIfDone();
  }

  #isCrowdedOut(): boolean {
    return this.#limits.isCrowdedOut(this.#call, this.#watches.size);
  }

  /** Returns false if the creation must wait. */
  async #create(request: WatchCreateRequest): Promise<boolean> {
    const { exchange: { resources }, headers } = this.#call;
    const given = Math.max(0, Number(request.startRevision));
    const { revision, compacted } = await this.#revisions(given > 0);
    if (this.#stream.ended.aborted) return true;
    if (this.#isCrowdedOut()) return false;
    const header = headers.of(revision);
    let range: Span;
    try {
      range = this.#admit(request);
    } catch (error) {
      const refusal = { created: true, canceled: true, cancelReason: reasonOf(error) };
      this.#stream.send("WatchResponse", { header, watchId: noWatch, ...refusal });
      return true;
    }
    while (request.watchId === 0n && this.#watches.has(this.#nextId)) this.#nextId++;
    const id = request.watchId || this.#nextId++;
    const start = given || revision + 1;
    const from = Math.min(start - 1, revision);
    const { fragment, progressNotify, prevKv, filters } = request;
    const [noPut, noDelete] = [0, typeDelete].map((type) => filters.includes(type));
    const options = { fragment, progressNotify, prevKv, noPut, noDelete };
    const watcher = this.#watcherOf({ range, options }, from);
    if (this.#watches.size > 0) this.#releases.push(resources.countStream("watches"));
    const encodedId = encodeMessage("WatchResponse", { watchId: id });
    const watch = { id, encodedId, options, range, watcher, start, sentAtMs: this.#nowMs() };
    // The pending report does not cover this watch.
    this.#isReportWanted ||= this.#report !== undefined;
    this.#endReport();
    this.#watches.set(id, watch);
    this.#send(watch, revision, { created: true });
    if (start >= compacted) this.#stream.run(this.#follow(watch));
    else this.#cancel(watch, { compactRevision: BigInt(await watcher.compactRevision(compacted)) });
    return true;
  }

  #watcherOf({ range, options }: Pick<OpenWatch, "range" | "options">, from: number): Watcher {
    const { exchange, exchange: { owner } } = this.#call;
    const { connection } = this.#account;
    const isCongested = this.#isCongested;
    return new Watcher(exchange, {
      range,
      from,
      withPrevious: options.prevKv,
      owner,
      connection,
      isCongested,
    });
  }

  /** Returns the keys of a new watch. @throws if it is refused. */
  #admit(request: WatchCreateRequest): Span {
    const { caller, resources } = this.#call.exchange;
    const { key, rangeEnd, watchId } = request;
    const span = checkedSpan({ key: key.length > 0 ? key : latin1Bytes(compactionKey), rangeEnd });
    if (isEmpty(span) && rangeEnd.length > 0) throw new RangeError("mvcc: watcher range is empty");
    // The hidden key has no visible events, but its watch still reports progress.
    const range = isEmpty(span) ? { start: compactionKey, end: span.start } : span;
    caller.rights.checkRange("read", range);
    if (watchId < 0n || (watchId !== 0n && this.#watches.has(watchId))) {
      throw new RangeError("mvcc: duplicate watch ID provided on the WatchStream");
    }
    if (this.#watches.size > 0) resources.admitStream("watches");
    return range;
  }

  /** Returns the current revision, and that of the last compaction if asked. Waits for a leader. */
  async #revisions(withCompacted: boolean): Promise<{ revision: number; compacted: number }> {
    const { database, clock } = this.#call.exchange.context;
    for (;; await clock.sleep(retryMs)) {
      const deadlineMs = clock.monotonicMs() + callMsDefault;
      try {
        const compacted = withCompacted ? await compactedRevision({ database, deadlineMs }) : 0;
        return { revision: await currentRevision({ database, deadlineMs }), compacted };
      } catch (error) {
        if (!isTransient(error) || this.#call.requiresLeader || this.#stream.ended.aborted) {
          throw error;
        }
      }
    }
  }

  async #follow(watch: OpenWatch, onDelivery?: () => void): Promise<void> {
    const compactRevision = await watch.watcher.follow({
      deliver: (events, through) => {
        onDelivery?.();
        return this.#deliver(watch, events, through);
      },
      interrupted: (error) => {
        if (this.#call.requiresLeader && error.code === "no_leader") throw noLeaderError();
      },
    }).catch((error) => this.#handOver(error));
    if (compactRevision !== undefined) {
      this.#cancel(watch, { compactRevision: BigInt(compactRevision) });
    }
  }

  /**
   * Ends the stream at a switchover, and rethrows any other error. Quiet watches first report their progress, because
   * the successor's history may not reach back to their last events.
   */
  async #handOver(error: unknown): Promise<undefined> {
    if (!(error instanceof ShardError) || error.code !== "read_only") throw error;
    if (this.#isHandingOver) return;
    this.#isHandingOver = true;
    const { database, clock } = this.#call.exchange.context;
    const role = await database.confirmRole({ deadlineMs: clock.monotonicMs() + reportMsMax })
      .catch(() => undefined);
    // After a failover, progress here would make the client skip the successor's commits.
    if (role === undefined || (role.name === "former-primary" && role.hasDiverged)) throw error;
    for (const watch of this.#watches.values()) {
      const { watcher: { position }, start, eventRevision = start - 1, sentAtMs } = watch;
      const isQuiet = this.#nowMs() - sentAtMs >= notifyMs;
      if (isQuiet && position > eventRevision) this.#send(watch, position, {});
    }
    this.#stream.finishWith(error);
  }

  async #deliver(watch: OpenWatch, all: readonly WatchEvent[], through: number): Promise<void> {
    const { watcher, options: { noPut, noDelete, progressNotify }, start } = watch;
    let events = all.filter(({ key, kind, version }) =>
      version >= start && key !== compactionKey && !(kind === "set" ? noPut : noDelete)
    );
    let release: (() => void) | undefined;
    try {
      while (!watcher.isClosed) {
        const report = this.#report;
        const limit = report?.revision ?? Infinity;
        const next = events.slice(0, responseLengthOf(events, limit));
        const sizeBytes = totalSizeOf(next);
        const isSent = next.length > 0 &&
          this.#account.admit(sizeBytes, next.length > wholeCountMax);
        if (isSent) {
          this.#sendEvents(watch, next);
          events = events.slice(next.length);
        }
        watcher.position = events.length > 0 ? events[0].version - 1 : through;
        if (watcher.position >= limit) this.#reached(watch);
        if (events.length === 0) break;
        if (isSent) continue;
        if (release === undefined && events.some(({ isPreviousDeferred }) => isPreviousDeferred)) {
          watcher.keepHistory();
        }
        release ??= this.#account.hold(totalSizeOf(all));
        if (release === undefined) return this.#suspend(watch, { events, sizeBytes });
        await (next.length === 0 ? report?.over.promise : this.#account.sendable(sizeBytes));
        // All watches of the stream wake together, and the first few congest it again.
        while (this.#stream.isCongested) await this.#stream.drained();
      }
    } finally {
      release?.();
    }
    const isDue = progressNotify && !watcher.isClosed && this.#report === undefined &&
      through >= start - 1 && this.#nowMs() - watch.sentAtMs >= notifyMs;
    if (isDue && !this.#stream.isCongested) this.#send(watch, through, {});
  }

  /** Stops reading for a watch until a response of some size can be sent. */
  #suspend(
    watch: OpenWatch,
    { events, sizeBytes }: { readonly events: readonly WatchEvent[]; readonly sizeBytes: number },
  ): void {
    if (!discardedEvents.has(events[0])) this.#account.discarded(totalSizeOf(events));
    discardedEvents.add(events[0]);
    const watcher = this.#watcherOf(watch, watch.watcher.position);
    watcher.keepHistory();
    watch.watcher.close();
    watch.watcher = watcher;
    this.#resuming = this.#resuming.then(async () => {
      await this.#account.sendable(sizeBytes);
      if (this.#report?.lagging.has(watch) === true) watcher.requestProgress(this.#report.revision);
      else await this.#report?.over.promise;
      await new Promise<void>((resolve) =>
        this.#stream.run(this.#follow(watch, resolve).finally(resolve))
      );
    });
  }

  #sendEvents(watch: OpenWatch, events: readonly WatchEvent[]): void {
    const { version } = events[events.length - 1];
    const { exchange: { context, owner }, headers, isJson } = this.#call;
    const { id: watchId, range, options: { fragment } } = watch;
    const previousValues = PreviousValues.of(events, context, { range, owner });
    const isSmall = previousValues === undefined && events.length <= wholeCountMax &&
      totalSizeOf(events) <= (fragment ? responseSizeBytes : wholeSizeBytesMax);
    this.#noteSent(watch, version);
    watch.eventRevision = version;
    if (isSmall && !isJson) {
      return this.#stream.sendEncoded(
        grpcResponse([headers.encodedFor(version), watch.encodedId], events),
      );
    }
    const fields = { header: headers.of(version), watchId };
    if (isSmall) return this.#stream.sendEncoded(jsonResponse(fields, events));
    const pace = (sizeBytes: number): Promise<void> =>
      this.#account.pace(sizeBytes, this.#watches.size > busyWatchCount);
    const { deletedKeys } = this.#limits;
    const options = { fields, isJson, fragment, previousValues, deletedKeys, pace };
    this.#stream.sendEncoded(new LargeWatchResponse(events, options));
  }

  #noteSent(watch: OpenWatch, revision: number): void {
    this.#sentRevision = Math.max(this.#sentRevision, revision);
    watch.sentAtMs = this.#nowMs();
  }

  #send(watch: OpenWatch, revision: number, fields: object): void {
    const header = this.#call.headers.of(revision);
    this.#noteSent(watch, revision);
    this.#stream.send("WatchResponse", { header, watchId: watch.id, ...fields });
  }

  #cancel(watch: OpenWatch | undefined, fields?: object): void {
    if (watch === undefined || watch.watcher.isClosed) return;
    const header = this.#call.headers.of();
    this.#stream.send("WatchResponse", { header, watchId: watch.id, canceled: true, ...fields });
    this.#remove(watch);
    this.#finishIfDone();
  }

  #remove(watch: OpenWatch): void {
    this.#watches.delete(watch.id);
    watch.watcher.close();
    this.#releases.pop()?.();
    this.#reached(watch);
  }

  /** Ends a stream on which nothing more can happen. Patroni notices a cancellation only by that. */
  #finishIfDone(): void {
    if (this.#hasInputEnded && this.#watches.size === 0 && this.#deferred === undefined) {
      this.#stream.finish();
    }
  }

  /** Sends a report. The requests that arrive meanwhile share the next one. */
  async #reportProgress(): Promise<void> {
    this.#isReportWanted = true;
    if (this.#isReporting) return;
    this.#isReporting = true;
    while (this.#isReportWanted && !this.#stream.ended.aborted) {
      this.#isReportWanted = false;
      const { revision: current } = await this.#revisions(false);
      await this.#stream.drained();
      const revision = Math.max(current, this.#sentRevision);
      const lagging = new Set(this.#watches.values());
      // A client would resume such a watch before its start.
      if (lagging.values().some(({ start }) => start > revision + 1)) continue;
      const report = this.#report = { revision, lagging, over: Promise.withResolvers<void>() };
      const timer = this.#call.exchange.context.clock.setTimer(
        reportMsMax,
        () => this.#endReport(),
      );
      for (const watch of lagging) {
        if (watch.watcher.position >= revision) lagging.delete(watch);
        else watch.watcher.requestProgress(revision);
      }
      this.#reached();
      await report.over.promise;
      timer.cancel();
    }
    this.#isReporting = false;
  }

  /** Notes that the pending report need not wait for a watch, and sends it if it waits for none. */
  #reached(watch?: OpenWatch): void {
    const report = this.#report;
    if (report === undefined) return;
    if (watch !== undefined) report.lagging.delete(watch);
    if (report.lagging.size > 0) return;
    const header = this.#call.headers.of(this.#sentRevision = report.revision);
    this.#stream.send("WatchResponse", { header, watchId: noWatch });
    this.#endReport();
  }

  #endReport(): void {
    for (const { watcher } of this.#report?.lagging ?? []) watcher.requestProgress(0);
    this.#report?.over.resolve();
    this.#report = undefined;
  }

  #nowMs(): number {
    return this.#call.exchange.context.clock.monotonicMs();
  }
}

/** Returns how many events go into the next response: whole commits, up to a version. */
function responseLengthOf(events: readonly WatchEvent[], versionMax: number): number {
  let sizeBytes = 0;
  const end = events.findIndex((event, at) => {
    sizeBytes += sizeOf(event);
    const isNewCommit = at > 0 && event.version !== events[at - 1].version;
    return event.version > versionMax ||
      (isNewCommit && (sizeBytes > responseSizeBytes || at >= wholeCountMax / 2));
  });
  return end < 0 ? events.length : end;
}

/** Returns the `cancel_reason` of a refused watch. Go's client compares it with the text of a gRPC error. */
function reasonOf(error: unknown): string {
  if (error instanceof RangeError) return error.message;
  const { problem } = problemOf(error);
  const [, message] = statusOf(problem);
  return problem.code === "forbidden"
    ? `rpc error: code = PermissionDenied desc = ${message}`
    : problem.detail;
}

/**
 * The Watch service: the watches of one stream, and its progress reports.
 *
 * A client resumes every watch of a stream after the revision of a report, and Kubernetes serves lists from its cache
 * on the strength of one. So at a report each watch has sent exactly the events up to its revision: later events wait
 * until all watches have reached it.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";
import { traits } from "../middleware/route_traits.ts";
import type { WatchEvent } from "../node/mod.ts";
import { problemOf, RequestError } from "../wire/errors.ts";
import { type Call, callMsDefault, type Method } from "./call.ts";
import { statusOf } from "./errors.ts";
import { encodeMessage } from "./messages.ts";
import type { WatchCreateRequest, WatchRequest } from "./requests.ts";
import {
  compactedRevision,
  compactionKey,
  currentRevision,
  isEmpty,
  keyValueOf,
  type Span,
} from "./snapshot.ts";
import { MessageStream } from "./stream.ts";
import { checkedSpan } from "./validation.ts";
import { isTransient, Watcher } from "./watcher.ts";

interface OpenWatch {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  readonly watcher: Watcher;
  /** The first revision to send. */
  readonly start: number;
  readonly release: () => void;
  sentAtMs: number;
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
/** A response takes further commits while it is smaller. With `fragment`, a commit is split at this size too. */
const responseSizeBytes = 1_048_576;
const typeDelete = 1;

/** All watches of a key share its event, and so its encoding. */
const encodedEvents = new WeakMap<WatchEvent, Uint8Array>();

/** The method of the Watch service. */
export const watchMethod: Method = {
  name: "Watch/Watch",
  paths: ["watch"],
  traits: traits.dataRead,
  handle: (call) => new WatchStream(call).open(),
};

/** The watches of one call. */
class WatchStream {
  readonly #call: Call;
  readonly #stream: MessageStream;
  readonly #watches = new Map<bigint, OpenWatch>();
  /** Set if the client prefers an error, and another node, to waiting for a leader. */
  readonly #requiresLeader: boolean;
  #nextId = 0n;
  /** The highest revision in any response so far. */
  #sentRevision = 0;
  #report: Report | undefined;
  #isReporting = false;
  #isReportWanted = false;
  #hasInputEnded = false;

  constructor(call: Call) {
    const { exchange } = call;
    this.#call = call;
    this.#stream = new MessageStream(call, "watch");
    this.#requiresLeader =
      (exchange.header("hasleader") ?? exchange.header("grpc-metadata-hasleader")) === "true";
  }

  /** Returns the response. @throws {RequestError} @throws {ShardError} */
  async open(): Promise<Response> {
    const { resources, context: { database }, deadlineMs } = this.#call.exchange;
    resources.admitStream("watches");
    if (database.isStill === true) {
      throw new RequestError("standby", "Cannot watch: the cluster is a standby");
    }
    if (this.#requiresLeader) await database.fresh({ deadlineMs });
    this.#stream.ended.addEventListener("abort", () => {
      for (const watch of this.#watches.values()) this.#remove(watch);
    });
    return this.#stream.open<WatchRequest>("WatchRequest", async (message) => {
      const { createRequest, cancelRequest, progressRequest } = message;
      if (createRequest !== undefined) await this.#create(createRequest);
      else if (cancelRequest !== undefined) this.#cancel(this.#watches.get(cancelRequest.watchId));
      else if (progressRequest !== undefined) this.#stream.run(this.#reportProgress());
    }, () => {
      this.#hasInputEnded = true;
      this.#finishIfDone();
    });
  }

  async #create(request: WatchCreateRequest): Promise<void> {
    const { exchange, headers } = this.#call;
    const { context, resources, owner } = exchange;
    const given = Math.max(0, Number(request.startRevision));
    const { revision, compacted } = await this.#revisions(given > 0);
    if (this.#stream.ended.aborted) return;
    const header = headers.of(revision);
    let range: Span;
    try {
      range = this.#admit(request);
    } catch (error) {
      const refusal = { created: true, canceled: true, cancelReason: reasonOf(error) };
      return this.#stream.send("WatchResponse", { header, watchId: noWatch, ...refusal });
    }
    while (request.watchId === 0n && this.#watches.has(this.#nextId)) this.#nextId++;
    const id = request.watchId || this.#nextId++;
    const start = given || revision + 1;
    const from = Math.min(start - 1, revision);
    const watcher = new Watcher(context, { range, from, withPrevious: request.prevKv, owner });
    const release = resources.countStream("watches");
    const watch = { id, request, watcher, start, release, sentAtMs: context.clock.monotonicMs() };
    // The pending report does not cover this watch.
    this.#isReportWanted ||= this.#report !== undefined;
    this.#endReport();
    this.#watches.set(id, watch);
    this.#send(watch, revision, { created: true });
    if (start >= compacted) return this.#stream.run(this.#follow(watch));
    this.#cancel(watch, { compactRevision: BigInt(await watcher.compactRevision(compacted)) });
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
    resources.admitStream("watches");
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
        if (!isTransient(error) || this.#requiresLeader || this.#stream.ended.aborted) throw error;
      }
    }
  }

  async #follow(watch: OpenWatch): Promise<void> {
    const compactRevision = await watch.watcher.follow({
      deliver: (events, through) => this.#deliver(watch, events, through),
      interrupted: (error) => {
        if (this.#requiresLeader && error.code === "no_leader") throw error;
      },
    });
    if (compactRevision !== undefined) {
      this.#cancel(watch, { compactRevision: BigInt(compactRevision) });
    }
  }

  async #deliver(watch: OpenWatch, all: readonly WatchEvent[], through: number): Promise<void> {
    const { watcher, request, start } = watch;
    const [noPut, noDelete] = [0, typeDelete].map((type) => request.filters.includes(type));
    let events = all.filter(({ key, kind, version }) =>
      version >= start && key !== compactionKey && !(kind === "set" ? noPut : noDelete)
    );
    while (!watcher.isClosed) {
      if (this.#stream.isCongested) {
        await this.#stream.drained();
        continue;
      }
      const report = this.#report;
      const limit = report?.revision ?? Infinity;
      const count = responseLengthOf(events, limit);
      if (count > 0) this.#sendEvents(watch, events.slice(0, count));
      events = events.slice(count);
      watcher.position = events.length > 0 ? events[0].version - 1 : through;
      if (watcher.position >= limit) this.#reached(watch);
      if (events.length === 0) break;
      if (events[0].version > limit) await report?.over.promise;
    }
    const isDue = request.progressNotify && !watcher.isClosed && this.#report === undefined &&
      through >= start - 1 && this.#nowMs() - watch.sentAtMs >= notifyMs;
    if (isDue) this.#send(watch, through, {});
  }

  #sendEvents(watch: OpenWatch, events: readonly WatchEvent[]): void {
    const { version } = events[events.length - 1];
    for (let rest = events; rest.length > 0;) {
      let sizeBytes = 0;
      const end = watch.request.fragment
        ? rest.findIndex((event) => (sizeBytes += sizeOf(event)) > responseSizeBytes)
        : -1;
      const part = end < 0 ? rest : rest.slice(0, Math.max(1, end));
      rest = rest.slice(part.length);
      const fragment = rest.length > 0;
      if (this.#call.isJson) this.#send(watch, version, { fragment, events: part.map(eventOf) });
      else this.#send(watch, version, { fragment }, part.map(encodedEventOf));
    }
  }

  #send(watch: OpenWatch, revision: number, fields: object, encoded?: Uint8Array[]): void {
    const header = this.#call.headers.of(revision);
    this.#sentRevision = Math.max(this.#sentRevision, revision);
    watch.sentAtMs = this.#nowMs();
    this.#stream.send("WatchResponse", { header, watchId: watch.id, ...fields }, encoded);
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
    watch.release();
    this.#reached(watch);
  }

  /** Ends a stream on which nothing more can happen. Patroni notices a cancellation only by that. */
  #finishIfDone(): void {
    if (this.#hasInputEnded && this.#watches.size === 0) this.#stream.finish();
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
    return event.version > versionMax || (isNewCommit && sizeBytes > responseSizeBytes);
  });
  return end < 0 ? events.length : end;
}

function sizeOf({ key, value, previous }: WatchEvent): number {
  return 64 + 2 * key.length + (value?.bytes.length ?? 0) + (previous?.bytes.length ?? 0);
}

function eventOf({ key, version, value, previous }: WatchEvent): object {
  const prevKv = previous && keyValueOf(key, previous);
  return value === undefined
    ? { type: typeDelete, kv: { key: latin1Bytes(key), modRevision: BigInt(version) }, prevKv }
    : { kv: keyValueOf(key, value), prevKv };
}

function encodedEventOf(event: WatchEvent): Uint8Array {
  const encoded = encodedEvents.get(event) ??
    encodeMessage("WatchResponse", { events: [eventOf(event)] });
  encodedEvents.set(event, encoded);
  return encoded;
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

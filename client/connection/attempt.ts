/**
 * The lifetime of one attempt: its time limit, the caller's signal, and the probes of its node.
 *
 * An attempt that succeeds creates no `AbortController`, which would cost more than the rest of it.
 *
 * @module
 */
import { addAbortListener, removeAbortListener } from "../core/abort_listeners.ts";
import { host, type Timer } from "../core/host.ts";
import { now } from "../core/time.ts";
import type { Exchange, HttpRequest, Reply, Transport } from "../http/transport.ts";
import type { LateResponses } from "./late_responses.ts";
import type { Liveness, SilenceLimits, SilenceWatch } from "./liveness.ts";

/** A program that aborts every call after such a time would otherwise never leave a silent connection. */
const abortedSilenceMsMin = 200;
/** Less than any attempt waits before its first probe. */
const unwatchedMs = 250;

/** One attempt of a request. */
export class Attempt {
  /** The node that was asked or, once it has arrived, that of an earlier attempt's response. */
  url: string;
  readonly startedAt: number = now();
  /** Set if the attempt has reached its time limit, or its node has answered no probe. */
  overdue: "late" | "silent" | undefined;
  readonly #callerSignal: AbortSignal | undefined;
  readonly #onCallerAbort: (() => void) | undefined;
  #exchange: Exchange | undefined;
  #timer: Timer | undefined;
  #silence: SilenceWatch | undefined;
  #ending: AbortController | undefined;

  /** @param waitMs The time for which the server may hold the request. */
  constructor(url: string, signal: AbortSignal | undefined, waitMs: number) {
    this.url = url;
    if (!signal) return;
    this.#callerSignal = signal;
    this.#onCallerAbort = () =>
      this.#end(signal.reason, now() - this.startedAt >= waitMs + abortedSilenceMsMin);
    addAbortListener(signal, this.#onCallerAbort);
  }

  /** Aborts when the attempt is cut short. */
  get signal(): AbortSignal {
    return (this.#ending ??= new AbortController()).signal;
  }

  /** Cuts the attempt short after a time or, with `probing`, if its node answers no probe. */
  limit(limitMs: number, probing?: SilenceLimits & { readonly liveness: Liveness }): void {
    if (probing === undefined) {
      this.#timer = host.setTimeout(() => {
        this.overdue ??= "late";
        this.#end(new DOMException("The attempt timed out", "TimeoutError"), true);
      }, limitMs);
      return;
    }
    // Most attempts end before this, and so need only one timer.
    this.#timer = host.setTimeout(() => {
      const { liveness, probeAfterMs, probeMs } = probing;
      this.limit(Math.max(1, this.startedAt + limitMs - now()));
      const limits = { probeAfterMs: probeAfterMs - unwatchedMs, probeMs };
      this.#silence = liveness.watch(this.url, limits, (error) => {
        this.overdue ??= "silent";
        this.#end(error, true);
      });
    }, unwatchedMs);
  }

  send(transport: Transport, request: HttpRequest): Promise<Reply> {
    const exchange = this.#exchange = transport.send(request);
    // A program's own `fetch` may have aborted the call.
    if (this.#ending?.signal.aborted) exchange.abort(this.#ending.signal.reason);
    return exchange.reply;
  }

  /** As `send`, but accepts the response to an earlier attempt, and leaves its own request open if it is cut short. */
  async race(transport: Transport, request: HttpRequest, late: LateResponses): Promise<Reply> {
    const { signal } = this;
    const { url, exchange, reply } = await late.race(
      this.url,
      () => transport.send(request),
      signal,
    );
    if (url !== this.url) this.#silence?.clear();
    this.url = url;
    this.#exchange = exchange;
    if (signal.aborted) exchange.abort(signal.reason);
    return reply;
  }

  /** Drops the rest of the response. */
  discard(reason: unknown): void {
    this.#exchange?.abort(reason);
  }

  /** Releases the timers and the listener. A response that is a stream stays open. */
  clear(): void {
    host.clearTimeout(this.#timer);
    this.#silence?.clear();
    if (this.#callerSignal && this.#onCallerAbort) {
      removeAbortListener(this.#callerSignal, this.#onCallerAbort);
    }
  }

  /** @param wasSilent The other connections to the node may be silent too. */
  #end(reason: unknown, wasSilent: boolean): void {
    (this.#ending ??= new AbortController()).abort(reason);
    if (wasSilent) this.#exchange?.abandon(reason);
    else this.#exchange?.abort(reason);
  }
}

/**
 * Time limits of slow bodies, unread answers, cursors, streams and watches.
 *
 * One timer checks all of them once a second, and runs only while there are any: a timer for each
 * request would cost more than the request.
 *
 * Work that is done for a caller also ends with the secret of that caller.
 *
 * Invariant: `onTimeout` is called at most once, and never after `remove`.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import type { Activity } from "../access/activity.ts";
import type { Caller } from "../access/caller.ts";

/** Reason for which work is ended. `revoked` stands for each end of a secret. */
export type TimeoutReason = "expired" | "closing" | "revoked" | "cancelled";

/** Work with a time limit. */
export interface TimeLimited {
  /**
   * When the server stops, bodies and answers are finished; cursors, streams and watches end at
   * once. Passed ones come from another node, or go there.
   */
  readonly kind:
    | "body"
    | "answer"
    | "passed body"
    | "cursor"
    | "stream"
    | "watch"
    | "passed stream";
  /** End of the time, on the monotonic clock. May change at any time. */
  endsAtMs: number;
  /** Place among all work. Set by {@linkcode Timeouts} alone. */
  place?: number;
  /** Set by {@linkcode Timeouts} alone. */
  caller?: Pick<Caller, "isEnded"> & Partial<Pick<Caller, "tenant">>;
  /** Set if operators can list and cancel it. */
  readonly activity?: Activity;
  /** Memory that it holds, and that the resources of its request do not count. */
  readonly bufferedBytes?: number;
  /** Set if the work may be ended for its memory. It is then called instead of `onTimeout`, and must not throw. */
  onDisplaced?(): void;
  /** Must not throw. */
  onTimeout(reason: TimeoutReason): void;
}

const tickMs = 1_000;
/** Work that is displaced in one turn. Thousands of responses at once would take more memory than they free. */
const displacedCountMax = 64;

/** Ends work whose time is over. */
export class Timeouts {
  readonly #clock: Clock;
  readonly #onTick: () => void;
  /** In no order. Each body stands here for a moment, and a set would take ten times as long. */
  readonly #works: TimeLimited[] = [];
  #displaced: TimeLimited[] = [];
  #timer: Timer | undefined;
  #isClosed = false;

  /**
   * @param closing Aborted when the server begins to stop.
   * @param onTick Called each second while there is work.
   */
  constructor(clock: Clock, closing: AbortSignal, onTick: () => void = () => {}) {
    this.#onTick = onTick;
    this.#clock = clock;
    if (closing.aborted) this.#close();
    else closing.addEventListener("abort", () => this.#close(), { once: true });
  }

  /** Set once the server has begun to stop. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** All work, in no order. */
  get works(): readonly TimeLimited[] {
    return this.#works;
  }

  /** Returns how much work of a kind there is. Looks at all of it. */
  countOf(kind: TimeLimited["kind"]): number {
    return this.#works.filter((work) => work.kind === kind).length;
  }

  /** True while a large response or a list is being sent in pieces. Looks at all work. */
  get hasDownloads(): boolean {
    return this.#works.some(({ kind }) => ["answer", "passed body", "stream"].includes(kind));
  }

  /** Returns the callers that have a stream or a watch open. */
  streamingCallers(): Set<TimeLimited["caller"]> {
    const callers = new Set<TimeLimited["caller"]>();
    for (const work of this.#works) {
      if (endsAtClosing(work) && work.kind !== "cursor") callers.add(work.caller);
    }
    return callers;
  }

  /** Watches over work until it is removed, its time is over, or the secret of its caller ends. */
  add(work: TimeLimited, caller?: TimeLimited["caller"]): void {
    if (caller?.isEnded === true) return work.onTimeout("revoked");
    if (work.activity?.isCancelled === true) return work.onTimeout("cancelled");
    // The runtime forgets the address once the response has begun.
    if (work.kind !== "body") work.activity?.clientAddress();
    work.caller = caller;
    if (this.#isClosed && endsAtClosing(work)) return work.onTimeout("closing");
    work.place ??= this.#works.push(work) - 1;
    this.#timer ??= this.#clock.setTimer(tickMs, () => this.#tick());
  }

  /** Forgets work. Harmless for work that has ended. */
  remove(work: TimeLimited): void {
    this.#take(work);
    if (this.#isClosed && this.#works.length === 0) this.#stopTimer();
  }

  /** Ends the work of callers that have ended. */
  endRevoked(): void {
    for (const work of this.#works.filter(({ caller }) => caller?.isEnded)) {
      this.#end(work, "revoked");
    }
  }

  /** Ends the work that an operator has cancelled. */
  endCancelled(): void {
    for (const work of this.#works.filter(({ activity }) => activity?.isCancelled)) {
      this.#end(work, "cancelled");
    }
  }

  /** Ends a part of the work that may be displaced, beginning with the tenants that use the most. */
  displace(ratio: number, usedBy: (tenant: string) => number): void {
    const works = this.#works.filter((work) => work.onDisplaced !== undefined);
    const tenants = [...Map.groupBy(works, ({ caller }) => caller?.tenant ?? "")]
      .sort(([left], [right]) => usedBy(left) - usedBy(right));
    const keptCount = Math.floor((1 - ratio) * works.length);
    const isEnding = this.#displaced.length > 0;
    // This replaces an earlier choice, which would otherwise add to it.
    this.#displaced = tenants.flatMap(([, own]) => own).slice(keptCount);
    if (!isEnding) this.#endDisplaced();
  }

  #endDisplaced(): void {
    for (const work of this.#displaced.splice(-displacedCountMax)) {
      if (this.#take(work)) work.onDisplaced?.();
    }
    if (this.#displaced.length > 0) this.#clock.defer(() => this.#endDisplaced());
  }

  /** Takes work out. Returns false if it was not there. */
  #take(work: TimeLimited): boolean {
    const { place } = work;
    if (place === undefined) return false;
    work.place = undefined;
    const last = this.#works.pop();
    if (last !== undefined && last !== work) {
      this.#works[place] = last;
      last.place = place;
    }
    return true;
  }

  #close(): void {
    this.#isClosed = true;
    for (const work of [...this.#works]) {
      if (endsAtClosing(work)) this.#end(work, "closing");
    }
    if (this.#works.length === 0) this.#stopTimer();
  }

  #stopTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #tick(): void {
    this.#timer = undefined;
    this.#onTick();
    const now = this.#clock.monotonicMs();
    for (const work of [...this.#works]) {
      if (work.endsAtMs <= now) this.#end(work, "expired");
    }
    if (this.#works.length > 0) this.#timer = this.#clock.setTimer(tickMs, () => this.#tick());
  }

  #end(work: TimeLimited, reason: TimeoutReason): void {
    if (this.#take(work)) work.onTimeout(reason);
  }
}

function endsAtClosing({ kind }: TimeLimited): boolean {
  return kind !== "body" && kind !== "answer" && kind !== "passed body";
}

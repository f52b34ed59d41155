/**
 * Lists and cancels the work of one thread.
 *
 * A request that has to wait is in an array until it is answered. What stays open after that is in `Timeouts`, with the
 * activity that it belongs to. All else is computed when an operator asks.
 *
 * A cancellation interrupts reads anywhere. It interrupts a write only while that receives its body, is queued for
 * admission, or waits for a job or a lock. So it never comes between a proposal and its result.
 *
 * @module
 */
import { cancelledError } from "../access/activity.ts";
import type { Authenticator } from "../access/authenticator.ts";
import type { AdmissionController } from "../admission/controller.ts";
import type { WorkerContext } from "../context/context.ts";
import { CursorActivity, cursorNameOf } from "../exchange/cursor_activity.ts";
import { Exchange } from "../exchange/exchange.ts";
import type { Timeouts } from "../exchange/timeouts.ts";
import {
  isIdle,
  kindOf,
  pinOf,
  type Running,
  type RunningKind,
  type RunningView,
  tokenNameOf,
  viewOf,
} from "./running_view.ts";

/** Selects the work that meets all its conditions. */
export interface RunningFilter {
  readonly id?: string;
  /** The ID of a token or, if none has this ID, its name. */
  readonly token?: string;
  /** The ID of a token that may see only its own work. */
  readonly callerId?: string;
  readonly address?: string;
  readonly kind?: RunningKind;
  readonly ageMsMin?: number;
}

/** A question to a thread, as plain data. */
export interface RunningQuestion {
  readonly filter: RunningFilter;
  /** Most rows in the answer. */
  readonly limit: number;
  readonly cancels?: boolean;
  readonly watchPins?: readonly (readonly [owner: string, version: number])[];
}

/** The answer of a thread, as plain data. */
export interface RunningAnswer {
  /** Oldest first, but idle work last. */
  readonly requests: readonly RunningView[];
  readonly count: number;
  /** The lists that were cancelled. Their next pages may reach any thread of any node. */
  readonly cursors: readonly string[];
}

/** What the list needs of its thread. */
export interface RunningHost {
  readonly context: WorkerContext;
  readonly timeouts: Timeouts;
  readonly admission: AdmissionController;
  readonly authenticator: Pick<Authenticator, "named">;
  nextRequestId(): string;
}

const cancelledCursorCountMax = 16_384;
/** The routes that list and cancel. A cancellation by address would otherwise hit itself. */
const ownOperations: readonly (string | undefined)[] = ["listRunning", "cancelRunning"];

/** The running work of one thread. */
export class RunningRequests {
  readonly #host: RunningHost;
  /** In no order. */
  readonly #inFlight: Exchange[] = [];
  /** Oldest first. */
  readonly #cancelledCursors = new Set<string>();

  constructor(host: RunningHost) {
    this.#host = host;
  }

  get inFlightCount(): number {
    return this.#inFlight.length;
  }

  /** Lists a request until `remove`. A hot path. */
  add(exchange: Exchange): void {
    if (exchange.runningIndex < 0) exchange.runningIndex = this.#inFlight.push(exchange) - 1;
  }

  remove(exchange: Exchange): void {
    const index = exchange.runningIndex;
    if (index < 0) return;
    exchange.runningIndex = -1;
    const last = this.#inFlight.pop();
    if (last === undefined || last === exchange) return;
    this.#inFlight[index] = last;
    last.runningIndex = index;
  }

  /** Describes the selected work, and then cancels it if the question says so. */
  answer({ filter, limit, cancels, watchPins: pins }: RunningQuestion): RunningAnswer {
    const nowMs = this.#host.context.clock.monotonicMs();
    const watchPins = new Map(pins);
    const exact = this.#preferringId(filter);
    const selected = this.#all().filter((one) => matches(one, exact, nowMs))
      .sort((left, right) => left.activity.startedAtMs - right.activity.startedAtMs);
    const { idle = [], active = [] } = Object.groupBy(
      selected,
      (one) => isIdle(kindOf(one), pinOf(one, watchPins) !== undefined) ? "idle" : "active",
    );
    const requests = [...active, ...idle].slice(0, limit).map((one) => {
      const id = one.activity.runningId ??= this.#host.nextRequestId();
      return viewOf(one, { id, nowMs, watchPins });
    });
    if (cancels !== true) return { requests, count: selected.length, cursors: [] };
    const cursors = selected.flatMap(({ activity }) => cursorOf(activity) ?? []);
    this.#cancel(selected);
    // The other threads hear of these only once all nodes have answered.
    if (cursors.length > 0) this.cancelCursors(cursors);
    return { requests, count: selected.length, cursors };
  }

  /** Refuses the next pages of some lists, and ends their pins and the pages that are being read. */
  cancelCursors(names: readonly string[]): void {
    const cancelled = this.#cancelledCursors;
    for (const name of names) cancelled.add(name);
    this.#cancel(this.#all().filter(({ activity }) => cancelled.has(cursorOf(activity) ?? "")));
    const countMax = Math.max(names.length, cancelledCursorCountMax);
    for (const oldest of cancelled) {
      if (cancelled.size <= countMax) break;
      cancelled.delete(oldest);
    }
  }

  /** @throws {RequestError} `cancelled` if the list of a cursor was cancelled. */
  checkCursor(callerId: string, leaseId: number): void {
    const cancelled = this.#cancelledCursors;
    if (cancelled.size > 0 && cancelled.has(cursorNameOf(callerId, leaseId))) {
      throw cancelledError();
    }
  }

  /** The name of one token may be the ID of another, for example of a root token. */
  #preferringId(filter: RunningFilter): RunningFilter {
    const { token, callerId } = filter;
    if (token === undefined || callerId !== undefined) return filter;
    const { authenticator, context: { cluster } } = this.#host;
    const isId = authenticator.named(token)?.id === token ||
      cluster.access.tokens.get(token) !== undefined;
    return isId ? { ...filter, callerId: token } : filter;
  }

  #cancel(selected: readonly Running[]): void {
    const { admission, timeouts } = this.#host;
    for (const { activity } of selected) {
      if (activity instanceof Exchange) activity.cancel();
      else activity.isCancelled = true;
    }
    admission.refuseCancelled();
    timeouts.endCancelled();
  }

  #all(): Running[] {
    const { admission, timeouts } = this.#host;
    const all = new Map<Running["activity"], Running>();
    const queued = admission.queuedApplicants();
    for (const activity of this.#inFlight) {
      // The node that runs a forwarded request lists it.
      if (activity.isAtOtherNode || ownOperations.includes(activity.route?.operation)) continue;
      const isQueued = queued.has(activity.resources);
      all.set(activity, { activity, works: [], isInFlight: true, isQueued });
    }
    for (const work of timeouts.works) {
      const { activity } = work;
      const isListed = activity instanceof CursorActivity ||
        (activity instanceof Exchange && !ownOperations.includes(activity.route?.operation));
      if (!isListed) continue;
      all.getOrInsert(activity, { activity, works: [], isInFlight: false, isQueued: false })
        .works.push(work);
    }
    return [...all.values()];
  }
}

function matches(
  running: Running,
  { id, token, callerId, address, kind, ageMsMin = 0 }: RunningFilter,
  nowMs: number,
): boolean {
  const { activity, activity: { caller } } = running;
  return (id === undefined || id === activity.runningId) &&
    (callerId === undefined || callerId === caller.id) &&
    (token === undefined || token === caller.id || token === tokenNameOf(activity)) &&
    (kind === undefined || kind === kindOf(running)) &&
    nowMs - activity.startedAtMs >= ageMsMin &&
    (address === undefined || address === activity.clientAddress());
}

/** Returns the name of the list that an activity pins or continues. */
function cursorOf(activity: Running["activity"]): string | undefined {
  const list = activity instanceof CursorActivity ? activity.facts : activity.cursor;
  return list && cursorNameOf(activity.caller.id, list.leaseId);
}

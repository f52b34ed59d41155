/**
 * Checks what the clients of the etcd port have seen. One watch of all keys gives the order of the commits. Every
 * response, other watch, progress report and end of a lease must agree with a replay of it.
 *
 * Source: the robustness tests of etcd.
 *
 * @module
 */
import {
  covers,
  evaluate,
  eventsText,
  EventType,
  type KeyEvent,
  type Span,
  type State,
  textOf,
  type Txn,
} from "./model.ts";

/** When a request was sent, and when its client stopped waiting. */
export interface Interval {
  readonly startMs: number;
  readonly endMs: number;
}

/** A KV call that has succeeded, as a transaction. */
export interface KvCall extends Interval {
  readonly txn: Txn;
  readonly revision: number;
  readonly response: object;
}

/** A call of the Lease service. */
export interface LeaseCall extends Interval {
  readonly id: number;
  readonly kind: "Grant" | "KeepAlive" | "TimeToLive" | "Revoke";
  /** Whether the lease existed before the call; undefined if the outcome is unknown. */
  readonly wasFound: boolean | undefined;
}

/** A watch, over all the streams on which it was resumed. */
export interface WatchLog {
  readonly request: Span & { readonly prevKv?: boolean; readonly filters?: readonly number[] };
  /** It starts after this revision. If undefined, its first node chooses. */
  from: number | undefined;
  /** Each claims that the watch has every event up to its revision. */
  readonly messages: {
    readonly events: readonly KeyEvent[];
    readonly revision: number;
    readonly endMs: number;
  }[];
  isCompacted?: boolean;
}

/** The observations of some keys, which did not exist before. */
export interface EtcdHistory {
  readonly calls: KvCall[];
  /** Transactions whose outcome is unknown. Those that were refused are in neither list. */
  readonly inDoubt: Txn[];
  /** The calls for one ID do not overlap. */
  readonly leaseCalls: LeaseCall[];
  /** The first has all keys and previous values. Nothing above its position is checked. */
  readonly watches: readonly WatchLog[];
}

/** Keys with this ending are written through the HTTP API, and expire. */
export const expiringSuffix = "expiring";

/** The TTL of every lease. */
export const ttlSeconds = 2;

/** The fastest simulated clock runs at 1.3 times the true rate. */
const leaseMsMin = 1_000 * ttlSeconds / 1.31;

/** Returns the revision up to which a watch has all events. */
export function positionOf({ messages, from }: WatchLog): number {
  return messages.at(-1)?.revision ?? from ?? 0;
}

/** Describes each violation in a history. */
export function etcdAnomalies(history: EtcdHistory): string[] {
  return [...new Replay(history).anomalies()];
}

class Replay {
  readonly #history: EtcdHistory;
  readonly #end: number;
  readonly #events: readonly KeyEvent[];
  readonly #states: { readonly revision: number; readonly state: State }[] = [];
  /** The commits for which no cause has been found yet. */
  readonly #unexplained: Map<number, KeyEvent[]>;
  readonly #sightings: readonly Pick<KvCall, "revision" | "endMs">[];

  constructor(history: EtcdHistory) {
    const { calls, watches } = this.#history = history;
    this.#end = positionOf(watches[0]);
    this.#events = watches[0].messages.flatMap(({ events }) => events);
    const own = this.#events.filter(({ kv }) => !kv.key.endsWith(expiringSuffix));
    this.#unexplained = Map.groupBy(own, ({ kv }) => kv.modRevision);
    this.#sightings = [...calls, ...watches.flatMap(({ messages }) => messages)];
  }

  *anomalies(): Generator<string> {
    const { calls, watches, leaseCalls } = this.#history;
    yield* this.#replay();
    for (const watch of watches) yield* this.#checkWatch(watch);
    for (const call of calls) yield* this.#checkCall(call);
    this.#explainByDoubts();
    for (const [revision, events] of this.#unexplained) {
      yield* this.#checkLeaseEnd(revision, events);
    }
    for (const own of Map.groupBy(leaseCalls, ({ id }) => id).values()) yield* checkLeaseCalls(own);
    for (const call of leaseCalls) {
      if (call.kind === "Revoke" && call.wasFound) yield* this.#checkRevocation(call);
    }
  }

  *#replay(): Generator<string> {
    for (const event of this.#events) {
      const { type, kv, prevKv } = event;
      const state = new Map(this.#states.at(-1)?.state);
      const previous = state.get(kv.key);
      if (
        textOf(prevKv) !== textOf(previous) || (type === EventType.delete && previous === undefined)
      ) {
        yield `The event ${textOf(event)} follows ${textOf(previous)}`;
      }
      if (type === EventType.put) state.set(kv.key, kv);
      else state.delete(kv.key);
      this.#states.push({ revision: kv.modRevision, state });
    }
  }

  *#checkWatch({ request, from = 0, messages }: WatchLog): Generator<string> {
    const wanted = this.#events
      .filter(({ type, kv }) => covers(request, kv.key) && !request.filters?.includes(type))
      .map((event) => request.prevKv ? event : { ...event, prevKv: undefined });
    let position = from;
    for (const { events, revision } of messages) {
      const name = `The watch ${JSON.stringify(request)} at ${position}`;
      const revisions = [position, ...events.map(({ kv }) => kv.modRevision), revision];
      if (revisions.some((one, at) => one < revisions[at - 1])) {
        yield `${name} goes back: ${revisions}`;
      }
      const due = wanted.filter(({ kv }) =>
        position < kv.modRevision && kv.modRevision <= revision
      );
      if (revision <= this.#end && eventsText(events) !== eventsText(due)) {
        yield `${name} reaches ${revision} with ${eventsText(events)} instead of ${
          eventsText(due)
        }`;
      }
      position = revision;
    }
  }

  *#checkCall({ txn, revision, response, startMs }: KvCall): Generator<string> {
    const name = `${JSON.stringify(txn)} at ${revision}`;
    const seen = this.#seenBefore(startMs);
    if (revision < seen) yield `${name} was sent after a client had seen ${seen}`;
    if (revision > this.#end) return;
    const read = this.#evaluate(txn, revision + 1);
    if (read.events.length === 0 && textOf(read.response) === textOf(response)) return;
    const write = this.#evaluate(txn, revision);
    const events = eventsText(this.#unexplained.get(revision) ?? []);
    const isRight = eventsText(write.events) === events &&
      textOf(write.response) === textOf(response);
    if (isRight && revision > seen && this.#unexplained.delete(revision)) return;
    yield `${name} returns ${textOf(response)} and writes ${events}; ` +
      `expected ${textOf(write.response)} and ${eventsText(write.events)}, above ${seen}`;
  }

  #explainByDoubts(): void {
    const inDoubt = new Set(this.#history.inDoubt);
    for (const [revision, events] of this.#unexplained) {
      const text = eventsText(events);
      const cause = inDoubt.values().find((txn) =>
        eventsText(this.#evaluate(txn, revision).events) === text
      );
      if (cause === undefined) continue;
      this.#unexplained.delete(revision);
      // Only a new value identifies its request.
      if (events.some(({ kv, prevKv }) => kv.value !== "" && kv.value !== prevKv?.value)) {
        inDoubt.delete(cause);
      }
    }
  }

  *#checkLeaseEnd(revision: number, events: readonly KeyEvent[]): Generator<string> {
    const { calls, leaseCalls } = this.#history;
    const ids = new Set(
      events.map(({ type, prevKv }) => type === EventType.put ? 0 : prevKv?.lease),
    );
    if (ids.has(0)) return yield `No request explains ${eventsText(events)}`;
    if (this.#stateAt(revision).values().some(({ lease }) => ids.has(lease))) {
      yield `A lease loses only some of its keys at ${revision}`;
    }
    // The commit lies between the last request that missed it and the first response that included it.
    const afterMs = Math.max(
      ...calls.filter((one) => one.revision < revision).map((one) => one.startMs),
    );
    const beforeMs = Math.min(
      ...this.#sightings.filter((one) => one.revision >= revision).map((one) => one.endMs),
    );
    for (const id of ids) {
      const own = leaseCalls.filter((call) => call.id === id && call.startMs <= beforeMs);
      const mayBeRevoked = own.some(({ kind, wasFound, endMs }) =>
        kind === "Revoke" && (wasFound === undefined || endMs >= afterMs)
      );
      const renewal = own.findLast((call) => isRenewal(call) && call.endMs < afterMs);
      if (!mayBeRevoked && renewal !== undefined && beforeMs < renewal.startMs + leaseMsMin) {
        yield `A lease ends by ${beforeMs} ms, at ${revision}, despite ${JSON.stringify(renewal)}`;
      }
    }
  }

  *#checkRevocation({ id, startMs, endMs }: LeaseCall): Generator<string> {
    const next = this.#history.calls.find((call) => call.startMs > endMs);
    if (next === undefined || next.revision > this.#end) return;
    const seen = this.#seenBefore(startMs);
    for (const kv of this.#stateAt(next.revision).values()) {
      if (kv.lease === id && kv.modRevision <= seen) yield `${textOf(kv)} outlives a revocation`;
    }
  }

  #seenBefore(timeMs: number): number {
    return this.#sightings.reduce(
      (max, { endMs, revision }) => endMs < timeMs ? Math.max(max, revision) : max,
      0,
    );
  }

  #evaluate(txn: Txn, revision: number): ReturnType<typeof evaluate> {
    return evaluate(txn, {
      before: this.#stateAt(revision - 1),
      revision,
      stateAt: (at) => this.#stateAt(at),
    });
  }

  #stateAt(revision: number): State {
    return this.#states.findLast((one) => one.revision <= revision)?.state ?? new Map();
  }
}

/** Checks the calls for one ID, up to a write in doubt, which may take effect at any later time. */
function* checkLeaseCalls(calls: readonly LeaseCall[]): Generator<string> {
  let renewedAtMs: number | undefined;
  for (const call of calls) {
    const { kind, wasFound, startMs, endMs } = call;
    if (wasFound === undefined && (kind === "Grant" || kind === "Revoke")) return;
    const isWrong = renewedAtMs === undefined
      ? wasFound
      : wasFound === false && endMs < renewedAtMs + leaseMsMin;
    if (isWrong) yield `${JSON.stringify(call)} contradicts the last renewal, at ${renewedAtMs} ms`;
    if (isRenewal(call)) renewedAtMs = startMs;
    else if (kind === "Revoke") renewedAtMs = undefined;
  }
}

function isRenewal({ kind, wasFound }: LeaseCall): boolean {
  return kind === "Grant" ? wasFound === false : kind === "KeepAlive" && wasFound === true;
}

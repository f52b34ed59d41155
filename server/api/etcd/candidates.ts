/**
 * The queue of candidates for a lock or an election.
 *
 * It has the layout of Go's `clientv3/concurrency`, so that the two exclude each other: a candidate is the key
 * `NAME/LEASE`, with the lease in hexadecimal, and the one that was created first is the holder.
 *
 * @module
 */
import { submit } from "../../requests/access/gate.ts";
import type { MainExchange } from "../../requests/exchange/exchange.ts";
import { writeCountersOf } from "../../node/mod.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { callMsDefault } from "./call.ts";
import { etcdError } from "./errors.ts";
import { sharedStateOf } from "./request_store.ts";
import { currentRevision, keyOf, Snapshot, type Span, type Store } from "./snapshot.ts";
import { Watcher } from "./watcher.ts";

/** A key in a queue. */
export interface Candidate {
  readonly key: string;
  readonly createdAt: number;
  /** The version of its last write. */
  readonly version: number;
}

/** Returns the keys of a queue. */
export function queueOf(name: Uint8Array): Required<Span> {
  return { start: `${keyOf(name)}/`, end: `${keyOf(name)}0` };
}

/** Returns the span of one key. */
export function spanOfKey(key: string): Span {
  return { start: key, end: `${key}\0` };
}

/** Returns a snapshot for one step of a call, with a deadline of its own. It is the current one by default. */
export async function snapshotFor(exchange: MainExchange, version?: number): Promise<Snapshot> {
  const { context: { database, clock }, owner } = exchange;
  const deadlineMs = clock.monotonicMs() + electionWaitMs(exchange.context.config, callMsDefault);
  const store: Store = {
    database,
    clock,
    deadlineMs,
    owner,
    submit: (command) => submit(exchange, command, { deadlineMs }),
    // A queue is read one page of keys at a time.
    keep: () => {},
    shared: sharedStateOf(exchange.context),
  };
  return new Snapshot(store, version ?? await currentRevision(store));
}

/** Returns the holder, if any. */
export async function holderOf(snapshot: Snapshot, queue: Span): Promise<Candidate | undefined> {
  let first: Candidate | undefined;
  await forEachCandidate(snapshot, queue, (one) => {
    if (first === undefined || isAhead(one, first)) first = one;
  });
  return first;
}

/** Returns the candidate just ahead of one; undefined for the holder. @throws {RequestError} if it has left the queue. */
export async function predecessorOf(
  snapshot: Snapshot,
  queue: Span,
  own: Candidate,
): Promise<Candidate | undefined> {
  let last: Candidate | undefined;
  let isQueued = false;
  await forEachCandidate(snapshot, queue, (one) => {
    if (one.key === own.key) isQueued = one.createdAt === own.createdAt;
    else if (isAhead(one, own) && (last === undefined || isAhead(last, one))) last = one;
  });
  if (!isQueued) throw etcdError("sessionExpired");
  return last;
}

/**
 * Waits for the first change of some spans after a version.
 *
 * @returns Its version; undefined if it is unknown, or after the signal has aborted.
 */
export async function nextChange(
  exchange: MainExchange,
  spans: readonly Span[],
  { from, signal }: { readonly from: number; readonly signal: AbortSignal },
): Promise<number | undefined> {
  if (signal.aborted) return undefined;
  const { promise, resolve, reject } = Promise.withResolvers<number | undefined>();
  const end = (): void => resolve(undefined);
  const watchers = spans.map((range) => {
    const watcher = new Watcher(exchange, {
      range,
      from,
      withPrevious: false,
      owner: exchange.owner,
    });
    watcher.follow({
      deliver(events, through) {
        if (events.length > 0) resolve(events[0].version);
        watcher.position = through;
        return Promise.resolve();
      },
      interrupted: () => {},
    }).then(end, reject);
    return watcher;
  });
  signal.addEventListener("abort", end);
  try {
    return await promise;
  } finally {
    signal.removeEventListener("abort", end);
    for (const watcher of watchers) watcher.close();
  }
}

/** Keys that were imported together have the same creation. */
function isAhead(one: Candidate, other: Candidate): boolean {
  return one.createdAt === other.createdAt ? one.key < other.key : one.createdAt < other.createdAt;
}

async function forEachCandidate(
  snapshot: Snapshot,
  queue: Span,
  visit: (candidate: Candidate) => void,
): Promise<void> {
  for await (const page of snapshot.pages(queue, { keysOnly: true })) {
    for (const entry of page) {
      visit({
        key: entry.key,
        createdAt: writeCountersOf(entry).createdAt,
        version: entry.version,
      });
    }
  }
}

/**
 * One Lock or Campaign call: it joins a queue, waits until it is first, and withdraws if it fails before that.
 *
 * A client may repeat the call with the same lease on another node, and get the lock there before this node has
 * withdrawn. So every call writes the key, and a withdrawal deletes only its own write. If the key existed before the
 * call, an earlier call may have reported it as the holder, and it is deleted only while another key is ahead.
 *
 * @module
 */
import { runSteps, withTimeLimit } from "../../../storage/env/mod.ts";
import { cancelledError } from "../../requests/access/activity.ts";
import { tokenEnded } from "../../requests/access/caller.ts";
import { submit } from "../../requests/access/gate.ts";
import type { MainExchange } from "../../requests/exchange/exchange.ts";
import { openMemoryShortage, openSizes } from "../../requests/exchange/open_memory.ts";
import type { TimeLimited } from "../../requests/exchange/timeouts.ts";
import {
  leaseIdOfEtcd,
  type Mutation,
  pause,
  ShardError,
  writeCountersOf,
} from "../../node/mod.ts";
import { committedOf } from "../routes/keys/commands.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Call } from "./call.ts";
import { type Candidate, nextChange, predecessorOf, snapshotFor, spanOfKey } from "./candidates.ts";
import { Grpc, statusError } from "./errors.ts";
import type { LeaderMonitor } from "./leader_monitor.ts";
import type { Span } from "./snapshot.ts";
import { contentTypeOf } from "./txn.ts";
import { isTransient } from "./watcher.ts";

/** The result of {@linkcode changeKey}. */
export interface KeyChange {
  readonly isApplied: boolean;
  readonly revision: number;
  /** The key's creation before the change; 0 if it did not exist. */
  readonly createdAt: number;
}

const retryMs = 200;
/** A failed call waits this long for its withdrawal, which then continues without it. */
const withdrawalWaitMs = 250;
/** A waiting call keeps its request, and counts as one more watch for each this many bytes. */
const bytesPerWatch = 4_096;

/** Returns the mutation that stores a candidate's value. */
export async function putOf(
  { context: { clock } }: MainExchange,
  { key, bytes, lease }: {
    readonly key: string;
    readonly bytes: Uint8Array;
    readonly lease: bigint;
  },
): Promise<Mutation> {
  const contentType = await runSteps(contentTypeOf(bytes), clock);
  return { op: "set_counted", key, value: { bytes, contentType, lease: leaseIdOfEtcd(lease) } };
}

/** Applies a mutation, unless `ifCreatedAt` differs from the key's creation. @throws {RequestError} @throws {ShardError} */
export async function changeKey(
  exchange: MainExchange,
  mutation: Mutation,
  { ifCreatedAt }: { readonly ifCreatedAt?: bigint } = {},
): Promise<KeyChange> {
  const { key } = mutation;
  while (exchange.context.clock.monotonicMs() < exchange.deadlineMs) {
    using snapshot = await snapshotFor(exchange);
    const entry = await snapshot.get(key);
    const createdAt = entry === undefined ? 0 : writeCountersOf(entry).createdAt;
    if (ifCreatedAt !== undefined && (entry === undefined || ifCreatedAt !== BigInt(createdAt))) {
      return { isApplied: false, revision: snapshot.version, createdAt };
    }
    const checks = [{ key, version: entry?.version ?? null }];
    const command = { kind: "transaction", checks, mutations: [mutation], reads: [] } as const;
    const result = await submit(exchange, command);
    if (result.outcome === "check_failed") continue;
    return { isApplied: true, revision: committedOf(exchange, command, result).version, createdAt };
  }
  throw new RequestError("contended", "Other writes changed the key until the deadline");
}

/** The state of one call. */
export class Candidacy {
  readonly #call: Call;
  readonly #queue: Span;
  readonly #ended = new AbortController();

  constructor(call: Call, queue: Span) {
    this.#call = call;
    this.#queue = queue;
  }

  /** Writes the key, and resolves at a revision at which it is first. @throws {RequestError} @throws {ShardError} */
  async run(
    put: Mutation,
    leader: LeaderMonitor,
  ): Promise<{ createdAt: number; revision: number }> {
    const { exchange, messageSizeBytes } = this.#call;
    const { resources, context: { clock } } = exchange;
    // It watches its own key and the one ahead. `wait` counts one of the two.
    const count = 1 + Math.floor(messageSizeBytes / bytesPerWatch);
    resources.admitStream("watches", count + 1, openSizes.wait);
    const release = resources.countStream("watches", count);
    const failure = this.#failure(leader);
    const joining = changeKey(exchange, put).then(({ revision: version, createdAt }) => (
      { key: put.key, version, createdAt: createdAt || version }
    ));
    try {
      const own = await Promise.race([failure, joining]);
      const revision = await resources.wait(
        () => Promise.race([failure, this.#awaitTurn(own)]),
        "lock",
      );
      release();
      return { createdAt: own.createdAt, revision };
    } catch (error) {
      const withdrawn = joining.then((own) => this.#withdraw(own)).finally(release)
        // Otherwise the key is gone, or nothing but its lease can remove it.
        .catch(() => {});
      await withTimeLimit(withdrawn, { clock, limitMs: withdrawalWaitMs });
      throw error;
    } finally {
      this.#ended.abort();
    }
  }

  /** Rejects once the call must end. */
  #failure(leader: LeaderMonitor): Promise<never> {
    const { exchange, exchange: { request, timeouts, caller }, clientDeadlineMs } = this.#call;
    const { signal: ended } = this.#ended;
    const { promise, reject: fail } = Promise.withResolvers<never>();
    const cancel = (): void => fail(new RequestError("request_timeout", "The call was cancelled"));
    const limit: TimeLimited = {
      kind: "watch",
      endsAtMs: clientDeadlineMs,
      activity: exchange,
      onDisplaced: () => fail(openMemoryShortage("watches")),
      onTimeout(reason) {
        if (reason === "closing") fail(new RequestError("stopping", "The server is stopping"));
        else if (reason === "revoked") fail(tokenEnded());
        // Until it waits, its key may still be being written.
        else if (reason === "cancelled") {
          fail(exchange.resources.awaited ? cancelledError() : exchange.cancellation());
        } else {
          fail(
            statusError("request_timeout", [Grpc.deadlineExceeded, "context deadline exceeded"]),
          );
        }
      },
    };
    timeouts.add(limit, caller);
    ended.addEventListener("abort", () => timeouts.remove(limit));
    if (request.signal.aborted) cancel();
    request.signal.addEventListener("abort", cancel, { signal: ended });
    leader.guard(this.#call, "all", { ended, fail });
    return promise;
  }

  async #awaitTurn(own: Candidate): Promise<number> {
    const { exchange } = this.#call;
    const { signal } = this.#ended;
    for (;; signal.throwIfAborted()) {
      try {
        const { ahead, version: from } = await this.#position(own);
        if (ahead === undefined) return from;
        await nextChange(exchange, [spanOfKey(own.key), spanOfKey(ahead.key)], { from, signal });
      } catch (error) {
        if (!isTransient(error)) throw error;
        await pause(retryMs, { clock: exchange.context.clock, signal });
      }
    }
  }

  async #position(own: Candidate): Promise<{ ahead: Candidate | undefined; version: number }> {
    using snapshot = await snapshotFor(this.#call.exchange);
    return { ahead: await predecessorOf(snapshot, this.#queue, own), version: snapshot.version };
  }

  /** Tries until the node stops: a key that nobody waits for would block the queue for as long as its lease lives. */
  async #withdraw(own: Candidate): Promise<void> {
    const { clock, closing } = this.#call.exchange.context;
    for (;; await pause(retryMs, { clock, signal: closing })) {
      try {
        if (await this.#tryWithdraw(own)) return;
      } catch (error) {
        const isUnknown = error instanceof ShardError && error.code === "outcome_unknown";
        if (!isUnknown && !isTransient(error)) throw error;
      }
      if (closing.aborted) return;
    }
  }

  /** Returns false if the key ahead has changed meanwhile. */
  async #tryWithdraw(own: Candidate): Promise<boolean> {
    using snapshot = await snapshotFor(this.#call.exchange);
    const checked = [own];
    if (own.createdAt !== own.version) {
      const ahead = await predecessorOf(snapshot, this.#queue, own);
      if (ahead === undefined) return true;
      checked.push(ahead);
    }
    const checks = checked.map(({ key, version }) => ({ key, version }));
    const mutations = [{ op: "delete", key: own.key }] as const;
    const result = await snapshot.store.submit({
      kind: "transaction",
      checks,
      mutations,
      reads: [],
    });
    return result.outcome !== "check_failed" || result.failedChecks.includes(0);
  }
}

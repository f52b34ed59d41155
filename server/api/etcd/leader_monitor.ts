/**
 * Ends the calls that wait on a node without a leader, so that their clients try another node.
 *
 * A node is _leaderless_ once a group has no known leader, and a linearizable read has failed for longer than an
 * election takes. Reads and watches need every shard, so they end then. Writes and renewals may need only the other
 * shards, and end only if the node is _cut off_: it has also lost the meta group, or all shards.
 *
 * @module
 */
import { ignore, PeriodicTask } from "../../../storage/env/mod.ts";
import type { AppContext } from "../../requests/context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import { roleRefusal, ShardError } from "../../node/mod.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { type Call, callMsDefault, type LeaderNeed } from "./call.ts";
import { noLeaderError } from "./errors.ts";

const checkMs = 100;
const probeMs = 300;
/** Covers one round of an election. Clients should try another node instead of waiting for a second one. */
const electionTimeoutCount = 2.625;
const electionMsMin = 1_050;
/** Go's client repeats a read 100 times, almost without a pause. This wait lets it outlast an outage of all nodes. */
const readWaitMs = 500;

/** The monitor of one node. */
export class LeaderMonitor {
  readonly #context: AppContext;
  readonly #observers = new Set<() => void>();
  #failingSinceMs: number | undefined;
  #isLeaderless = false;
  #wasSecondary = false;

  constructor(context: AppContext) {
    const { clock, closing: signal, onFatal } = this.#context = context;
    const run = (): Promise<void> => this.#check().catch(onFatal);
    new PeriodicTask({ clock, signal, periodMs: checkMs, run }).start();
  }

  /** Tells whether the leaders that a method needs have been missing for too long. */
  lacks(need: LeaderNeed): boolean {
    if (!this.#isLeaderless) return false;
    const { cluster } = this.#context;
    if (cluster.leaderless === undefined) return false;
    return need === "all" || !cluster.reachesMetaLeader ||
      cluster.shardLeaders().every((id) => id === undefined);
  }

  /** Calls `observer` whenever the cluster's role or the result of `lacks` may have changed, until a signal aborts. */
  observe(observer: () => void, until: AbortSignal): void {
    if (until.aborted) return;
    this.#observers.add(observer);
    until.addEventListener("abort", () => this.#observers.delete(observer));
  }

  /** Fails a stream or a long wait when its leaders are lost, if its client has asked for that. */
  guard(
    call: Call,
    need: LeaderNeed,
    work: { readonly ended: AbortSignal; fail(error: unknown): void },
  ): void {
    if (!call.requiresLeader) return;
    this.observe(() => this.lacks(need) && work.fail(noLeaderError()), work.ended);
  }

  /** Refuses a new call that requires missing leaders. @throws {RequestError} */
  admit(call: Call, need: LeaderNeed): void {
    if (!this.lacks(need)) return;
    if (call.requiresLeader) throw noLeaderError();
    const { exchange } = call;
    // The database keeps a read that `limit` has abandoned until its deadline.
    exchange.deadlineMs = Math.min(
      exchange.deadlineMs,
      exchange.startedAtMs + electionWaitMs(this.#context.config, callMsDefault),
    );
  }

  /** Stops waiting for the response of a unary call when its leaders are lost. A write without `hasleader` waits on. */
  limit(call: Call, need: LeaderNeed, response: Promise<Response>): Promise<Response> {
    const { exchange } = call;
    if (!exchange.isRead && !call.requiresLeader) return response;
    return new Promise((resolve, reject) => {
      const observer = (): void => {
        if (!this.lacks(need) || !this.#mayAbandon(call)) return;
        this.#observers.delete(observer);
        const cause = "The node has lost its leader during the write";
        reject(exchange.isRead ? noLeaderError() : new RequestError("outcome_unknown", cause));
      };
      this.#observers.add(observer);
      response.then((ready) => {
        if (this.#observers.delete(observer)) resolve(ready);
        else ready.body?.cancel().catch(() => {});
      }, (error) => {
        if (this.#observers.delete(observer)) reject(error);
      });
    });
  }

  #mayAbandon({ message, requiresLeader, exchange }: Call): boolean {
    // Until then it may still acquire memory and an admission slot, which nothing would release.
    if (message === undefined) return false;
    if (requiresLeader) return true;
    const isLocal = "serializable" in message && message.serializable === true;
    return !isLocal && this.#context.clock.monotonicMs() - exchange.startedAtMs >= readWaitMs;
  }

  async #check(): Promise<void> {
    const { clock, cluster, config } = this.#context;
    const electionMs = Math.max(electionMsMin, electionTimeoutCount * config.electionTimeoutMs);
    const startMs = clock.monotonicMs();
    const wasLeaderless = this.#isLeaderless;
    const isFailing = cluster.leaderless !== undefined && !await this.#canRead();
    this.#failingSinceMs = isFailing ? this.#failingSinceMs ?? startMs : undefined;
    this.#isLeaderless = clock.monotonicMs() - (this.#failingSinceMs ?? Infinity) >= electionMs;
    const isSecondary = roleRefusal(this.#context.database.role, "etcdHealth") !== undefined;
    const hasNewRole = this.#wasSecondary !== isSecondary;
    this.#wasSecondary = isSecondary;
    if (hasNewRole || wasLeaderless || this.#isLeaderless) {
      this.#observers.forEach((observer) => observer());
    }
  }

  async #canRead(): Promise<boolean> {
    const { clock, database } = this.#context;
    const options = { deadlineMs: clock.monotonicMs() + probeMs, range: {} };
    const version = await Promise.try(() => database.fresh(options)).catch(ignore(ShardError));
    return version !== undefined;
  }
}

/**
 * Follows the changes of one range for an etcd watch, across resets and leader changes.
 *
 * Invariant: the sink gets every commit of the range once, whole and in order, until `follow` returns.
 *
 * @module
 */
import type { Caller } from "../../requests/access/caller.ts";
import { openVisibleWatch } from "../../requests/access/history_bounds.ts";
import type { AppContext } from "../../requests/context/context.ts";
import {
  rulesIn,
  ShardError,
  type Watch,
  type WatchEvent,
  type WatchRequest,
} from "../../node/mod.ts";
import { callMsDefault } from "./call.ts";
import { compactedRevision, currentRevision } from "./snapshot.ts";

/** Receives the changes of a {@linkcode Watcher}. */
export interface WatchSink {
  /** Takes the events up to a version. There may be none. */
  deliver(events: readonly WatchEvent[], through: number): Promise<void>;
  /** Is told of an error after which the watcher tries again. It may throw to prevent that. */
  interrupted(error: ShardError): void;
}

const retryMs = 200;
/** A client that reads slowly must not hold back VACUUM for long. */
const keptMsMax = 60_000;
const transientCodes: ReadonlySet<string> = new Set([
  "no_leader",
  "deadline_exceeded",
  "contended",
  "repairing",
  "overloaded",
]);

/** Tells whether an error may be over soon. */
export function isTransient(error: unknown): error is ShardError {
  return error instanceof ShardError && transientCodes.has(error.code);
}

/** One watch of the database, reopened as often as needed. */
export class Watcher {
  /** The sink has got everything up to this version. */
  position: number;
  readonly #context: Pick<AppContext, "database" | "clock" | "cluster">;
  readonly #caller: Caller;
  readonly #request: WatchRequest;
  #watch: Watch | undefined;
  #wantedVersion = 0;
  #isClosed = false;
  #releaseHistory: (() => void) | undefined;

  /** @param request.from A version that is not in the future. */
  constructor(
    { context, caller }: {
      readonly context: Pick<AppContext, "database" | "clock" | "cluster">;
      readonly caller: Caller;
    },
    request: WatchRequest & { readonly from: number },
  ) {
    this.#context = context;
    this.#caller = caller;
    this.#request = request;
    this.position = request.from;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Asks for a delivery as soon as the watch has reached a version. 0 withdraws the request. */
  requestProgress(version: number): void {
    this.#wantedVersion = version;
    this.#watch?.requestProgress?.(version);
  }

  /** Keeps the changes after its position readable until a delivery ends, however short the retention is. */
  keepHistory(): void {
    if (this.#releaseHistory !== undefined) return;
    const { database, clock } = this.#context;
    const { range, owner } = this.#request;
    const options = { version: this.position, range, readsChanges: true };
    // If the history is gone, the read that needs it reports that.
    const hold = Promise.try(() => database.hold({ kind: "watch", owner }, options));
    hold.catch(() => {});
    const timer = clock.setTimer(keptMsMax, () => this.#releaseHistory?.());
    this.#releaseHistory = () => {
      this.#releaseHistory = undefined;
      timer.cancel();
      hold.then((held) => held.release(), () => {});
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#releaseHistory?.();
    this.#watch?.close();
  }

  /**
   * Delivers changes until it is closed, or cannot continue without a gap.
   *
   * @returns In the second case, the first revision from which a new watch may succeed.
   * @throws {ShardError}
   */
  async follow(sink: WatchSink): Promise<number | undefined> {
    const { database, clock } = this.#context;
    while (!this.#isClosed) {
      try {
        const oldest = await this.#followOnce(sink);
        if (oldest !== undefined) return oldest + 1;
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        if (error.code === "version_vacuumed" || error.code === "version_abandoned") {
          const oldest = Math.max(this.position + 1, error.oldestVersion ?? 0);
          if (error.code === "version_vacuumed") return await this.#lastingVersion(oldest) + 1;
          return await this.compactRevision(Math.max(oldest, database.abandoned?.before ?? 0) + 1);
        }
        if (!isTransient(error)) throw error;
        sink.interrupted(error);
      } finally {
        this.#watch?.close();
      }
      if (!this.#isClosed) await clock.sleep(retryMs);
    }
    return undefined;
  }

  /** Returns the `compact_revision` to report for a compaction: a later one if VACUUM has passed it. */
  async compactRevision(compacted: number): Promise<number> {
    const { oldestVersion } = this.#retention();
    return compacted > oldestVersion ? compacted : await this.#lastingVersion(oldestVersion) + 1;
  }

  /**
   * Returns a version after which a watch can start now, and for half the retention period. The oldest readable one
   * may be gone with the next write.
   */
  async #lastingVersion(oldest: number): Promise<number> {
    const { database, clock } = this.#context;
    const source = { database, deadlineMs: clock.monotonicMs() + callMsDefault };
    const recent = database.versionNow - Math.floor(this.#retention().periodMicros / 2);
    try {
      // The client may also read at the reported revision.
      const readable = Math.min(recent, await currentRevision(source) - 1);
      return Math.max(oldest, readable, await compactedRevision(source) - 1);
    } catch (error) {
      if (!isTransient(error)) throw error;
      return Math.max(oldest, recent);
    }
  }

  /** Returns the newest horizon and the shortest retention period of the watched keys. */
  #retention(): { oldestVersion: number; periodMicros: number } {
    const { start = "", end } = this.#request.range;
    const { rules, oldestVersion, retentionMicros } = this.#context.database.retention();
    const { covering, inside } = rulesIn({ rules }, { start, end });
    const own = covering === undefined ? inside : [covering, ...inside];
    const periods = own.map(({ term }) => term.kind === "duration" ? term.retentionMicros : 0);
    return {
      oldestVersion: Math.max(oldestVersion, ...own.map((rule) => rule.oldestVersion)),
      periodMicros: Math.min(retentionMicros, ...periods),
    };
  }

  /** Returns a version after which a watch may start, if this one has lost changes. */
  async #followOnce(sink: WatchSink): Promise<number | undefined> {
    const { database, clock } = this.#context;
    const { position: from } = this;
    const deadlineMs = clock.monotonicMs() + callMsDefault;
    await database.reach(from, { deadlineMs, range: this.#request.range });
    const reader = { context: this.#context, caller: this.#caller, deadlineMs };
    const watch = this.#watch = await openVisibleWatch(reader, { ...this.#request, from });
    watch.requestProgress?.(this.#wantedVersion);
    while (!this.#isClosed) {
      const end = await this.#deliverNext(watch, sink);
      if (end !== undefined) return end.oldest;
    }
    return undefined;
  }

  /**
   * Returns undefined if the watch continues. As a part of the loop, it would keep the last events alive for as long as
   * the watch is quiet.
   */
  async #deliverNext(watch: Watch, sink: WatchSink): Promise<{ oldest?: number } | undefined> {
    const batch = await watch.next();
    if (batch === undefined) return {};
    if (batch.kind === "reset") {
      return batch.reason === "vacuumed"
        ? { oldest: await this.#lastingVersion(batch.oldestVersion) }
        : {};
    }
    const events = batch.kind === "events" ? batch.events : [];
    // A drop does not list its keys, so the client has to list the range again.
    const dropped = events.find(({ kind }) => kind === "drop")?.version;
    const through = dropped !== undefined ? dropped - 1 : watch.version;
    await sink.deliver(
      dropped ? events.filter(({ version }) => version <= through) : events,
      through,
    );
    this.#releaseHistory?.();
    return dropped === undefined ? undefined : { oldest: dropped };
  }
}

/**
 * Runs the replay on the node that leads the first shard. A Raft term has one leader, so the worker needs no election
 * of its own.
 *
 * The worker makes _attempts_, each with a new `ArchiveFollower`, until the replay has ended or the node loses the
 * leadership. All progress is stored in the shards and the meta group, so an attempt may end at any point.
 *
 * @module
 */
import { type Deadline, errorText } from "../../../storage/env/mod.ts";
import { ArchiveError, openScratch, removeFolder, withPendingLog } from "../../../storage/mod.ts";
import {
  type GroupView,
  jsonKind,
  replayTermsOf,
  unlessAborted,
} from "../../../sharding/backup/mod.ts";
import { abortableStore } from "../abortable_store.ts";
import { ArchiveFollower } from "./archive_follower.ts";
import type { ReplayContext } from "./replay_context.ts";
import { hurryMs, ReplayPace, Sleeper } from "./replay_pace.ts";
import { startReplay } from "./replay_start.ts";
import { ReplayStatus, type WorkerReport } from "./replay_status.ts";
import type { StandbyNode } from "./standby_node.ts";

const reportKind = jsonKind<null, WorkerReport>("standby");
const hurryKind = jsonKind<null, void>("standby_hurry");

const retryMsMin = 1_000;
const retryMsMax = 30_000;
const startMsMax = 30_000;
/** The fencing token of an attempt is its term times this, plus a counter. */
const attemptsPerTerm = 2 ** 24;
/** The directory for downloads. Cleanup removes only the names that `own_files.ts` lists. */
const scratchFolder = "restore";
const historyBytesMax = 268_435_456;

/** Works while this node leads, and otherwise calls the node that does. */
export class ReplayWorker {
  readonly #node: StandbyNode;
  readonly #pace: ReplayPace;
  /** The wait after a failed attempt, which only an operator's command or a switchover interrupts. */
  readonly #backoff: Sleeper;
  #status: ReplayStatus;
  /** The Raft group of the first shard. */
  #group: GroupView | undefined;
  #stopObservingGroup: (() => void) | undefined;
  /** Aborted when the leadership of that group changes. */
  #leadership = new AbortController();
  #running: Promise<void> | undefined;
  #attemptCount = 0;

  constructor(node: StandbyNode) {
    this.#node = node;
    this.#pace = new ReplayPace(node.config.clock);
    this.#backoff = new Sleeper(node.config.clock);
    this.#status = new ReplayStatus(node.config.logger);
  }

  start(): void {
    const { machine } = this.#node.config;
    let terms = replayTermsOf(machine.state.standby);
    machine.observe(() => {
      const previousTerms = terms;
      terms = replayTermsOf(machine.state.standby);
      if (terms !== previousTerms) {
        this.#status.isHeld = false;
        this.#pace.activate();
        this.#pace.follower.wake();
        this.#backoff.wake();
      }
      this.#workIfLeading();
    });
    // A crash may have left downloaded segments.
    this.#runAlone(this.#removeScratch());
    this.attach();
  }

  /** Restarts the work with the current shards, and observes the first of them. */
  attach(): void {
    const { config: { calls, firstGroup }, stopping } = this.#node;
    const group = firstGroup();
    this.#leadership.abort();
    if (group === undefined || group === this.#group || stopping.aborted) return;
    this.#group = group;
    calls.handle(reportKind, group, () => Promise.resolve(this.#status.report));
    calls.handle(hurryKind, group, () => {
      this.#pace.hurry();
      this.#backoff.wake();
      return Promise.resolve();
    });
    this.#stopObservingGroup?.();
    this.#stopObservingGroup = group.observe({
      roleChanged: () => {
        this.#leadership.abort();
        this.#workIfLeading();
      },
    });
    this.#workIfLeading();
  }

  async stop(): Promise<void> {
    this.#stopObservingGroup?.();
    this.#leadership.abort();
    await this.#running;
  }

  /** Returns the status of the cluster's worker, on whichever node it runs. @throws {ShardError} */
  fetchReport({ deadlineMs }: Deadline): Promise<WorkerReport> {
    const { shards: [{ group }], calls } = this.#node.config;
    const call = { kind: reportKind, group, question: null };
    return calls.atLeader(call, { deadlineMs, effect: "read" });
  }

  /** Asks the cluster's worker to hurry. If that fails, the replay continues at its usual pace. */
  requestHurry(): void {
    const { shards: [{ group }], calls, clock } = this.#node.config;
    const options = { deadlineMs: clock.monotonicMs() + hurryMs, effect: "read" } as const;
    calls.atLeaderOnce({ kind: hurryKind, group, question: null }, options).catch(() => {});
  }

  get #hasWork(): boolean {
    return !this.#node.stopping.aborted && this.#node.leadsReplay && this.#node.role.replays;
  }

  #workIfLeading(): void {
    if (this.#running !== undefined || !this.#hasWork) return;
    this.#leadership = new AbortController();
    this.#runAlone(this.#work(this.#leadership.signal));
  }

  /** Keeps other work from starting until this has ended. */
  #runAlone(work: Promise<void>): void {
    this.#running = work.catch(this.#node.config.onFatal).finally(() => {
      this.#running = undefined;
      this.#workIfLeading();
    });
  }

  /** Makes attempts. A failed one is reported as a stall, and repeated with exponential backoff. */
  async #work(signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#node.config;
    const status = this.#status = new ReplayStatus(logger);
    // The caller may be inside the apply loop.
    await clock.yield();
    for (let retryMs = retryMsMin; this.#hasWork && !signal.aborted;) {
      const startMs = clock.monotonicMs();
      try {
        await this.#attempt(signal);
        status.setStall("replay", undefined);
      } catch (error) {
        if (signal.aborted) return;
        status.shardWait = undefined;
        status.setStall("replay", errorText(error));
        if (clock.monotonicMs() - startMs > retryMsMax) retryMs = retryMsMin;
        await this.#backoff.sleep(retryMs, signal);
        retryMs = Math.min(retryMs * 2, retryMsMax);
      }
    }
  }

  async #attempt(signal: AbortSignal): Promise<void> {
    const node = this.#node;
    const { follow, control, disk, directory, clock, firstGroup } = node.config;
    const options = { deadlineMs: clock.monotonicMs() + startMsMax };
    if (node.isStarting && follow !== undefined) {
      const outcome = await startReplay(node, { ...follow, from: follow.url }, options);
      if (!outcome.isDone) throw new ArchiveError("not_covered", outcome.reason);
    }
    // The previous worker may have selected another timeline or a pending log.
    await unlessAborted(signal, () => control.refreshAccess(options));
    signal.throwIfAborted();
    const [source, group] = [node.replay, firstGroup()];
    if (source === undefined || group === undefined) return;
    const archive = node.storeOf(source.from, signal);
    const { past: timeline, pendingLog: name, archiveAsOf } = source;
    const earlier = archiveAsOf === undefined ? undefined : await this.#openEarlier(source, signal);
    await new ArchiveFollower({
      ...node.config,
      node,
      source,
      signal,
      archive,
      earlier,
      store: withPendingLog(earlier?.store ?? archive, { timeline, name }),
      scratch: openScratch({ disk, directory: `${directory}/${scratchFolder}` }),
      worker: group.term * attemptsPerTerm + this.#attemptCount++ % attemptsPerTerm,
      status: this.#status,
      pace: this.#pace,
      historyBytesMax,
    }).run();
    await this.#removeScratch();
  }

  /** Lists the versions in the bucket. What is found in an earlier state is not reported to the primary. */
  async #openEarlier(
    { from, archiveAsOf }: ReplayContext["source"],
    signal: AbortSignal,
  ): Promise<ReplayContext["earlier"]> {
    const { open } = this.#node.config;
    if (open === undefined) return undefined;
    const { store, withLaterMetadata } = await unlessAborted(signal, () => open(from, archiveAsOf));
    return {
      store: abortableStore(store, signal),
      revocationStore: withLaterMetadata && abortableStore(withLaterMetadata, signal),
    };
  }

  async #removeScratch(): Promise<void> {
    const { disk, clock, directory, logger } = this.#node.config;
    try {
      await this.#node.scratchLock.run(() => removeFolder({ disk, clock, directory }));
    } catch (error) {
      logger.log("warn", "standby_folder_left", { directory, reason: errorText(error) });
    }
  }
}

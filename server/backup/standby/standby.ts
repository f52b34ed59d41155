/**
 * The entry point of this folder: a data node's interface to a cluster that replays an archive.
 *
 * A standby replays until it is promoted. A restore into a running cluster is the same replay with a recovery target,
 * at which it ends by itself. Meanwhile all nodes refuse writes, and serve reads of the replayed data.
 *
 * Any data node accepts the commands (`replay_start.ts`, `standby_commands.ts`), and stores them in the meta group.
 * One node, the _worker_, carries them out (`replay_worker.ts`).
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import {
  type AdminOutcome,
  type Refusal,
  ShardError,
  type StandbyState,
} from "../../../sharding/backup/mod.ts";
import { notImported } from "../../legacy/backup/replay_report.ts";
import { Registration } from "./registration.ts";
import { hurryMs } from "./replay_pace.ts";
import { startReplay } from "./replay_start.ts";
import type { ReplayProgress, WorkerReport } from "./replay_status.ts";
import { ReplayWorker } from "./replay_worker.ts";
import { catchUp } from "./shard_imports.ts";
import {
  changeStandby,
  planPromotion,
  type PromotionOptions,
  type PromotionOutcome,
  type PromotionPlan,
  requestPromotion,
} from "./standby_commands.ts";
import { type StandbyConfig, StandbyNode } from "./standby_node.ts";
import type { ReplayRequest } from "./standby_source.ts";
import { storeStartupDelay } from "./startup_delay.ts";

/** The state of the current or last replay, as one node knows it. */
export interface LocalStandbyView
  extends Pick<StandbyState, "from" | "delayMs" | "until" | "end" | "notRestored"> {
  /** The followed timeline; empty until the standby has found one. */
  readonly past: string;
  readonly isPaused: boolean;
  /** The version that readers see, or at which the replay has ended; 0 while there is no data. */
  readonly position: number;
  /** The age of that version. */
  readonly lagMs: number;
}

/** The state together with the worker's report. */
export type StandbyView = LocalStandbyView & Pick<WorkerReport, "waiting" | "progress">;

/** The intervals at which a waiting command reads this node's position, and the worker's report. */
const positionPollMs = 2;
const reportPollMs = 25;
const reportMsMax = 5_000;

/** Exists on every data node, whatever the cluster's role. The methods with a deadline throw `ShardError`. */
export class Standby {
  readonly node: StandbyNode;
  readonly registration: Registration;
  readonly #config: StandbyConfig;
  readonly #worker: ReplayWorker;
  readonly #stopping = new AbortController();

  constructor(config: StandbyConfig) {
    this.#config = config;
    this.node = new StandbyNode(config, this.#stopping.signal);
    this.#worker = new ReplayWorker(this.node);
    this.registration = new Registration(this.node);
  }

  start(): void {
    const { shards, follow, logger } = this.#config;
    const isPrimary = this.node.state === undefined && this.node.role.role === "primary";
    if (follow !== undefined && isPrimary && shards.length > 0) {
      logger.log("warn", "follow_ignored", { url: follow.url, reason: "the cluster has keys" });
    }
    storeStartupDelay(this.node);
    this.registration.start();
    this.#worker.start();
  }

  /** Must be called after a split, a merge or a move, which may have replaced the first shard. */
  shardsChanged(): void {
    this.#worker.attach();
  }

  /** Resolves once nothing is running. */
  async stop(): Promise<void> {
    this.#stopping.abort(new ShardError("stopped", "Cannot continue: the node is shutting down"));
    await this.#worker.stop();
    await this.node.scratchLock.run(() => Promise.resolve());
  }

  /** True from the decision to follow an archive until the replay has ended. */
  get isActive(): boolean {
    return this.node.role.replays;
  }

  /** The explanation for a client whose write is refused; undefined unless the cluster replays. */
  get reason(): string | undefined {
    const { replay, isStarting } = this.node;
    if (isStarting) {
      const url = this.#config.follow?.url;
      return `the cluster is configured as a standby of ${url}, but has not started replicating`;
    }
    if (replay === undefined) return undefined;
    if (replay.until !== undefined) return `the cluster is being restored from ${replay.from}`;
    const { successor } = this.node.role;
    return successor === undefined
      ? `the cluster is a standby of ${replay.from}; to promote it, run: ankylo promote-standby`
      : `the cluster is a standby after a switchover; its successor is ${successor}`;
  }

  /** The state as this node knows it; undefined if the cluster has never followed an archive. */
  get here(): LocalStandbyView | undefined {
    const { state } = this.node;
    if (state === undefined) return undefined;
    const { from, past, delayMs, until, end } = state;
    const { position } = this.node;
    const lagMs = Math.max(0, this.#config.replica.versionNow - position) / 1_000;
    const notRestored = end === undefined ? undefined : state.notRestored ?? notImported;
    const isPaused = end === undefined && state.isPaused === true;
    return { from, past, delayMs, isPaused, until, end, notRestored, position, lagMs };
  }

  /** Returns {@linkcode here} with the worker's report. A standby that has failed to start also has a view. */
  async view(options: Deadline): Promise<StandbyView | undefined> {
    const { here } = this;
    if (here === undefined) return await this.#failedStart(options);
    if (here.end !== undefined) {
      return { ...here, waiting: undefined, progress: { doneBytes: 0, totalBytes: 0 } };
    }
    const { waiting, progress } = await this.#worker.fetchReport(options);
    return { ...here, waiting, progress };
  }

  /** Makes an empty cluster a standby, or starts a restore into it. */
  follow(request: ReplayRequest, options: Deadline): Promise<AdminOutcome> {
    return startReplay(this.node, request, options);
  }

  /** Checks a promotion, and changes nothing. */
  planPromotion(request: PromotionOptions & Deadline): Promise<PromotionPlan | Refusal> {
    return planPromotion(this.node, request);
  }

  /** Requests a promotion, unless it would lose archived writes. The worker may still refuse: see {@linkcode ended}. */
  promote(request: PromotionOptions & Deadline): Promise<PromotionOutcome> {
    return requestPromotion(this.node, request);
  }

  /** Pauses the replay, and waits for a step in progress to end, as far as the deadline allows. */
  async pause(options: Deadline): Promise<AdminOutcome> {
    const { clock } = this.#config;
    const outcome = await changeStandby(this.node, { step: "pause" }, options);
    if (!outcome.isDone) return outcome;
    // A quarter of the time is left for the response.
    const waitEndMs = options.deadlineMs - (options.deadlineMs - clock.monotonicMs()) / 4;
    while (this.node.state?.isPaused === true && clock.monotonicMs() < waitEndMs) {
      if ((await this.#worker.fetchReport(options)).isHeld === true) break;
      await clock.sleep(reportPollMs);
    }
    await catchUp(this.#config, options);
    return outcome;
  }

  /** Resumes the replay, with another delay if one is given. */
  resume({ delayMs, deadlineMs }: Deadline & { readonly delayMs?: number }): Promise<AdminOutcome> {
    return changeStandby(this.node, { step: "resume", delayMs }, { deadlineMs });
  }

  /**
   * Hurries the worker until this node has replayed up to `version`. A delay or a pause still applies.
   *
   * @returns The position, which is below `version` after a timeout.
   */
  async reach(version: number, { deadlineMs }: Deadline): Promise<number> {
    const { clock, shards } = this.#config;
    for (let hurriedAtMs = -Infinity;; await clock.sleep(positionPollMs)) {
      const position = this.here?.position ?? 0;
      const nowMs = clock.monotonicMs();
      const isOver = this.#stopping.signal.aborted || !this.isActive || shards.length === 0;
      if (position >= version || nowMs >= deadlineMs || isOver) return position;
      if (nowMs - hurriedAtMs < hurryMs / 4) continue;
      hurriedAtMs = nowMs;
      this.#worker.requestHurry();
    }
  }

  /**
   * Waits until the replay has ended, and this node accepts writes.
   *
   * @param promotionNumber From {@linkcode promote}.
   * @throws {ShardError} `standby` if the worker refuses that promotion.
   */
  async ended(
    onProgress: (progress: ReplayProgress) => void,
    promotionNumber: number = Infinity,
  ): Promise<StandbyView> {
    const { clock, replica } = this.#config;
    for (;; await clock.sleep(reportPollMs)) {
      this.#stopping.signal.throwIfAborted();
      const { number = 0, refusal } = this.node.state?.promotion ?? {};
      if (refusal !== undefined && number >= promotionNumber) {
        throw new ShardError("standby", `${refusal.reason}. The cluster remains a standby`);
      }
      try {
        const view = await this.view({ deadlineMs: clock.monotonicMs() + reportMsMax });
        if (view?.end !== undefined && !replica.isFollowing) return view;
        if (view !== undefined) onProgress(view.progress);
      } catch (error) {
        // The replay continues after an election.
        if (!(error instanceof ShardError)) throw error;
      }
    }
  }

  async #failedStart(options: Deadline): Promise<StandbyView | undefined> {
    const { follow, shards } = this.#config;
    if (follow === undefined || shards.length === 0 || !this.node.isStarting) return undefined;
    const { waiting, progress } = await this.#worker.fetchReport(options);
    if (waiting === undefined) return undefined;
    const { url: from, delayMs } = follow;
    const noData = { past: "", until: undefined, end: undefined, position: 0, lagMs: 0 };
    return { ...noData, from, delayMs, isPaused: false, waiting, progress };
  }
}

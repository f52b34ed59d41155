/**
 * Splits and merges shards. Both are one job: new shards, the targets, are filled from old ones, the sources, and
 * take their place. So no tree ever has keys that are not its own.
 *
 * ```
 * meta group   begin ─▶ claim ───────────────────────────────────────▶ end
 * each node               └─▶ opens the targets                         └─▶ routes to them, removes the sources
 * the worker                    └─▶ copy ─▶ cede ─▶ copy ─▶ complete ──▲
 * ```
 *
 * The **worker** is the leader of the first source. Placed sources are brought to the same nodes first, and the
 * targets begin there. `end` decides: until then no client knows of the targets.
 *
 * | what happens before `end`                  | what follows                                                    |
 * | ------------------------------------------ | --------------------------------------------------------------- |
 * | the worker fails, or another node leads    | that one claims the job, and goes on where the targets are      |
 * | the same in the last round, or to no avail | it begins anew with new targets                                 |
 * | somebody cancels, or disks or time lack    | the job is given up                                             |
 * | no worker for long after a source cedes    | the leader of that source gives the job up                      |
 * | any of these, and a source has ceded       | its leader sees the new epoch, and has it **reclaim** its keys  |
 *
 * Invariants:
 *
 *  1. An attempt ends only after all its sources have ceded and all its targets are whole.
 *  2. A source reclaims only once its attempt can never end.
 *
 * @module
 */
import { ConsensusError, PeerCallError } from "../../consensus/mod.ts";
import { type Clock, coverageMark, type Logger, raceWindow } from "../../storage/env/mod.ts";
import { pause } from "../shard/model/pause.ts";
import type { NodeIdentity } from "../cluster/directory/identity.ts";
import type { MetaMachine } from "../cluster/directory/meta_machine.ts";
import {
  idsOf,
  type ReshardJob,
  type ShardsChange,
  type ShardsState,
} from "../cluster/state/shards_state.ts";
import { ShardError } from "../shard/model/errors.ts";
import { toShardError } from "../shard/model/failures.ts";
import { hashOfKey } from "../shard/model/shard_map.ts";
import {
  type CopyConfig,
  copyShards,
  holdToResume,
  type LocalShard,
  runReshardStep,
} from "./shard_copy.ts";
import type { MetaProposer } from "../cluster/parts.ts";
import { type ElectionSetting, electionWaitMs } from "../../consensus/definitions.ts";
import { type CopyProgress, CopyThrottle } from "./copy_throttle.ts";

/** Dependencies of a {@linkcode Resharder}. */
export interface ResharderConfig
  extends ElectionSetting, Pick<CopyConfig, "gate" | "oracle" | "pieceSizeBytes"> {
  readonly identity: NodeIdentity;
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly control: MetaProposer;
  readonly shards: {
    readonly serving: readonly LocalShard[];
    /** The targets of a split or merge in progress. */
    readonly coming: readonly LocalShard[];
  };
  readonly clock: Clock;
  readonly logger: Logger;
  onFatal(error: unknown): void;
}

const lookMs = 200;
const proposalMsMax = 3_000;
const openMsMax = 10_000;
const openLookMs = 20;
const campaignCountMax = 10;
/** Pieces' worth of bytes that clients may write ahead of the copy. */
const burstPieceCount = 8;
/** Pause before each attempt for those that have failed. */
const againMs = 500;
const attemptCountMax = 8;
/** Time for which a source that has ceded waits for the first source to have a leader. */
const workerlessMsMin = 5_000;
/** Failures that another attempt would meet too. */
const lastingCodes: ReadonlySet<string> = new Set(["disk_full", "request_too_large", "overloaded"]);

/** Works on the job of the cluster whenever this node leads its first source. */
export class Resharder {
  readonly #config: ResharderConfig;
  readonly #stopping = new AbortController();
  /** The attempt that runs here. */
  #attempt: { readonly epoch: number; readonly aborter: AbortController } | undefined;
  #working: Promise<void> | undefined;
  #reclaiming: Promise<void> | undefined;
  #looking: Promise<void> | undefined;
  /** Since when a source that this node leads has been ceded without a worker. */
  #workerlessSinceMs: number | undefined;
  #lastFailure = "the worker was replaced";
  /** The targets with which this node went on last, and how far they were then. It does not try there twice. */
  #resumedAt = "";
  /** Keeps the versions of a failed attempt for the next one. A long copy outlasts the retention period. */
  #retryHold: Disposable | undefined;
  #throttling:
    | {
      readonly epoch: number;
      readonly sources: readonly LocalShard[];
      readonly throttle: CopyThrottle;
    }
    | undefined;
  /** Ends the pause between two looks. */
  #wake = new AbortController();

  constructor(config: ResharderConfig) {
    this.#config = config;
  }

  start(): void {
    let seenEpoch = 0;
    const changed = () => {
      const { shards } = this.#config.machine.state;
      if (shards === undefined) return;
      if (shards.epoch > (this.#attempt?.epoch ?? Infinity)) this.#attempt?.aborter.abort();
      if (shards.epoch !== seenEpoch) this.#wake.abort();
      seenEpoch = shards.epoch;
      this.#looking ??= this.#lookForEver();
    };
    this.#config.machine.observe(changed);
    changed();
  }

  /** Stops. Resolves once no work is running, which may be when the groups are closed. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#wake.abort();
    this.#unthrottle();
    this.#attempt?.aborter.abort();
    await Promise.all([this.#looking, this.#working, this.#reclaiming]);
    this.#retryHold?.[Symbol.dispose]();
  }

  async #lookForEver(): Promise<void> {
    const { clock, machine, identity, onFatal } = this.#config;
    const { signal } = this.#stopping;
    for (await clock.yield(); !signal.aborted; await this.#pause()) {
      const { shards: state, clusterId } = machine.state;
      // A recovered cluster first forgets the job of the one that it was.
      if (state === undefined || clusterId !== identity.clusterId) continue;
      this.#throttle(state);
      this.#reclaiming ??= this.#reclaim(state).then(() => this.#cancelWithoutWorker(state)).catch(
        onFatal,
      )
        .finally(() => this.#reclaiming = undefined);
      if (this.#working !== undefined) continue;
      // An attempt that resumes takes its own hold before it first waits.
      using _held = this.#retryHold;
      this.#retryHold = undefined;
      this.#working = this.#work(state).catch(onFatal).finally(() => this.#working = undefined);
    }
  }

  async #pause(): Promise<void> {
    const { clock } = this.#config;
    await pause(lookMs, { clock, signal: this.#wake.signal });
    if (!this.#wake.signal.aborted || this.#stopping.signal.aborted) return;
    this.#wake = new AbortController();
    // The wake-up comes from the apply loop.
    await clock.yield();
  }

  /** Throttles the sources of the current attempt, on every node that could lead one. */
  #throttle({ epoch, job }: ShardsState): void {
    if (this.#throttling?.epoch === epoch) return;
    this.#unthrottle();
    const targets = this.#opened(job);
    if (job === undefined || targets === undefined) return;
    const { clock, shards, pieceSizeBytes } = this.#config;
    const sources = shards.serving.filter(({ groupId }) => job.sources.includes(groupId));
    if (sources.length < job.sources.length) return;
    const throttle = new CopyThrottle({
      clock,
      burstBytes: burstPieceCount * pieceSizeBytes,
      progress: () => progressOf(sources, targets),
    });
    for (const { leader } of sources) leader.throttle = throttle;
    this.#throttling = { epoch, sources, throttle };
  }

  #unthrottle(): void {
    for (const { leader } of this.#throttling?.sources ?? []) leader.throttle = undefined;
    this.#throttling?.throttle.close();
    this.#throttling = undefined;
  }

  /** Has the sources of attempts that were given up take commands again. */
  async #reclaim({ epoch, current }: ShardsState): Promise<void> {
    for (const { groupId, group, leader, replica: { lifecycle } } of this.#config.shards.serving) {
      const isLeft = lifecycle.cededAt > 0 && lifecycle.epoch < epoch &&
        idsOf(current).includes(groupId);
      if (!isLeft || !group.isLeader) continue;
      try {
        await runReshardStep(leader, { kind: "reshard", step: "reclaim", epoch }, this.#deadline());
      } catch (error) {
        this.#tellFailure(error);
      }
    }
  }

  /** Cancels a merge whose first source has no leader. Nobody else would, and the other source serves nothing. */
  async #cancelWithoutWorker({ epoch, job }: ShardsState): Promise<void> {
    const { shards: { serving }, clock } = this.#config;
    const [first, ...others] =
      job?.sources.map((id) => serving.find((one) => one.groupId === id)) ?? [];
    const isWorkerless = first?.group.leaderId === undefined &&
      others.some((one) => one?.group.isLeader === true && one.replica.lifecycle.cededAt > 0);
    const nowMs = clock.monotonicMs();
    this.#workerlessSinceMs = isWorkerless ? this.#workerlessSinceMs ?? nowMs : undefined;
    if (
      nowMs - (this.#workerlessSinceMs ?? nowMs) < electionWaitMs(this.#config, workerlessMsMin)
    ) return;
    try {
      await this.#propose({ step: "cancel", epoch, reason: "one of the shards has no leader" });
    } catch (error) {
      this.#tellFailure(error);
    }
  }

  /** Makes an attempt, if there is a job and this node is its worker. */
  async #work({ epoch, job, current }: ShardsState): Promise<void> {
    if (job === undefined) return;
    const { serving } = this.#config.shards;
    const sources = serving.filter(({ groupId }) => job.sources.includes(groupId));
    if (job.sources.length !== sources.length || !sources[0].group.isLeader) return;
    const placements = current.filter(({ groupId }) => job.sources.includes(groupId))
      .map(({ placement }) => placement);
    if (placements.some((placement) => placement?.before !== undefined)) return;
    const revision = placements[0]?.revision;
    try {
      const reason = job.canResume !== true
        ? "an older version started it; request it again"
        : job.attemptCount >= attemptCountMax
        ? `${job.attemptCount} attempts have failed; ${this.#lastFailure}`
        : undefined;
      if (reason !== undefined) await this.#propose({ step: "cancel", epoch, reason });
      else await this.#claimAndCopy(sources, { epoch, revision, job });
    } catch (error) {
      this.#tellFailure(error);
    } finally {
      this.#attempt = undefined;
    }
  }

  async #claimAndCopy(
    sources: readonly LocalShard[],
    known: { readonly epoch: number; readonly revision?: number; readonly job: ReshardJob },
  ): Promise<void> {
    const { clock, identity: { partition } } = this.#config;
    const founders = { ...sources[0].group.membership, votersOutgoing: [] };
    const epoch = known.epoch + 1;
    const aborter = new AbortController();
    const { signal } = aborter;
    this.#attempt = { epoch, aborter };
    const { revision, job } = known;
    const before = this.#opened(job);
    const progress = JSON.stringify(
      before?.map(({ groupId, replica }) => [groupId, replica.lifecycle.place]),
    );
    // The last worker releases its holds when it hears of the claim.
    using held = before && progress !== this.#resumedAt
      ? holdToResume({ sources, targets: before })
      : undefined;
    const resumes = held !== undefined;
    const claim = { step: "claim", epoch: known.epoch, founders, revision, resumes } as const;
    if (!await this.#propose(claim)) return;
    this.#resumedAt = progress;
    await pause(job.attemptCount * againMs, { clock, signal });
    const targets = await this.#openTargets(epoch, signal);
    this.#wake.abort();
    await this.#campaign(targets, signal);
    const targetOf = (key: string) => {
      const hash = hashOfKey(key, partition);
      return targets.findLastIndex(({ record }) => record.start <= hash);
    };
    try {
      const attempt = job.attemptCount + 1;
      await copyShards({ ...this.#config, sources, targets, targetOf, epoch, attempt, signal });
    } catch (error) {
      if (!signal.aborted && sources.every(({ replica }) => replica.isServing)) {
        this.#retryHold = holdToResume({ sources, targets });
      }
      for (const { engine, repair } of sources) if (engine.damage) repair.met(error);
      const failure = toShardError(error);
      const isLasting = failure instanceof ShardError && lastingCodes.has(failure.code);
      if (isLasting) await this.#propose({ step: "cancel", epoch, reason: failure.message });
      throw error;
    }
    await raceWindow("resharding");
    await this.#propose({ step: "end", epoch });
  }

  /** Waits until this node has opened the targets of an attempt. */
  async #openTargets(epoch: number, signal: AbortSignal): Promise<readonly LocalShard[]> {
    const { clock, machine } = this.#config;
    for (let waitedMs = 0; waitedMs < openMsMax; waitedMs += openLookMs) {
      signal.throwIfAborted();
      const { shards: state } = machine.state;
      const open = state?.epoch === epoch ? this.#opened(state.job) : undefined;
      if (open !== undefined) return open;
      await pause(openLookMs, { clock, signal });
    }
    throw new ShardError("deadline_exceeded", "Cannot begin: the new shards are not open here");
  }

  /** Tries to lead new targets. That saves an election timeout, and a network hop for every piece. */
  async #campaign(targets: readonly LocalShard[], signal: AbortSignal): Promise<void> {
    for (let count = 0; count < campaignCountMax && !signal.aborted; count++) {
      // Pre-votes fail until a majority has opened the group.
      const fresh = targets.filter(({ group }) => group.term === 0);
      if (fresh.length === 0) return;
      for (const { group } of fresh) group.campaign({ isForced: false });
      await pause(openLookMs, { clock: this.#config.clock, signal });
    }
  }

  /** Returns the targets of a job; undefined unless it has some, and all are open here. */
  #opened(job: ReshardJob | undefined): readonly LocalShard[] | undefined {
    const { coming } = this.#config.shards;
    const wanted = idsOf(job?.targets ?? []);
    const open = wanted.flatMap((id) => coming.filter(({ groupId }) => groupId === id));
    return open.length > 0 && open.length === wanted.length ? open : undefined;
  }

  /** Returns false if the shards have changed meanwhile. */
  async #propose(change: ShardsChange): Promise<boolean> {
    const command = { kind: "shards", change } as const;
    const { isDone } = await this.#config.control.propose(command, this.#deadline());
    coverageMark("race lost: resharding", !isDone);
    return isDone;
  }

  /** Logs a failure of the world. @throws Anything else. */
  #tellFailure(error: unknown): void {
    if (this.#stopping.signal.aborted || error === this.#attempt?.aborter.signal.reason) return;
    const failure = toShardError(error);
    const isWorlds = failure instanceof ShardError || failure instanceof ConsensusError ||
      failure instanceof PeerCallError;
    if (!isWorlds) throw error;
    this.#lastFailure = failure.message;
    this.#config.logger.log("warn", "reshard_failed", { reason: failure.message });
  }

  #deadline(): { readonly deadlineMs: number } {
    return { deadlineMs: this.#config.clock.monotonicMs() + proposalMsMax };
  }
}

function progressOf(sources: readonly LocalShard[], targets: readonly LocalShard[]): CopyProgress {
  return {
    writtenBytes: sources.reduce((sum, { engine }) => sum + engine.writtenBytes, 0),
    copiedBytes: targets.reduce((sum, { engine }) => sum + engine.writtenBytes, 0),
    copiedVersion: Math.min(...targets.map(({ replica }) => replica.lifecycle.place?.after ?? 0)),
    hasCeded: sources.some(({ replica }) => replica.lifecycle.cededAt > 0),
  };
}

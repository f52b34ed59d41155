/**
 * A data node's part in a planned switchover: it runs the steps of `switchover_procedure.ts` for its cluster.
 *
 * The same class serves the primary and the standby; `switchover_steps.ts` describes each step. All progress is stored
 * in the meta group, so any data node can take any step, and repeat it.
 *
 * @module
 */
import { type Deadline, withTimeLimit } from "../../../storage/env/mod.ts";
import { ArchiveError, hasLinks } from "../../../storage/mod.ts";
import {
  answerMsMax,
  type ArchiveState,
  commitWriteFence,
  endWarningsOf,
  jsonKind,
  lastSwitchoverId,
  type MetaCommand,
  type MetaState,
  replayOf,
  roleOf,
  ShardError,
  type SwitchoverChange,
  switchoverObstacle,
  type SwitchoverState,
  unbuiltIndexes,
  type WriteFence,
} from "../../../sharding/backup/mod.ts";
import type { ArchiveAdmin } from "../archiving/archives.ts";
import {
  emptySurvey,
  placeOfNode,
  planFencing,
  type Survey,
  surveyRelatives,
} from "../standby/fencing_plan.ts";
import { markNamed, type UnlistedCluster } from "../standby/unlisted_clusters.ts";
import { catchUp } from "../standby/shard_imports.ts";
import type { PromotionReadiness } from "../readiness.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { refuseOlderPrimary, refuseOlderStandby } from "./older_side.ts";
import { Rejoin } from "./rejoin.ts";
import type { Standby } from "../standby/standby.ts";
import {
  type PrimaryStep,
  type StandbyStep,
  SwitchoverError,
  type SwitchoverPeer,
  type SwitchoverStatus,
  type SwitchoverStep,
} from "./switchover_steps.ts";
import type { ArchivingNode } from "../archiving/archive_context.ts";

type NodeParts = Pick<
  ArchivingNode,
  "identity" | "machine" | "metaGroup" | "control" | "calls" | "clock" | "leaders"
>;

/** Dependencies of a {@linkcode Switchover}. */
export type SwitchoverConfig = NodeParts & {
  /** True if this node has an `--archive`. */
  readonly hasOwnArchive: boolean;
  readonly archives: ArchiveAdmin;
  readonly readiness: PromotionReadiness;
  readonly standby: Pick<Standby, "here" | "reach" | "node">;
  /** Returns a version at or above all that the cluster has issued. */
  versionCeiling(options: Deadline): Promise<number>;
};

/** Asks the archiver to archive all writes so far. The response is their version. */
const archiveKind = jsonKind<string, number>("archive_now", { isForMembers: true });

/** Time after which a proposal is repeated: it may have gone to a leader that has been replaced. */
const attemptMsMax = 5_000;
/** The time for which a response waits for a change of role, and the interval of its local checks. */
const settleMsMax = 1_000;
const settleCheckMs = 2;
/** The time limit for completing the archives that the standby does not follow. */
const otherArchivesMsMax = 1_000;
/** The time limit of each call that looks up the other cluster's release in the archive. */
const lookupMsMax = 1_000;

/** Runs the steps of a switchover on either side. */
export class Switchover implements SwitchoverPeer {
  readonly #config: SwitchoverConfig;
  readonly #node: Standby["node"];
  readonly #rejoin: Rejoin;
  /** The clusters without a timeline that the last probe has named. */
  #named: readonly UnlistedCluster[] = [];

  constructor(config: SwitchoverConfig) {
    this.#config = config;
    this.#node = config.standby.node;
    const { calls, metaGroup } = config;
    calls.handle(archiveKind, metaGroup, (target, options) => this.#archiveHere(target, options));
    this.#rejoin = new Rejoin(
      config.standby.node,
      (command) => this.#commit(command, { deadlineMs: config.clock.monotonicMs() + attemptMsMax }),
    );
  }

  /** @throws {ShardError} */
  async status(options: Deadline): Promise<SwitchoverStatus> {
    await this.#config.control.refreshAccess(options);
    return await this.#status();
  }

  /** @throws {SwitchoverError} @throws {ShardError} */
  async run(step: SwitchoverStep, options: Deadline): Promise<SwitchoverStatus> {
    await this.#config.control.refreshAccess(options);
    if (step.clusterId !== this.#state.clusterId) {
      const message = "Another cluster has responded: each list of URLs must name one cluster";
      throw new SwitchoverError("other_cluster", message);
    }
    const result = await this.#runStep(step, options);
    return { ...await this.#status(), ...result };
  }

  /** Returns the fields of the status that only this step provides. */
  async #runStep(
    step: SwitchoverStep,
    options: Deadline,
  ): Promise<Partial<SwitchoverStatus> | void> {
    const isCompleted = (step.step === "fence" || step.step === "commit") &&
      step.id === this.#completed?.id;
    if (isCompleted) return;
    switch (step.step) {
      case "probe":
        await this.#refuseOlderPrimary();
        return { readiness: await this.#probe(step.archive, options) };
      case "check":
        this.#checkPrimary();
        await this.#refuseOlderStandby(step);
        return { archivedVersion: await this.#archive(step.timeline, options) };
      case "fence":
        return await this.#fence(step, options);
      case "commit":
        await this.#change({ id: step.id, phase: "promoting" }, options);
        return { versionCeiling: await this.#config.versionCeiling(options) };
      case "finish":
        return await this.#change({ id: step.id, phase: "done" }, options);
      case "rejoin":
        await this.#rejoin.attempt();
        return await this.#waitBriefly(() => !this.#node.config.isRejoining(), options);
      case "abort":
        return await this.#abort(step, options);
      default:
        return await this.#runOnStandby(step, options);
    }
  }

  get #state(): MetaState {
    return this.#config.machine.state;
  }

  /** The switchover to the cluster that this one now follows. */
  get #completed(): SwitchoverState | undefined {
    const demotion = replayOf(this.#state)?.demotion;
    if (demotion === undefined || roleOf(this.#state).successor === undefined) return undefined;
    const { successorTimeline: _timeline, version: _version, ...switchover } = demotion;
    return switchover;
  }

  /** How far this cluster's promotion has come; null if it has never been a standby, or is being restored. */
  get #standbyStatus(): SwitchoverStatus["standby"] {
    const { standby } = this.#state;
    if (standby === undefined) return null;
    const isPromoted = standby.end !== undefined && !this.#node.config.replica.isFollowing;
    const isPromoting = standby.isEnding || standby.end !== undefined;
    if (standby.until !== undefined && !isPromoting) return null;
    return {
      timeline: standby.past,
      state: isPromoted ? "promoted" : isPromoting ? "promoting" : "following",
      warnings: endWarningsOf(standby.end),
      notRestored: standby.notRestored ?? [],
    };
  }

  async #status(): Promise<SwitchoverStatus> {
    const { control, archives } = this.#config;
    const { hasRootToken, replica: { horizons: { catalog } } } = this.#node.config;
    const followed = replayOf(this.#state)?.from;
    const targets = followed === undefined
      ? archives.targets()
      : await archives.targetsAfterPromotion(followed);
    const archiveUrls = targets.map(({ url, target }) => url ?? target);
    const { clusterId, switchover = this.#completed ?? null, access } = this.#state;
    return {
      clusterId,
      // IDs are based on the time, so that they keep rising even if a forced recovery loses the last one.
      nextId: Math.max(Math.floor(control.nowMicros()), lastSwitchoverId(this.#state) + 1),
      switchover,
      standby: this.#standbyStatus,
      requiresToken: hasRootToken || access?.isClosed === true,
      hasArchive: archiveUrls.length > 0,
      indexCount: catalog?.indexes.length ?? 0,
      keepsHistory: true,
      hasLinks: hasLinks(catalog),
      archivedVersion: null,
      archives: archiveUrls,
      lastId: lastSwitchoverId(this.#state),
      followsTimelines: true,
      versionCeiling: null,
      readiness: null,
      isRehearsal: roleOf(this.#state).role === "rehearsal",
    };
  }

  /** Only a standby that is denied all of its own `--archive`s refuses the switchover. Other failures are warnings. */
  async #probe(
    follow: string | undefined,
    options: Deadline,
  ): Promise<SwitchoverStatus["readiness"]> {
    const { readiness, hasOwnArchive } = this.#config;
    const [{ canArchive, canFence, failures, warnings }, relatives] = await Promise.all([
      readiness.check({ ...options, follow }),
      follow === undefined ? this.#otherRelatives(options) : emptySurvey,
    ]);
    const facts = {
      followed: "",
      canRecord: canFence,
      areSilent: false,
      place: placeOfNode(this.#node.config),
    };
    const unfenced = typeof relatives === "string"
      ? [`it is unknown which other clusters are fenced (${relatives})`]
      : planFencing(relatives, facts).unfenced.map(({ detail }) => detail);
    this.#named = typeof relatives === "string" ? [] : relatives.unlisted;
    if (canArchive || !hasOwnArchive) return { failures, warnings, unfenced };
    throw new SwitchoverError("cannot_archive", `Permissions are missing: ${failures.join(". ")}`);
  }

  /** Returns the standby's relatives other than its primary, or the reason why they are unknown. */
  async #otherRelatives({ deadlineMs }: Deadline): Promise<Survey | string> {
    const replay = replayOf(this.#state);
    if (replay === undefined) return emptySurvey;
    const limitMs = Math.max(0, deadlineMs - answerMsMax - this.#config.clock.monotonicMs());
    const request = { store: this.#node.storeOf(replay.from), limitMs };
    try {
      const { relatives, unlisted } = await surveyRelatives(this.#node, request);
      return {
        relatives: relatives.filter(({ record }) => record.name !== replay.past),
        unlisted,
      };
    } catch (error) {
      if (error instanceof ArchiveError) return error.message;
      throw error;
    }
  }

  #checkPrimary(): void {
    const obstacle = switchoverObstacle(this.#state);
    if (obstacle !== undefined) throw new SwitchoverError(obstacle.code, obstacle.reason);
  }

  async #refuseOlderStandby(
    successor: { readonly timeline: string; readonly standbyId?: string },
  ): Promise<void> {
    const { archives, clock, control } = this.#config;
    const store = archives.store(this.#requireTimeline(successor.timeline).target);
    if (store === undefined) return;
    const options = { ...successor, nowMicros: control.nowMicros() };
    await refuseOlderStandby(withCallTimeout(store, clock, lookupMsMax), options);
  }

  async #refuseOlderPrimary(): Promise<void> {
    const replay = replayOf(this.#state);
    if (replay === undefined) return;
    const store = withCallTimeout(this.#node.storeOf(replay.from), this.#config.clock, lookupMsMax);
    await refuseOlderPrimary(store, replay.past);
  }

  /** Records the switchover, fences all shards, and archives the last commit. */
  async #fence(
    { id, successor, standbyId, timeline, archive }: Extract<PrimaryStep, { step: "fence" }>,
    options: Deadline,
  ): Promise<void> {
    if (this.#state.switchover?.id !== id) {
      await this.#refuseOlderStandby({ timeline, standbyId });
      this.#requireTimeline(timeline);
    }
    const target = { successor, standbyId, timeline, ...archive && { archive } };
    await this.#change({ id, phase: "fencing", target }, options);
    const begun = this.#state.switchover;
    if (begun?.id !== id || begun.phase !== "fencing") return;
    await this.#setFences({ id, successor: begun.successor }, options);
    const lastVersion = await this.#archive(begun.timeline, options);
    await this.#change({ id, phase: "archived", lastVersion }, options);
  }

  async #abort(
    { id, force }: Extract<PrimaryStep, { step: "abort" }>,
    options: Deadline,
  ): Promise<void> {
    await this.#change({ id, phase: "aborting", force }, options);
    await this.#setFences({ id, successor: "" }, options);
    await this.#change({ id, phase: "aborted" }, options);
  }

  /** Resolves once every shard has applied a fence, or a later one. */
  async #setFences(fence: WriteFence, { deadlineMs }: Deadline): Promise<void> {
    const { calls, clock, leaders } = this.#config;
    await calls.retry(async () => {
      // Stop once the phase has changed: a shard that a split has created since an abort would accept the old fence.
      const { id, phase } = this.#state.switchover ?? {};
      if (id !== fence.id || phase !== (fence.successor === "" ? "aborting" : "fencing")) return;
      const attempt = { deadlineMs: Math.min(deadlineMs, clock.monotonicMs() + attemptMsMax) };
      await commitWriteFence(leaders(), fence, { ...attempt, clock });
    }, { deadlineMs, effect: "idempotent" });
  }

  /** Archives all writes so far. Returns a version up to which a timeline has them. */
  async #archive(timeline: string, options: Deadline): Promise<number> {
    const { clock } = this.#config;
    const followed = this.#requireTimeline(timeline);
    // This is the last chance to complete the other archives, but one that is down must not prevent the switchover.
    const brief = { deadlineMs: clock.monotonicMs() + otherArchivesMsMax };
    const others = Promise.allSettled(
      this.#state.archives.filter((archive) => archive !== followed)
        .map((archive) => this.#archiveNow(archive, brief)),
    );
    const version = await this.#archiveNow(followed, options);
    await withTimeLimit(others, { clock, limitMs: otherArchivesMsMax });
    // The archiver may have begun another timeline meanwhile, which the standby would not replay.
    await this.#config.control.refreshAccess(options);
    this.#requireTimeline(timeline);
    return version;
  }

  async #archiveNow({ target, archiverId }: ArchiveState, options: Deadline): Promise<number> {
    const { identity, calls, metaGroup: group } = this.#config;
    try {
      return archiverId === identity.nodeId
        ? await this.#archiveHere(target, options)
        : await calls.atNode(archiverId, { kind: archiveKind, group, question: target }, options);
    } catch (cause) {
      if (!(cause instanceof Error && "code" in cause)) throw cause;
      const message = `Cannot archive the last writes to ${target}: ${cause.message}`;
      throw new SwitchoverError("behind", message, { cause });
    }
  }

  /** Runs on the archiver. @throws {ShardError} */
  async #archiveHere(target: string, { deadlineMs }: Deadline): Promise<number> {
    const { archives, control } = this.#config;
    const { phase, waiting } = archives.status(target) ?? {};
    if (phase === "watching" || phase === "waiting") {
      const restart = "after a restart of all nodes, it checks for clones for 70 seconds";
      throw new ShardError("overloaded", `the archiver is waiting: ${waiting ?? restart}`);
    }
    // The archive must get the last change of tokens, quotas and settings too.
    await control.refreshAccess({ deadlineMs });
    return await archives.archived(target, { deadlineMs: deadlineMs - answerMsMax });
  }

  /** Returns the archive in which this cluster writes a timeline. @throws {SwitchoverError} if it does not. */
  #requireTimeline(timeline: string): ArchiveState {
    const { archives } = this.#state;
    const archive = archives.find(({ past }) => past === timeline);
    if (archive !== undefined) return archive;
    const own = archives.length === 0
      ? "has no archive"
      : `archives to ${archives.map(({ past }) => past).join(" and ")}`;
    const message = `The standby follows the timeline ${timeline}, but the primary ${own}`;
    throw new SwitchoverError("other_timeline", message);
  }

  async #runOnStandby(step: StandbyStep, options: Deadline): Promise<void> {
    const standby = this.#standbyStatus;
    if (standby === null) throw new SwitchoverError("no_standby", "The cluster is not a standby");
    if (step.step === "wait") return await this.#awaitReplay(step.version, options);
    if (step.step === "prepare" && standby.state !== "following") {
      throw new SwitchoverError("promoted", "The standby has been promoted");
    }
    if (step.step === "cancel") {
      return await this.#commit({ kind: "takeover", step: "cancel", id: step.id }, options);
    }
    if (step.step === "prepare") {
      await this.#refuseOlderPrimary();
      return await this.#checkIndexes(options);
    }
    // The remaining step is `promote`.
    await this.#awaitReplay(step.version, options);
    const { id, timeline = standby.timeline, versionCeiling = 0 } = step;
    const primary = { timeline, versionCeiling };
    await this.#commit({ kind: "takeover", step: "promote", id, primary }, options);
    // If that fails, the next takeover names them again. It must not prolong the pause.
    const store = this.#node.storeOf(this.#state.standby?.from ?? "");
    markNamed(store, this.#named).catch(() => {});
    await this.#waitBriefly(() => this.#standbyStatus?.state !== "promoting", options);
  }

  /** Waits briefly for a condition on this node, which saves the caller from polling. */
  async #waitBriefly(isDone: () => boolean, { deadlineMs }: Deadline): Promise<void> {
    const { clock } = this.#config;
    const endMs = Math.min(deadlineMs - answerMsMax, clock.monotonicMs() + settleMsMax);
    while (!isDone() && clock.monotonicMs() < endMs) await clock.sleep(settleCheckMs);
  }

  /** Keeps the pause from including a backfill. */
  async #checkIndexes(options: Deadline): Promise<void> {
    await catchUp(this.#node.config, options);
    const catalogs = this.#node.config.shards.flatMap(({ replica }) =>
      replica.horizons.catalog ?? []
    );
    if (catalogs.every((catalog) => unbuiltIndexes(catalog).length === 0)) return;
    const message = "The standby is still building its indexes: see `ankylo index list` there";
    throw new SwitchoverError("behind", message);
  }

  /** Waits until the standby has replayed a version. @throws {SwitchoverError} with the reason why it has not. */
  async #awaitReplay(version: number, options: Deadline): Promise<void> {
    const { standby } = this.#config;
    const { position = 0, delayMs = 0, isPaused = false, end } = standby.here ?? {};
    if (position >= version) return;
    if (end !== undefined) {
      const message = `The standby was promoted with data as of ${position}, ` +
        `but the primary may have writes up to ${version}`;
      throw new SwitchoverError("promoted", message);
    }
    if (delayMs > 0) {
      const message = "The standby is delayed: run `ankylo standby resume --delay 0s`";
      throw new SwitchoverError("delayed", message);
    }
    if (isPaused) {
      throw new SwitchoverError("paused", "The standby is paused: run `ankylo standby resume`");
    }
    const reached = await standby.reach(version, options);
    if (reached >= version) return;
    const found = reached === 0 ? "has no data yet" : `has replayed up to ${reached}`;
    throw new SwitchoverError("behind", `The standby ${found}, and needs ${version}`);
  }

  #change(change: SwitchoverChange, options: Deadline): Promise<void> {
    return this.#commit({ kind: "switchover", change }, options);
  }

  /** Commits a command, and waits until this node has applied it. */
  async #commit(command: MetaCommand, { deadlineMs }: Deadline): Promise<void> {
    const outcome = await this.#node.propose(command, { deadlineMs });
    if (!outcome.isDone) throw new SwitchoverError(outcome.code, outcome.reason);
    await this.#config.control.refreshAccess({ deadlineMs });
  }
}

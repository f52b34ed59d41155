/**
 * Completes the archives before a node closes, while it still votes.
 *
 * Archiving needs a majority in every group, and a stopping node helps to commit the writes that enter through other
 * nodes. So the node marks itself as stopping, asks the others whether they are, and acts on the quorum impact:
 *
 * | impact      | action                                                                                   |
 * | ----------- | ---------------------------------------------------------------------------------------- |
 * | `continues` | One brief flush. The remaining nodes archive the rest.                                   |
 * | `ends`      | Pause writes on all nodes, wait for those in progress, flush, and tell all nodes so.     |
 * | `ended`     | Extend a pause in progress, and check that no known write is beyond the archive.         |
 *
 * Invariants (`tests/models/backup/stop.ts`):
 *
 *  1. A node marks itself before it asks. Of two that stop together, at least one sees the other, so the nodes that
 *     leave with `continues` never take a majority with them.
 *  2. With `ends`, the version to archive is chosen after the last write that any node can acknowledge.
 *
 * @module
 */
import type { Membership } from "../../../consensus/mod.ts";
import { archiveOf, type Member } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { type FlushProgress, hasNoWrites } from "./archive_flush.ts";
import { newestAppliedVersion } from "./archive_context.ts";
import type { ArchiverReadiness } from "./archiver.ts";
import { type QuorumImpact, quorumImpactOf } from "./quorum_impact.ts";
import { type Peer, StopPeers, type StopPeersConfig } from "./stop_peers.ts";
import type { PauseRequest } from "./write_pause.ts";

/** Dependencies of a {@linkcode CleanStop}. */
export interface CleanStopConfig extends StopPeersConfig {
  /** Tells whether the cluster's role lets it archive. */
  ownsTimeline(): boolean;
  /** The time that a closing node waits for other nodes to take its leaderships. */
  readonly handOverMs: number;
  /** Returns the groups of all shards, wherever they are. */
  shardGroups(): readonly { readonly membership: Membership }[];
  isRemoved(): boolean;
}

/** The work on one archive. */
interface Task {
  readonly target: string;
  /** `left`: the remaining nodes archive the rest. */
  status: "open" | "complete" | "left";
  /** The version to reach, once no write can follow it. */
  version?: number;
  /** The result of the last flush. */
  progress?: FlushProgress;
}

/** The result of asking all connected members for their state. */
interface Survey {
  readonly impact: QuorumImpact;
  readonly peers: readonly Peer[];
  /** False while a node may still acknowledge a write in spite of the pause. */
  readonly isDrained: boolean;
  readonly deadlineMs: number;
}

const attemptMsMax = 1_000;
/** The most that a flush adds to a rolling restart. */
const briefAttemptMsMax = 500;
const retryMs = 25;
/** Time for which a node waits for a majority, or for a node that can archive. */
const blockedMsMax = 2_000;
/** For this long after another node has completed an archive, this node may skip its own flush. */
const completionMsMax = 5_000;
const lastNoticeMsMax = 500;
/** Attempts end this much before the timeout, at which a supervisor may kill the process and lose its report. */
const reportMsMax = 500;
/** A pause lasts this long beyond the time that its owner needs to close its groups. */
const pauseMarginMs = 5_000;
/** The order in which nodes are chosen for a flush. */
const preference: readonly ArchiverReadiness[] = ["working", "warm", "cold"];

/** The clean stop of one node. It also responds to other nodes that stop. */
export class CleanStop {
  /** Set once `run` has logged that an archive lacks writes, or may lack some. */
  mayLackWrites = false;
  readonly #config: CleanStopConfig;
  readonly #peers: StopPeers;
  readonly #tasks = new Map<string, Task>();
  readonly #startedMicros: number;
  /** The write pause that this node currently requests of all nodes. */
  #pause: PauseRequest | undefined;

  constructor(config: CleanStopConfig) {
    this.#config = config;
    this.#peers = new StopPeers(config);
    this.#startedMicros = config.node.clock.wallMicros();
  }

  /** Resolves once the node may close, or at about `endMs`. Logs `archive_incomplete` for what is missing. */
  async run(endMs: number): Promise<void> {
    const { node, writes, archives, ownsTimeline, isRemoved } = this.#config;
    const { clock, machine } = node;
    writes.beginStop();
    this.#add(machine.state.archives.map(({ target }) => target));
    this.#add(Object.keys(archives.standings()));
    if (this.#tasks.size === 0 || !ownsTimeline() || isRemoved()) return;
    const deadlineMs = endMs - Math.min(reportMsMax, (endMs - clock.monotonicMs()) / 10);
    let survey: Survey;
    for (let couldAdvanceAtMs = clock.monotonicMs();; await clock.sleep(retryMs)) {
      const current = survey = await this.#survey(deadlineMs);
      await Promise.all(this.#open.map((task) => this.#advance(task, current)));
      const nowMs = clock.monotonicMs();
      if (this.#open.some((task) => canAdvance(task, current))) couldAdvanceAtMs = nowMs;
      if (
        this.#open.length === 0 || nowMs >= Math.min(deadlineMs, couldAdvanceAtMs + blockedMsMax)
      ) break;
    }
    // An archive that no node could flush may still be complete, if the cluster was idle.
    for (const task of this.#open) {
      if (task.progress === undefined) await this.#completeIfCovered(task, survey);
    }
    for (const task of this.#tasks.values()) this.#report(task, survey);
    await this.#announce();
  }

  get #open(): readonly Task[] {
    return [...this.#tasks.values()].filter(({ status }) => status === "open");
  }

  #add(targets: readonly string[]): void {
    for (const target of targets) {
      if (!this.#tasks.has(target)) this.#tasks.set(target, { target, status: "open" });
    }
  }

  /** Determines the quorum impact, and requests or releases the write pause accordingly. */
  async #survey(deadlineMs: number): Promise<Survey> {
    let peers = await this.#peers.survey({ hold: this.#pause }, deadlineMs);
    let impact = this.#impactWith(peers);
    // Each change of the pause needs another survey, which delivers it.
    // A node that was too slow for one survey may respond to the next, and then the pause is not needed.
    for (let count = 0; count < 2 && this.#needsPause(impact) !== this.#isPausing; count++) {
      const nodeIds = peers.filter(({ state }) => state?.isStopping === true)
        .map(({ member }) => member.nodeId);
      const durationMs = 2 * this.#config.handOverMs + pauseMarginMs;
      this.#pause = this.#isPausing ? undefined : { nodeIds, durationMs };
      // Writes may have followed the versions that were chosen so far.
      for (const { target } of this.#tasks.values()) {
        this.#tasks.set(target, { target, status: "open" });
      }
      peers = await this.#peers.survey({ hold: this.#pause }, deadlineMs);
      impact = this.#impactWith(peers);
    }
    this.#add(peers.flatMap(({ state }) => Object.keys(state?.standings ?? {})));
    const haveDrained = peers.every(({ state, isSilent }) => state ? !state.isWriting : isSilent);
    const isDrained = impact !== "ends" || (this.#isPausing && haveDrained);
    return { impact, peers, isDrained, deadlineMs };
  }

  get #isPausing(): boolean {
    return this.#pause !== undefined;
  }

  #impactWith(peers: readonly Peer[]): QuorumImpact {
    const { node: { metaGroup }, shardGroups } = this.#config;
    return quorumImpactOf([metaGroup, ...shardGroups()].map(({ membership }) => membership), {
      presentIds: peers.map(({ member }) => member.nodeId),
      stayingIds: peers.filter(({ isStaying }) => isStaying).map(({ member }) => member.nodeId),
    });
  }

  /** A node that stops during a pause extends it: placed shards that keep their majority could not be archived. */
  #needsPause(impact: QuorumImpact): boolean {
    if (impact === "ended") return this.#isPausing || this.#config.writes.isPaused;
    return impact === "ends";
  }

  /** Makes one attempt to complete an archive. */
  async #advance(task: Task, survey: Survey): Promise<void> {
    const { clock } = this.#config.node;
    const { target } = task;
    const { impact, isDrained, deadlineMs } = survey;
    const worker = this.#workerFor(target, survey);
    const isLeft = this.#isLeftToOthers(target, survey);
    if (isLeft) {
      task.status = "left";
      // A brief flush is still worthwhile, but only if an archiver is running already.
      if (worker?.state?.standings[target] !== "working") return;
    } else {
      // No flush is needed if another stopping node has just done it, and none may be possible without a majority.
      const completedAtMs = this.#peers.completed(target)?.atMs ?? -Infinity;
      const isCompleted = clock.monotonicMs() - completedAtMs < completionMsMax;
      if (isCompleted) task.progress = undefined;
      if (isCompleted || impact === "ended" || worker === undefined) {
        if (await this.#completeIfCovered(task, survey)) return;
      }
    }
    if (worker === undefined) return;
    const leftMs = Math.max(0, deadlineMs - clock.monotonicMs());
    const progress = await this.#peers.flush(worker.member.nodeId, {
      target,
      version: task.version,
      isLast: !isLeft && impact !== "ended",
      waitMs: Math.min(leftMs, isLeft ? briefAttemptMsMax : attemptMsMax),
    });
    if (progress === undefined) return;
    task.progress = progress;
    if (!isDrained) return;
    // A slow store would never catch up with a version that is chosen anew for each attempt.
    task.version = progress.version;
    if (progress.reason === undefined) task.status = "complete";
  }

  /** Returns the node that should flush an archive. All stopping nodes choose the same one, so they do not compete for the claim. */
  #workerFor(target: string, { peers }: Survey): Peer | undefined {
    const archiverId = archiveOf(this.#config.node.machine.state.archives, target)?.archiverId;
    for (const readiness of preference) {
      const able = peers.filter(({ state }) => state?.standings[target] === readiness);
      const found = able.find(({ member }) => member.nodeId === archiverId) ?? able.at(0);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** Tells whether an archive does not depend on this node's stop. */
  #isLeftToOthers(target: string, { impact, peers }: Survey): boolean {
    const { node: { machine }, archives } = this.#config;
    const able = peers.filter((peer) => mayArchive(peer, target));
    if (impact === "continues") {
      return !(target in archives.standings()) || able.some(({ isStaying }) => isStaying);
    }
    // An archive that no node is configured with cannot be completed, and only waits to be forgotten.
    return able.length === 0 &&
      machine.state.members.filter(holdsData).every(({ nodeId }) =>
        peers.some(({ member, state }) => member.nodeId === nodeId && state !== undefined)
      );
  }

  /** Completes a task without an archiver if no known write is missing. */
  async #completeIfCovered(task: Task, survey: Survey): Promise<boolean> {
    const { shards, clock, identity } = this.#config.node;
    const after = this.#archivedVersion(task);
    if (!survey.isDrained || task.progress?.lacksBackup || acknowledgedIn(survey) > after) {
      return false;
    }
    for (const { replica } of holdsData(identity) ? shards() : []) {
      const span = { after, through: replica.closedVersion };
      if (!await hasNoWrites({ replica, clock, owner: task.target }, span)) return false;
    }
    task.status = "complete";
    return true;
  }

  /** Returns the version up to which an archive is known to be restorable. */
  #archivedVersion({ target, progress }: Task): number {
    if (progress?.lacksBackup) return progress.archivedVersion;
    return Math.max(
      progress?.archivedVersion ?? 0,
      this.#peers.completed(target)?.version ?? 0,
      archiveOf(this.#config.node.machine.state.archives, target)?.position ?? 0,
    );
  }

  /** Logs the final state of an archive. */
  #report(task: Task, survey: Survey): void {
    const { node } = this.#config;
    const { target: archive, status, progress } = task;
    const archived = this.#archivedVersion(task);
    const from = archived === 0 ? "the beginning" : timeOf(archived);
    const doubt = this.#whyUnconfirmed(task, survey);
    this.mayLackWrites ||= doubt !== undefined || status === "open";
    if (doubt !== undefined) {
      return node.logger.log("warn", "archive_unconfirmed", { archive, from, reason: doubt });
    }
    if (status === "complete") {
      return node.logger.log("info", "archive_complete", { archive, through: from });
    }
    if (status === "left") {
      const reason = progress?.failure;
      const level = reason === undefined ? "info" : "warn";
      return node.logger.log(level, "archive_left_to_others", { archive, from, reason });
    }
    // A node that never joined a majority may have an outdated archive position, so it cannot prove a loss.
    const isBystander = survey.impact === "ended" && acknowledgedIn(survey) === 0 &&
      newestAppliedVersion(node) < this.#startedMicros;
    if (isBystander) {
      const reason = "the node has not been part of a majority since it started";
      return node.logger.log("warn", "archive_unconfirmed", { archive, from, reason });
    }
    const newest = Math.max(
      archived,
      acknowledgedIn(survey),
      newestAppliedVersion(node),
      task.version ?? 0,
    );
    node.logger.log("error", "archive_incomplete", {
      archive,
      from,
      to: timeOf(newest || node.replica.versionNow),
      reason: reasonOf(progress, survey),
      advice: "a restore or a promoted standby may lack the writes of this interval; " +
        "keep the data directories, and start the cluster again to archive them",
    });
  }

  /** Returns why an archive may lack writes that this node does not know of. */
  #whyUnconfirmed({ target, status, progress }: Task, { impact }: Survey): string | undefined {
    if (status === "open") return undefined;
    const isFlushed = progress !== undefined && progress.reason === undefined;
    if (status === "left" || impact !== "ended" || isFlushed) return undefined;
    return this.#peers.completed(target) === undefined
      ? "a majority was lost without a clean stop, so this node may not know the last writes"
      : undefined;
  }

  /** Tells the other nodes what is archived: without a majority they could not find out. */
  async #announce(): Promise<void> {
    const complete = [...this.#tasks.values()].filter(({ status }) => status === "complete");
    if (this.#pause === undefined || complete.length === 0) return;
    const archived = Object.fromEntries(
      complete.map((task) => [task.target, this.#archivedVersion(task)]),
    );
    const deadlineMs = this.#config.node.clock.monotonicMs() + lastNoticeMsMax;
    const peers = await this.#peers.survey({ hold: this.#pause, archived }, deadlineMs);
    // A member may have returned during the last flush.
    if (this.#impactWith(peers) === "continues") await this.#peers.survey({}, deadlineMs);
  }
}

function holdsData({ role }: Pick<Member, "role">): boolean {
  return role === "data" || role === "learner";
}

function mayArchive({ state }: Peer, target: string): boolean {
  return state?.standings[target] !== undefined;
}

function canAdvance({ target }: Task, { impact, peers }: Survey): boolean {
  return impact !== "ended" && peers.some((peer) => mayArchive(peer, target));
}

/** Returns the newest version that any responding node has acknowledged to a client. */
function acknowledgedIn({ peers }: Survey): number {
  return Math.max(0, ...peers.map(({ state }) => state?.acknowledgedVersion ?? 0));
}

function reasonOf(progress: FlushProgress | undefined, { impact, isDrained }: Survey): string {
  if (progress?.reason === undefined && !isDrained) {
    return "a node did not confirm that its writes have finished";
  }
  const majority = impact === "ended" ? "a shard or the meta group has no majority" : undefined;
  const reasons = [majority, progress?.reason].filter((reason) => reason !== undefined);
  return reasons.join("; ") || "no node that uses this archive has responded";
}

/**
 * The procedure of a planned switchover, and of its abort. `tests/models/switchover/` has the model.
 *
 * ```
 * primary   check        probe           fence ─ writes pause ─▶ commit                          finish  rejoin
 * standby          wait  probe  prepare                    wait          promote ─ writes resume
 * ```
 *
 * `ankylo switchover` runs it, and sends each step to a node of that cluster. It keeps no state. A later run continues from what the two clusters have recorded.
 *
 * @module
 */
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import type { SwitchoverState } from "../../sharding/backup/mod.ts";
import { encryptionQuery, encryptionWarnings, withoutEncryption } from "./bucket_encryption.ts";
import { unfencedRefusal } from "./standby/unfenced_refusal.ts";
import {
  olderSideError,
  type PrimaryStep,
  type ProbeStep,
  type Side,
  type StandbyStep,
  SwitchoverError,
  type SwitchoverPeer,
  switchoverProtocolMin,
  type SwitchoverStatus,
} from "./switchover/switchover_steps.ts";

/** Dependencies of a {@linkcode SwitchoverProcedure}. */
export interface SwitchoverProcedureConfig {
  readonly primary: SwitchoverPeer;
  readonly clock: Clock;
  /** Time for each step, with its retries. */
  readonly timeoutMs: number;
  /** Ends a switchover early. It is aborted if it still can be. */
  readonly signal?: AbortSignal;
  /** Accepts related clusters that the switchover does not fence. */
  readonly force?: boolean;
  onProgress?(text: string): void;
}

/** A cluster, and the ID under which it has responded. */
interface Party {
  readonly peer: SwitchoverPeer;
  readonly clusterId: string;
}

/** A switchover whose checks have passed. */
export interface SwitchoverPlan extends Pick<SwitchoverState, "id" | "successor" | "timeline"> {
  readonly primary: Party;
  readonly standby: Party;
  /** How far an earlier run has come. */
  readonly progress: "new" | "begun" | "done";
  /** URL of the standby's archive, if it has one. */
  readonly archive?: string;
  /** The primary can become a standby of its successor. */
  readonly rejoins: boolean;
  /** False if a cluster lacks a permission for its next role. The warnings say which. */
  readonly isReady: boolean;
  readonly warnings: readonly string[];
}

/** A completed switchover. */
export interface SwitchoverResult {
  /** The successor has all writes, and none has a higher version. */
  readonly lastVersion: number;
  /** Time from the fence until the successor accepted writes; undefined if an earlier run set the fence. */
  readonly pauseMs: number | undefined;
  /** The old primary is a standby of the new one. */
  readonly hasRejoined: boolean;
  readonly warnings: readonly string[];
  readonly notRestored: readonly string[];
}

type ProbeResult = NonNullable<SwitchoverStatus["readiness"]>;

/** Failures that another attempt may overcome. */
const transientCodes: ReadonlySet<string> = new Set([
  "behind",
  "contended",
  "deadline_exceeded",
  "http_502",
  "http_503",
  "http_504",
  "no_leader",
  "outcome_unknown",
  "overloaded",
  "repairing",
  "stopped",
  "stopping",
  "unreachable",
]);

const attemptMsMax = 5_000;
const retryMs = 100;
const pollMsMin = 10;
const pollMsMax = 250;

/** Runs a switchover from one primary. All methods throw errors with a `code`. */
export class SwitchoverProcedure {
  readonly #config: SwitchoverProcedureConfig;

  constructor(config: SwitchoverProcedureConfig) {
    this.#config = config;
  }

  /** Checks both clusters, and lets the standby catch up so that the pause is short. Changes nothing. */
  async plan(peer: SwitchoverPeer, successor: string): Promise<SwitchoverPlan> {
    await this.#refuseOlder(this.#config.primary, "primary");
    await this.#refuseOlder(peer, "standby");
    const from = await this.#status(this.#config.primary);
    const to = await this.#standbyStatus(peer, from);
    const primary = { peer: this.#config.primary, clusterId: from.clusterId };
    const standby = { peer, clusterId: to.clusterId };
    if (to.clusterId === from.clusterId) {
      throw new SwitchoverError("no_standby", `${successor} is the primary itself`);
    }
    if (from.isRehearsal || to.isRehearsal) {
      const message = `${from.isRehearsal ? "The cluster" : successor} is a failover rehearsal`;
      throw new SwitchoverError("rehearsal", `${message}, and cannot take part in a switchover`);
    }
    const rejoins = to.hasArchive;
    const earlier = withoutAborted(from.switchover);
    if (earlier !== undefined) {
      checkResumable(earlier, { to, successor });
      const progress = earlier.phase === "done" ? "done" : "begun";
      return { ...earlier, primary, standby, progress, rejoins, isReady: true, warnings: [] };
    }
    const timeline = followedTimeline(to, successor);
    if (!to.keepsHistory) throw olderSideError("standby");
    if (from.requiresToken && !to.requiresToken) {
      const message = "The primary requires tokens, and the standby would serve anyone: " +
        "restart its nodes with --access-token-file";
      throw new SwitchoverError("no_root_token", message);
    }
    if (rejoins && to.requiresToken && !from.requiresToken) {
      const message = "The standby requires tokens, and the old primary would serve its data to " +
        "anyone: restart the primary's nodes with --access-token-file";
      throw new SwitchoverError("no_root_token", message);
    }
    const archive = to.archives.at(0);
    await this.#catchUp({ primary, standby, timeline });
    const probes = await Promise.all([
      this.#probe(standby),
      ...rejoins ? [this.#probe(primary, archive)] : [],
    ]);
    const { unfenced = [] } = probes[0];
    if (unfenced.length > 0 && this.#config.force !== true) {
      const { code, reason } = unfencedRefusal(unfenced);
      throw new SwitchoverError(code, reason);
    }
    return {
      // Each cluster ignores the IDs of its earlier switchovers, and their clocks may differ.
      id: Math.max(from.nextId, to.lastId + 1),
      ...{ primary, standby, successor, timeline, rejoins, archive },
      progress: "new",
      isReady: probes.every(({ failures }) => failures.length === 0),
      warnings: [
        ...unfenced,
        ...new Set([...warningsOf(from, to), ...probes.flatMap(({ warnings }) => warnings)]),
      ],
    };
  }

  async #refuseOlder(peer: SwitchoverPeer, side: Side): Promise<void> {
    const protocol = await this.#retry(
      async (options) => await peer.protocol?.(options),
      this.#config.signal,
    );
    if (protocol !== undefined && protocol < switchoverProtocolMin) throw olderSideError(side);
  }

  /** Asks a cluster to test the permissions for its next role. */
  async #probe(party: Party, archive?: string): Promise<ProbeResult> {
    const { readiness } = await this.#run(party, { step: "probe", archive }, this.#config.signal);
    return readiness ?? { failures: [], warnings: [] };
  }

  /** Returns the status of the standby, once it has had time to follow a primary that was just promoted. */
  async #standbyStatus(peer: SwitchoverPeer, from: SwitchoverStatus): Promise<SwitchoverStatus> {
    const { clock, signal } = this.#config;
    const endMs = clock.monotonicMs() + attemptMsMax;
    for (;; await clock.sleep(pollMsMax)) {
      const to = await this.#status(peer, signal);
      if (from.standby?.state !== "promoted") return to;
      const { timeline } = (to.standby?.state === "following" ? to.standby : to.switchover) ?? {};
      if (timeline !== from.standby.timeline || clock.monotonicMs() >= endMs) return to;
    }
  }

  /** Archives and replays all writes so far. */
  async #catchUp(
    { primary, standby, timeline }: Pick<SwitchoverPlan, "primary" | "standby" | "timeline">,
  ): Promise<void> {
    const { signal } = this.#config;
    const checked = await this.#run(primary, { step: "check", timeline }, signal);
    await this.#run(standby, { step: "wait", version: checked.archivedVersion ?? 0 }, signal);
  }

  /** Switches over. If that fails before the promotion, the primary accepts writes again if possible. */
  async switchOver(plan: SwitchoverPlan): Promise<SwitchoverResult> {
    const { clock, signal, onProgress } = this.#config;
    const { id, primary, standby } = plan;
    const isNew = plan.progress === "new";
    if (isNew) {
      await this.#run(standby, { step: "prepare" }, signal);
      // Whatever has been written since the plan would lengthen the pause.
      await this.#catchUp(plan);
    }
    const startMs = clock.monotonicMs();
    const lastVersion = await this.#promote(plan).catch((error) => this.#rollBack(plan, error));
    try {
      const { warnings, notRestored } = await this.#whenPromoted(standby);
      const pauseMs = isNew ? Math.round(clock.monotonicMs() - startMs) : undefined;
      onProgress?.("the standby accepts writes");
      await this.#run(primary, { step: "finish", id });
      const failures = plan.rejoins ? await this.#rejoin(primary) : [];
      const hasRejoined = plan.rejoins && failures.length === 0;
      return {
        lastVersion,
        pauseMs,
        hasRejoined,
        warnings: [...warnings, ...failures],
        notRestored,
      };
    } catch (error) {
      throw withOutcome(error, "The promotion has begun: repeat the command to complete it");
    }
  }

  /**
   * Makes the primary accept writes again, unless the standby has been promoted.
   *
   * @param standbyAt Returns the standby, given the URL that the switchover has recorded.
   * @param options.force Goes on if the standby does not respond. The operator ensures that it never runs again.
   * @returns False if no switchover was in progress.
   */
  async abort(
    standbyAt: (successor: string) => SwitchoverPeer,
    { force }: { readonly force: boolean },
  ): Promise<boolean> {
    const { clusterId, switchover, nextId, standby } = await this.#status(this.#config.primary);
    if (standby !== null && standby.state !== "promoted") {
      if (switchover?.phase === "done") {
        const message = `${switchover.successor} has been promoted, and this cluster is its ` +
          "standby: switch back, or run `ankylo promote-standby` if it is lost";
        throw new SwitchoverError("promoted", message);
      }
      throw new SwitchoverError("standby", "The cluster is a standby: abort on the primary");
    }
    const primary = { peer: this.#config.primary, clusterId };
    const known = withoutAborted(switchover);
    const isKnown = known !== undefined;
    if (isKnown && known.phase !== "aborting") {
      const standby = { peer: standbyAt(known.successor), clusterId: known.standbyId };
      await this.#abort({ id: known.id, primary, standby }, force);
    } else {
      // Without a record, a first request may be in flight, or a forced recovery may have lost it.
      await this.#run(primary, { step: "abort", id: isKnown ? known.id : nextId, force: false });
    }
    return isKnown;
  }

  /** Waits until the old primary follows. Returns a warning if it does not: the switchover is complete anyway. */
  async #rejoin(primary: Party): Promise<readonly string[]> {
    try {
      await this.#run(primary, { step: "rejoin" }, this.#config.signal);
      return [];
    } catch (error) {
      if (codeOf(error) === undefined) throw error;
      return [
        `the old primary is not a standby yet, and keeps trying. ${(error as Error).message}`,
      ];
    }
  }

  /** Runs the steps up to the decision of the standby. Returns the last version. */
  async #promote(
    { id, primary, standby, successor, timeline, archive }: SwitchoverPlan,
  ): Promise<number> {
    const { signal, onProgress } = this.#config;
    const fence = { step: "fence", id, successor, standbyId: standby.clusterId, timeline } as const;
    const { switchover } = await this.#run(primary, { ...fence, archive }, signal);
    if (switchover?.id !== id || switchover.lastVersion === 0) {
      throw new SwitchoverError("aborted", "Another run has aborted the switchover");
    }
    const version = switchover.lastVersion;
    onProgress?.("the primary refuses writes, and has archived its last commit");
    await this.#run(standby, { step: "wait", version }, signal);
    const { versionCeiling } = await this.#run(primary, { step: "commit", id }, signal);
    const promote = { step: "promote", id, version, timeline } as const;
    await this.#run(standby, { ...promote, versionCeiling: versionCeiling ?? 0 }, signal);
    onProgress?.("the standby has the last commit, and is being promoted");
    return version;
  }

  /** Aborts the switchover, and rethrows the failure with a description of the primary's state. */
  async #rollBack(plan: SwitchoverPlan, failure: unknown): Promise<never> {
    const outcome = await this.#abort(plan, false).then(
      () => "The switchover was aborted, and the primary accepts writes",
      (error) => {
        const code = codeOf(error);
        if (code === undefined) throw error;
        if (code === "other_switchover") return "Another run has intervened: see `ankylo status`";
        if (code !== "promoted") {
          return `The abort failed too (${error.message}), so the primary may refuse writes: ` +
            "repeat the command, or run it with --abort";
        }
        return codeOf(failure) === "promoted"
          ? "The primary stays read-only: to return to it, shut the standby down for good, and " +
            "run the command with --abort --force"
          : "The promotion has begun: repeat the command to complete it";
      },
    );
    throw withOutcome(failure, outcome);
  }

  /** Lifts the fences. If the promotion may have been requested, the standby must first record its cancellation. */
  async #abort(
    { id, primary, standby }: Pick<SwitchoverPlan, "id" | "primary" | "standby">,
    force: boolean,
  ): Promise<void> {
    const { clock } = this.#config;
    // An operator may have promoted the standby by hand. One that does not respond must not prevent the abort.
    const found = await standby.peer.status({ deadlineMs: clock.monotonicMs() + attemptMsMax })
      .catch((error) => codeOf(error) === undefined ? Promise.reject(error) : undefined);
    const isFound = found?.clusterId === standby.clusterId;
    if (isFound && found.standby?.state !== "following") {
      throw new SwitchoverError("promoted", "The standby has been promoted, and is running");
    }
    try {
      await this.#run(primary, { step: "abort", id, force: force && !isFound });
    } catch (error) {
      if (codeOf(error) !== "promoting") throw error;
      await this.#run(standby, { step: "cancel", id });
      await this.#run(primary, { step: "abort", id, force: true });
    }
  }

  /** Waits for as long as the standby responds: it may have large indexes to build. */
  async #whenPromoted(standby: Party): Promise<NonNullable<SwitchoverStatus["standby"]>> {
    const { clock, signal } = this.#config;
    const startMs = clock.monotonicMs();
    for (;;) {
      const found = await this.#status(standby.peer, signal);
      if (found.clusterId !== standby.clusterId) {
        throw new SwitchoverError("other_cluster", "Another cluster has responded as the standby");
      }
      if (found.standby?.state === "promoted") return found.standby;
      if (found.standby?.state !== "promoting") {
        throw new SwitchoverError("refused", "A concurrent promotion by hand has been refused");
      }
      const waitedMs = clock.monotonicMs() - startMs;
      await clock.sleep(Math.min(pollMsMax, Math.max(pollMsMin, Math.ceil(waitedMs / 10))));
    }
  }

  #status(peer: SwitchoverPeer, signal?: AbortSignal): Promise<SwitchoverStatus> {
    return this.#retry((options) => peer.status(options), signal);
  }

  #run(
    { peer, clusterId }: Party,
    step: PrimaryStep | StandbyStep | ProbeStep,
    signal?: AbortSignal,
  ): Promise<SwitchoverStatus> {
    return this.#retry((options) => peer.run({ ...step, clusterId }, options), signal);
  }

  /** Repeats a request after transient failures, for the time of one step. */
  async #retry<Response>(
    attempt: (options: Deadline) => Promise<Response>,
    signal: AbortSignal | undefined,
  ): Promise<Response> {
    const { clock, timeoutMs } = this.#config;
    const endMs = clock.monotonicMs() + timeoutMs;
    for (;;) {
      if (signal?.aborted) throw new SwitchoverError("interrupted", "Interrupted");
      try {
        return await attempt({ deadlineMs: Math.min(endMs, clock.monotonicMs() + attemptMsMax) });
      } catch (error) {
        // The error of a very short attempt would say nothing of the cause.
        const isLate = clock.monotonicMs() + 5 * retryMs >= endMs;
        if (isLate || !transientCodes.has(codeOf(error) ?? "")) throw error;
      }
      await clock.sleep(retryMs);
    }
  }
}

/** Checks that a switchover which the primary has recorded is the requested one. @throws {SwitchoverError} */
function checkResumable(
  earlier: SwitchoverState,
  { to, successor }: { readonly to: SwitchoverStatus; readonly successor: string },
): void {
  if (earlier.phase === "aborting") {
    throw new SwitchoverError("aborted", "An abort was interrupted: repeat it with --abort");
  }
  if (earlier.standbyId !== to.clusterId) {
    const what = earlier.phase === "done" ? "has switched over" : "is switching over";
    throw new SwitchoverError("other_switchover", `The primary ${what} to ${earlier.successor}`);
  }
  const later = withoutAborted(to.switchover);
  if (later === undefined || later.id < earlier.id) return;
  const message = `${successor} has since begun a switchover to ${later.successor}`;
  throw new SwitchoverError("other_switchover", message);
}

/** Returns the timeline that a cluster follows. @throws {SwitchoverError} `no_standby`. */
function followedTimeline({ standby, switchover }: SwitchoverStatus, url: string): string {
  if (standby?.state === "following") return standby.timeline;
  const what = withoutAborted(switchover) !== undefined
    ? "is a former primary that does not follow its successor: see standby_waits in its log"
    : standby === null
    ? "is not a standby"
    : "has been promoted already";
  throw new SwitchoverError("no_standby", `${url} ${what}`);
}

function warningsOf(primary: SwitchoverStatus, standby: SwitchoverStatus): string[] {
  const warnings: string[] = [];
  if (!standby.hasArchive) {
    warnings.push(
      "the standby has no archive, so it will have no backups, and the old primary will stay read-only",
    );
  }
  const { archives } = standby;
  const counterpartOf = (url: string): string | undefined =>
    archives.find((other) => withoutEncryption(other) === withoutEncryption(url));
  for (const url of primary.archives) {
    warnings.push(...encryptionWarnings(counterpartOf(url) ?? "", encryptionQuery(url)));
  }
  if (archives.length > 0 && !primary.archives.some(counterpartOf)) {
    warnings.push(
      `the standby archives to ${
        archives[0]
      }: unless that is the followed archive under another URL, ` +
        "the followed archive ends at the switchover. The old primary must be able to read the new one, and " +
        "other standbys need a restart with it as their --follow",
    );
  }
  if (primary.hasLinks) {
    warnings.push("links will be paused on the successor: resume them, and redirect their peers");
  }
  return warnings;
}

function codeOf(error: unknown): string | undefined {
  const code = error instanceof Error && "code" in error ? error.code : undefined;
  return typeof code === "string" ? code : undefined;
}

/** Adds the state in which a failure has left the clusters. A bug passes unchanged. */
function withOutcome(cause: unknown, outcome: string): unknown {
  const code = codeOf(cause);
  if (code === undefined) return cause;
  return new SwitchoverError(code, `${(cause as Error).message}. ${outcome}`, { cause });
}

/** Returns the switchover that a cluster has reported, unless it was aborted. */
function withoutAborted(reported: SwitchoverState | null): SwitchoverState | undefined {
  return reported?.phase === "aborted" ? undefined : reported ?? undefined;
}

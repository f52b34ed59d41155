/**
 * Makes a demoted primary a standby of its successor.
 *
 * The successor's timeline names the switchover that began it, which proves the promotion. So the old primary needs
 * only the archive, and rejoins even if the command was killed.
 *
 * @module
 */
import {
  type Clock,
  errorText,
  type Logger,
  PeriodicTask,
  type RunResult,
} from "../../../storage/env/mod.ts";
import { listTimelineRecords } from "../../../storage/mod.ts";
import {
  type ClusterState,
  type GateSources,
  type MetaCommand,
  type NextTimeline,
  roleOf,
  type SwitchoverState,
} from "../../../sharding/backup/mod.ts";
import { abortableStore, withCallTimeout } from "../abortable_store.ts";
import type { ArchiveAdmin } from "../archiving/archives.ts";
import { enableTimelines } from "../standby/role_changes.ts";
import type { OpenArchive } from "../standby/standby.ts";
import { SwitchoverError } from "./switchover_steps.ts";

/** Dependencies of a {@linkcode Rejoin}. */
export type RejoinConfig = GateSources & {
  readonly machine: ClusterState;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly archives: Pick<ArchiveAdmin, "targets">;
  /** This node's `--follow`, with which an operator can name the successor's archive. */
  readonly followUrl: string | undefined;
  readonly open: OpenArchive | undefined;
  /** Returns the version up to which VACUUM may have run. */
  watermark(): number;
  /** Commits a command, and waits until this node has applied it. */
  commit(command: MetaCommand): Promise<void>;
};

/** The interval between attempts grows by a second every ten attempts. */
const pollMsMin = 1_000;
const pollMsMax = 30_000;
/** The promotion normally completes within this many attempts, so only later failures are logged. */
const quietAttemptCount = 10;

/** Looks for the successor's timeline for as long as the cluster is demoted. */
export class Rejoin {
  readonly #config: RejoinConfig;
  readonly #task: PeriodicTask;
  readonly #stopping = new AbortController();
  #attemptCount = 0;
  #loggedReason: string | undefined;

  constructor(config: RejoinConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () => Math.min(pollMsMax, pollMsMin * Math.ceil((1 + this.#attemptCount) / 10)),
      run: () => this.#poll(),
    });
    const startIfDemoted = (): void => {
      if (this.#switchover !== undefined && !this.#stopping.signal.aborted) this.#task.start();
    };
    config.machine.observe(startIfDemoted);
    startIfDemoted();
  }

  stop(): void {
    this.#stopping.abort(new SwitchoverError("stopped", "The node is shutting down"));
    this.#task.stop();
  }

  /** Rejoins now, if the cluster is demoted. @throws {SwitchoverError} `behind` if it may succeed later. */
  async attempt(): Promise<void> {
    const { commit } = this.#config;
    const switchover = this.#switchover;
    if (switchover === undefined) return;
    const next = await this.#findSuccessor(switchover);
    // Only releases before 0.4.0 vacuum behind a fence.
    if (this.#config.watermark() > next.version) {
      const message = "VACUUM has run since the switchover: create a new standby instead";
      throw new SwitchoverError("vacuumed", message);
    }
    const older = await enableTimelines(this.#config, commit);
    if (older !== undefined) throw new SwitchoverError("older_version", older);
    await commit({ kind: "rejoin", id: switchover.id, next });
  }

  /** The switchover that has demoted this cluster, until it has rejoined. */
  get #switchover(): SwitchoverState | undefined {
    const { state } = this.#config.machine;
    return roleOf(state).role === "demoted" ? state.switchover : undefined;
  }

  async #poll(): Promise<RunResult> {
    if (this.#switchover === undefined) {
      this.#attemptCount = 0;
      return "idle";
    }
    try {
      await this.attempt();
    } catch (error) {
      const reason = errorText(error);
      if (++this.#attemptCount < quietAttemptCount || reason === this.#loggedReason) return;
      this.#loggedReason = reason;
      this.#config.logger.log("warn", "standby_waits", { reason });
    }
  }

  /** Searches this node's archives, its `--follow`, and the archive that the successor has named. */
  async #findSuccessor({ id, timeline, archive }: SwitchoverState): Promise<NextTimeline> {
    const { archives, followUrl, open, clock } = this.#config;
    const archiveUrls = archives.targets().map(({ url, target }) => url ?? target);
    const findings: string[] = [];
    for (const url of new Set([...archiveUrls, followUrl, archive])) {
      if (url === undefined || open === undefined) continue;
      try {
        const store = abortableStore((await open(url)).store, this.#stopping.signal);
        const options = { since: timeline, isLenient: true };
        const records = await listTimelineRecords(withCallTimeout(store, clock), options);
        for (const { name, parent } of records) {
          const isSuccessor = parent?.timeline === timeline && parent.switchoverId === id;
          if (isSuccessor) return { from: url, timeline: name, version: parent.version };
        }
        findings.push(`it is not in ${url}`);
      } catch (error) {
        findings.push(`${url} cannot be read (${errorText(error)})`);
      }
    }
    const cause = findings.join(", and ") || "this node has no archive";
    throw new SwitchoverError("behind", `Cannot find the new primary's timeline: ${cause}`);
  }
}

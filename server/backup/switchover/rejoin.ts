/**
 * Makes a demoted primary a standby of its successor.
 *
 * The successor's timeline names the switchover that began it, which proves the promotion. So the old primary needs
 * only the archive, and rejoins even if the command was killed.
 *
 * @module
 */
import { errorText, PeriodicTask, type RunResult } from "../../../storage/env/mod.ts";
import { listTimelineRecords } from "../../../storage/mod.ts";
import {
  type MetaCommand,
  type NextTimeline,
  roleOf,
  type SwitchoverState,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import type { StandbyNode } from "../standby/standby_node.ts";
import { SwitchoverError } from "./switchover_steps.ts";

/** The interval between attempts grows by a second every ten attempts. */
const pollMsMin = 1_000;
const pollMsMax = 30_000;
/** The promotion normally completes within this many attempts, so only later failures are logged. */
const quietAttemptCount = 10;

/** Looks for the successor's timeline for as long as the cluster is demoted. */
export class Rejoin {
  readonly #node: StandbyNode;
  readonly #commit: (command: MetaCommand) => Promise<void>;
  #attemptCount = 0;
  #loggedReason: string | undefined;

  /** @param commit Waits until this node has applied the command, and rejects if it was refused. */
  constructor(node: StandbyNode, commit: (command: MetaCommand) => Promise<void>) {
    const { config, stopping: signal } = node;
    this.#node = node;
    this.#commit = commit;
    const task = new PeriodicTask({
      signal,
      clock: config.clock,
      periodMs: () => Math.min(pollMsMax, pollMsMin * Math.ceil((1 + this.#attemptCount) / 10)),
      run: () => this.#poll(),
    });
    const startIfDemoted = (): void => {
      if (this.#switchover !== undefined && !signal.aborted) task.start();
    };
    config.machine.observe(startIfDemoted);
    startIfDemoted();
  }

  /** Rejoins now, if the cluster is demoted. @throws {SwitchoverError} `behind` if it may succeed later. */
  async attempt(): Promise<void> {
    const switchover = this.#switchover;
    if (switchover === undefined) return;
    const next = await this.#findSuccessor(switchover);
    // Only releases before 0.4.0 vacuum behind a fence.
    if (this.#node.config.replica.watermark > next.version) {
      const message = "VACUUM has run since the switchover: create a new standby instead";
      throw new SwitchoverError("vacuumed", message);
    }
    await this.#commit({ kind: "rejoin", id: switchover.id, next });
  }

  /** The switchover that has demoted this cluster, until it has rejoined. */
  get #switchover(): SwitchoverState | undefined {
    const { state } = this.#node.config.machine;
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
      this.#node.config.logger.log("warn", "standby_waits", { reason });
    }
  }

  /** Searches this node's archives, its `--follow`, and the archive that the successor has named. */
  async #findSuccessor({ id, timeline, archive }: SwitchoverState): Promise<NextTimeline> {
    const { archives, follow, clock } = this.#node.config;
    const archiveUrls = archives.targets().map(({ url, target }) => url ?? target);
    const findings: string[] = [];
    for (const url of new Set([...archiveUrls, follow?.url, archive])) {
      if (url === undefined) continue;
      try {
        const store = this.#node.storeOf(url);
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

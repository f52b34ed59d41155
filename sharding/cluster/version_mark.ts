/**
 * The cluster version, as one node may use it. The model is `tests/models/upgrade/raise.ts`.
 *
 * The meta group records the version. A node copies it into `NODE`, which older releases then refuse, and uses it only
 * once that file is durable. So it never falls, and is known at a restart before the log is applied.
 *
 * @module
 */
import { protocolVersionMin } from "../../consensus/mod.ts";
import {
  type Clock,
  DiskError,
  type Logger,
  PeriodicTask,
  type RunResult,
} from "../../storage/env/mod.ts";
import type { IdentityFile, NodeIdentity } from "./directory/identity.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";

/** Dependencies of {@linkcode VersionMark}. */
export interface VersionMarkConfig {
  readonly identity: Pick<NodeIdentity, "protocol">;
  readonly file: Pick<IdentityFile, "change">;
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const retryMs = 1_000;

/** Keeps the version in a node's directory current. */
export class VersionMark {
  readonly #config: VersionMarkConfig;
  readonly #task: PeriodicTask;
  #version: number;
  #hasFailed = false;

  constructor(config: VersionMarkConfig) {
    const { identity, machine, clock } = config;
    this.#config = config;
    this.#version = identity.protocol ?? protocolVersionMin;
    this.#task = new PeriodicTask({ clock, periodMs: retryMs, run: () => this.#mark() });
    const review = (): void => {
      if (this.#recorded > this.#version) this.#task.startNow();
    };
    machine.observe(review);
    review();
  }

  /** Whatever protocol N adds may be used once `version >= N`. */
  get version(): number {
    return this.#version;
  }

  /** Resolves once no write is in progress. */
  async stop(): Promise<void> {
    this.#task.stop();
    await this.#task.running;
  }

  get #recorded(): number {
    return this.#config.machine.state.finalizedProtocol ?? 0;
  }

  async #mark(): Promise<RunResult> {
    const { file, logger } = this.#config;
    const protocol = this.#recorded;
    if (protocol <= this.#version) return "idle";
    try {
      await file.change({ protocol });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const level = this.#hasFailed ? "debug" : "warn";
      this.#hasFailed = true;
      logger.log(level, "cluster_version_not_stored", { protocol, reason: error.message });
      return;
    }
    this.#version = protocol;
    const reason = "earlier releases can no longer open this data directory";
    logger.log("info", "cluster_version_raised", { protocol, reason });
  }
}

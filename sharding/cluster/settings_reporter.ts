/**
 * Keeps this node's report in the meta group (`state/member_settings.ts`) equal to its own settings.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { type Clock, type Deadline, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import { toShardError } from "../shard/model/failures.ts";
import type { NodeIdentity } from "./directory/identity.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";
import {
  type OwnSettingsSource,
  type ReportCommand,
  reportingMembers,
  type ReportsState,
} from "./state/member_settings.ts";

/** Dependencies of a {@linkcode SettingsReporter}. */
export interface SettingsReporterConfig {
  readonly identity: Pick<NodeIdentity, "nodeId" | "nonce">;
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly mark: { readonly version: number };
  readonly clock: Clock;
  /** Without it, the node reports nothing. */
  readonly ownSettings?: OwnSettingsSource;
  /** Proposes a command at the leader. @throws {ShardError} @throws {PeerCallError} */
  propose(command: ReportCommand, options: Deadline): Promise<unknown>;
}

const proposalMsMax = 5_000;
const retryMs = 500;

/** Returns the cluster's key for fingerprints or, before the first report, the one that this node would propose. */
export function fingerprintKeyOf(
  { fingerprintKey }: Pick<ReportsState, "fingerprintKey">,
  { nonce }: Pick<NodeIdentity, "nonce">,
): string {
  return fingerprintKey ??
    createHash("sha256").update(`fingerprints ${nonce}`).digest("hex").slice(0, 32);
}

/** Reports the settings of one node. */
export class SettingsReporter {
  readonly #config: SettingsReporterConfig;
  readonly #task: PeriodicTask;
  #isBusy = false;

  constructor(config: SettingsReporterConfig) {
    this.#config = config;
    const { clock } = config;
    this.#task = new PeriodicTask({ clock, periodMs: retryMs, run: () => this.#report() });
  }

  start(): void {
    this.#config.machine.observe(() => this.review());
    this.review();
  }

  /** Reports the node's settings if they have changed. */
  review(): void {
    if (this.#isBusy || this.#task.isStopped || this.#dueReport() === undefined) return;
    this.#isBusy = true;
    this.#task.startNow();
  }

  /** Resolves once no proposal is in progress. */
  async stop(): Promise<void> {
    this.#task.stop();
    await this.#task.running;
  }

  #dueReport(): ReportCommand | undefined {
    const { identity, machine: { state }, ownSettings } = this.#config;
    const { nodeId } = identity;
    if (ownSettings === undefined || (state.finalizedProtocol ?? 0) < 20) return undefined;
    if (!reportingMembers(state).some((member) => member.nodeId === nodeId)) return undefined;
    const fingerprintKey = fingerprintKeyOf(state, identity);
    const settings = ownSettings(fingerprintKey);
    const isStored = JSON.stringify(settings) === JSON.stringify(state.memberSettings?.[nodeId]);
    if (isStored) return undefined;
    const afterMicros = state.reportedAtMicros?.[nodeId];
    return { kind: "report", nodeId, settings, fingerprintKey, afterMicros };
  }

  async #report(): Promise<RunResult> {
    const { mark, clock, propose } = this.#config;
    const command = this.#dueReport();
    if (command === undefined) {
      this.#isBusy = false;
      return "idle";
    }
    if (mark.version < 20) return;
    try {
      await propose(command, { deadlineMs: clock.monotonicMs() + proposalMsMax });
    } catch (error) {
      // A missing leader is a problem of its own.
      if (!(toShardError(error) instanceof ShardError)) throw error;
    }
  }
}

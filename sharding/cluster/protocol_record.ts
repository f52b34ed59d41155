/**
 * Records the peer protocol that all members support, in a cluster whose data came from an archive.
 *
 * Such a cluster must serve what the archived one did, typically after a disaster that has also taken one of its own
 * members. Nodes forget each other's versions at a restart, so the version is committed while all members are present.
 * From then on, older nodes cannot join.
 *
 * @module
 */
import { versionSupports } from "../../consensus/mod.ts";
import {
  type Clock,
  errorText,
  type Logger,
  PeriodicTask,
  type RunResult,
} from "../../storage/env/mod.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";
import { commonProtocol, type FeatureSources, protocolMark, recordedProtocol } from "./features.ts";
import type { MetaProposer } from "./parts.ts";
import { wasRestored } from "./state/meta_state.ts";

/** Dependencies of {@linkcode recordProtocol}. */
export interface ProtocolRecordConfig extends FeatureSources {
  readonly machine: Pick<MetaMachine, "state" | "observe">;
  readonly metaGroup: { readonly isLeader: boolean };
  readonly control: MetaProposer;
  readonly clock: Clock;
  readonly logger: Logger;
}

const periodMs = 1_000;
const proposalMsMax = 5_000;

/** Keeps the record current while this node leads the meta group. Returns the function that stops it. */
export function recordProtocol(config: ProtocolRecordConfig): () => void {
  const { machine, channel, metaGroup, control, clock, logger } = config;
  const members = () => machine.state.members.filter(({ isExpected }) => !isExpected);
  const isDue = (): boolean =>
    (machine.state.standby !== undefined || wasRestored(machine.state)) && members().length > 1 &&
    canRecord(channel.ownProtocol) && recordedProtocol(machine.state) < channel.ownProtocol;
  const run = async (): Promise<RunResult> => {
    if (!isDue()) return "idle";
    const version = commonProtocol(config);
    const isNewer = canRecord(version) && version > recordedProtocol(machine.state);
    if (!metaGroup.isLeader || !isNewer) return;
    const deadlineMs = clock.monotonicMs() + proposalMsMax;
    await control.propose({ kind: "feature", feature: protocolMark(version) }, { deadlineMs })
      .catch((error) => logger.log("debug", "protocol_not_recorded", { reason: errorText(error) }));
  };
  const task = new PeriodicTask({ clock, periodMs, run });
  const startIfDue = (): void => {
    if (isDue()) task.startNow();
  };
  machine.observe(startIfDue);
  startIfDue();
  return () => task.stop();
}

/** The command that records a feature came with leases. */
function canRecord(version: number): boolean {
  return versionSupports(version, "leases");
}

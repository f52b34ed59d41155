/**
 * Runs an operator's change of the cluster settings.
 *
 * @module
 */
import { awaitMembers } from "../../../sharding/cluster/access_calls.ts";
import { type ClusterParts, proposeMeta } from "../../../sharding/cluster/parts.ts";
import {
  type AcceptedPoint,
  type AdminCommand,
  type AdminOutcome,
  refused,
} from "../../../sharding/cluster/state/member.ts";
import { applyMeta, type MetaCommand } from "../../../sharding/cluster/state/meta_state.ts";
import type { Deadline } from "../../../storage/env/mod.ts";

type SetCommand = Extract<AdminCommand, { kind: "set" }>;

const settingsOfVersion19: readonly string[] = [
  "autoReplaceAfterMs",
  "splitSizeBytes",
  "splitWritesPerSecond",
  "leaderLayout",
];

/** Returns the command as release 0.6.0 knows it, or the refusal if it needs more. */
export function settingsBelowVersion20(command: SetCommand): SetCommand | AdminOutcome {
  const { settings, reset, acceptsLayout, isDry } = command;
  const name = Object.keys(settings).find((one) => !settingsOfVersion19.includes(one));
  const action = (acceptsLayout && "A layout can be accepted") ??
    (name && `The setting ${name} can be stored`) ??
    (reset && "A setting can be reset") ??
    (isDry && "A change of settings can be previewed");
  if (action === undefined) return { kind: "set", settings };
  return refused("upgrading", `${action} only after the upgrade is finalized`);
}

/**
 * Runs a change on the meta leader. It returns once the connected members have applied it, unless one is too slow.
 *
 * @throws {ConsensusError}
 */
export async function changeSettings(
  parts: ClusterParts,
  { acceptsLayout: _, isDry, ...change }: SetCommand,
  { acceptedPoints, ...options }: Deadline & {
    readonly acceptedPoints: readonly AcceptedPoint[] | undefined;
  },
): Promise<AdminOutcome> {
  const command: MetaCommand = { ...change, ...acceptedPoints && { acceptedPoints } };
  if (isDry) return applyMeta(parts.machine.state, command, parts.clock.wallMicros()).outcome;
  const outcome = await proposeMeta(parts, command, options);
  if (outcome.isDone && change.author !== undefined) await awaitMembers(parts, options);
  return outcome;
}

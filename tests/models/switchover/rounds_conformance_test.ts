/** Checks that in every state of the model, the meta group decides each step as the model does. */
import { deepEqual, equal } from "node:assert/strict";
import { type Role, roleOf } from "../../../sharding/cluster/state/cluster_role.ts";
import { clusterSettingsDefault } from "../../../sharding/cluster/state/member.ts";
import {
  type RoleCommand,
  transition,
  type TransitionState,
} from "../../../sharding/cluster/state/role_transitions.ts";
import { isLongRun } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { type Cluster, partiesOf, rounds } from "./rounds.ts";

const target = { successor: "", standbyId: "", timeline: "" };
/** The model passes through these roles within one step. */
const settled: Partial<Record<Role, Role>> = {
  pausing: "paused",
  resuming: "primary",
  promoting: "primary",
};

function metaStateOf(
  { role, timeline, switchoverId: id, cancelledId, demotionId }: Cluster,
): TransitionState {
  const phase = role === "paused" ? "archived" : role === "demoted" ? "promoting" : "aborted";
  const end = role === "standby" ? undefined : "promoted";
  return {
    archives: [],
    settings: clusterSettingsDefault,
    standby: { from: "", past: `${timeline}`, delayMs: 0, isEnding: end !== undefined, end },
    switchover: id > demotionId ? { ...target, id, phase, lastVersion: 1 } : undefined,
    cancelledTakeoverId: cancelledId,
    demotionId: demotionId || undefined,
  };
}

function commandOf(name: string, id: number): RoleCommand {
  if (name === "promote" || name === "cancel") return { kind: "takeover", step: name, id };
  if (name === "fence") return { kind: "switchover", change: { id, phase: "fencing", target } };
  if (name === "commit") return { kind: "switchover", change: { id, phase: "promoting" } };
  if (name === "abort") {
    return { kind: "switchover", change: { id, phase: "aborting", force: true } };
  }
  return { kind: "rejoin", id, next: { from: "", timeline: `${id}`, version: 1 } };
}

for (const route of [["01", "10", "01"], ["01", "12", "20"]]) {
  Deno.test(
    `the role transitions match the model in the rounds ${route}`,
    { ignore: !isLongRun },
    () => {
      const model = rounds(route);
      const { violation } = explore({
        ...model,
        steps(state) {
          const steps = [...model.steps(state)];
          for (const label of state.sent) {
            const [name, number] = label.split(" ");
            const round = route[Number(number) - 1];
            const parties = partiesOf(state, round);
            // The procedure sends the first `commit` only once the standby has caught up.
            const isEarly = parties[0].role === "paused" && parties[0].data !== parties[1].data;
            if (name === "commit" && isEarly) continue;
            const command = commandOf(name, Number(number));
            const side = command.kind === "takeover" ? 1 : 0;
            const before = metaStateOf(parties[side]);
            const result = transition(before, command, 0);
            const after = { ...before, ..."set" in result && result.set };
            const { role } = roleOf(after);
            const next = steps.find((step) => step.label === label)?.state ?? state;
            const expected = partiesOf(next, round)[side];
            deepEqual(
              [label, settled[role] ?? role, after.cancelledTakeoverId],
              [label, expected.role, expected.cancelledId],
            );
          }
          return steps;
        },
      });
      equal(violation, undefined);
    },
  );
}

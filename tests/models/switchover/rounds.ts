/**
 * A model of several switchovers among three clusters (`sharding/cluster/state/role_transitions.ts`).
 *
 * `protocol.ts` covers the steps within one switchover. Here a step that was sent once can be delivered at any later
 * time, and any number of times. Old primaries rejoin, and standbys move to new timelines, whenever they can.
 *
 * Properties:
 * - At most one cluster accepts writes, and it has all earlier ones, unless a failover has discarded them.
 * - A standby's data is a prefix of the timeline that it follows.
 * - A primary's shard never follows an archive.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

const twoPrimaries = "two clusters accept writes";

/** Deliberate faults, each with the rounds that expose it and the violation that it must cause. */
export const roundMistakes = {
  /** A former primary takes the promotion of an earlier round. */
  late_promotion: [["01", "10"], twoPrimaries],
  /** It confirms the cancellation of the switchover that once promoted it. */
  late_cancellation: [["01", "12"], twoPrimaries],
  /** A shard lifts its fence first, and begins to follow later. */
  lift_before_following: [["01"], twoPrimaries],
  /** A shard rejoins without the fence of that switchover. */
  late_rejoin: [["01", "10"], "a primary's shard follows"],
  /** A standby moves to a timeline whose branch point it has passed. */
  passed_branch: [["0!1"], "a standby has diverged"],
} as const;

export type RoundMistake = keyof typeof roundMistakes;

export interface Cluster {
  role: "primary" | "paused" | "demoted" | "standby" | "lost";
  shard: "open" | "fenced" | "following";
  /** The round that began the timeline which it writes or follows. */
  timeline: number;
  /** One character per write. */
  data: string;
  switchoverId: number;
  cancelledId: number;
  demotionId: number;
}

interface State {
  clusters: Cluster[];
  timelines: Record<number, { parent: number; branch: string; data: string }>;
  acknowledged: string;
  roundCount: number;
  /** Steps as `NAME ID`. */
  sent: string[];
}

type AddStep = (label: string, change: (next: State) => void) => void;

/** Returns the model. A round is "01" for a switchover from cluster 0 to 1, and "0!1" for a failover. */
export function rounds(route: readonly string[], mistake?: RoundMistake): Model<State> {
  const fresh = { timeline: 0, data: "", switchoverId: 0, cancelledId: 0, demotionId: 0 };
  const standby = (): Cluster => ({ role: "standby", shard: "following", ...fresh });
  return {
    initial: {
      clusters: [{ role: "primary", shard: "open", ...fresh }, standby(), standby()],
      timelines: { 0: { parent: -1, branch: "", data: "" } },
      acknowledged: "",
      roundCount: 0,
      sent: [],
    },
    nameOf: (state) => JSON.stringify(state),
    steps(state) {
      const steps: Step<State>[] = [];
      const name = JSON.stringify(state);
      const add: AddStep = (label, change) => {
        const next: State = JSON.parse(name);
        change(next);
        next.sent = [...new Set(next.sent)].sort();
        if (JSON.stringify(next) === name) return;
        steps.push({ label, state: next, violation: violationOf(next) });
      };
      add("the next round begins", (next) => beginRound(next, route));
      for (const step of state.sent) add(step, (next) => deliver(next, step, { route, mistake }));
      for (const index of state.clusters.keys()) {
        add(`cluster ${index} works`, (next) => work(next, next.clusters[index]));
        add(`cluster ${index} polls`, (next) => poll(next, next.clusters[index], mistake));
      }
      return steps;
    },
    // Unless a failover has stranded one, all clusters end up with all writes.
    isFinished: ({ clusters, acknowledged }) =>
      clusters.some(({ role }) => role === "lost") ||
      clusters.every(({ role, data }) => role !== "demoted" && data === acknowledged),
    judge: () => undefined,
  };
}

function violationOf({ clusters, timelines, acknowledged }: State): string | undefined {
  const open = clusters.filter(({ shard }) => shard === "open");
  if (open.length > 1) return twoPrimaries;
  if (open.some(({ data }) => data !== acknowledged)) return "a write is lost";
  for (const { role, shard, timeline, data } of clusters) {
    if (role === "primary" && shard === "following") return roundMistakes.late_rejoin[1];
    if (!timelines[timeline].data.startsWith(data)) return roundMistakes.passed_branch[1];
  }
  return undefined;
}

/** Returns the old and the new primary of a round. */
export function partiesOf({ clusters }: State, round: string): [Cluster, Cluster] {
  return [clusters[Number(round[0])], clusters[Number(round.at(-1))]];
}

function beginRound(state: State, route: readonly string[]): void {
  const round = route.at(state.roundCount);
  if (round === undefined) return;
  const [from, to] = partiesOf(state, round);
  if (from.role !== "primary" || to.shard !== "following" || to.timeline !== from.timeline) return;
  const id = ++state.roundCount;
  if (!round.includes("!")) return void state.sent.push(`fence ${id}`);
  Object.assign(from, { role: "lost", shard: "fenced" });
  state.acknowledged = to.data;
  promote(state, to, id);
}

function promote({ timelines }: State, cluster: Cluster, id: number): void {
  timelines[id] = { parent: cluster.timeline, branch: cluster.data, data: cluster.data };
  Object.assign(cluster, { role: "primary", shard: "open", timeline: id });
}

function deliver(
  state: State,
  step: string,
  { route, mistake }: { readonly route: readonly string[]; readonly mistake?: RoundMistake },
): void {
  const [name, number] = step.split(" ");
  const id = Number(number);
  const [from, to] = partiesOf(state, route[id - 1]);
  const isCurrent = from.switchoverId === id;
  const takes = (unless: RoundMistake): boolean =>
    to.role === "standby" && (id > to.demotionId || mistake === unless);
  if (name === "fence" && from.role === "primary" && id > from.switchoverId) {
    Object.assign(from, { role: "paused", shard: "fenced", switchoverId: id });
    state.sent.push(`commit ${id}`);
  } else if (name === "commit" && isCurrent && from.role === "paused" && to.data === from.data) {
    from.role = "demoted";
    state.sent.push(`promote ${id}`, `cancel ${id}`);
  } else if (name === "promote" && takes("late_promotion") && id > to.cancelledId) {
    promote(state, to, id);
  } else if (name === "cancel" && takes("late_cancellation")) {
    to.cancelledId = Math.max(to.cancelledId, id);
    state.sent.push(`abort ${id}`);
  } else if (name === "abort" && isCurrent && from.role === "demoted") {
    Object.assign(from, { role: "primary", shard: "open" });
  } else if (name === "rejoin") {
    if ((isCurrent && from.shard === "fenced") || mistake === "late_rejoin") {
      from.shard = "following";
    }
  }
}

/** Takes one write per timeline, or replays one. */
function work(state: State, cluster: Cluster): void {
  const timeline = state.timelines[cluster.timeline];
  if (cluster.shard === "following") {
    cluster.data = timeline.data.slice(0, cluster.data.length + 1);
  } else if (cluster.shard === "open" && timeline.data === timeline.branch) {
    state.acknowledged = timeline.data = cluster.data += cluster.timeline;
  }
}

/** Looks in the archive for a timeline that branches off the cluster's own. */
function poll(state: State, cluster: Cluster, mistake: RoundMistake | undefined): void {
  const found = Object.entries(state.timelines).find(([, one]) => one.parent === cluster.timeline);
  if (found === undefined) return;
  const [id, { branch }] = [Number(found[0]), found[1]];
  if (cluster.role === "demoted" && cluster.switchoverId === id) {
    Object.assign(cluster, { role: "standby", timeline: id, demotionId: id });
    if (mistake === "lift_before_following") cluster.shard = "open";
    state.sent.push(`rejoin ${id}`);
  } else if (cluster.shard === "following" && cluster.data.startsWith(branch)) {
    if (cluster.data === branch || mistake === "passed_branch") cluster.timeline = id;
  }
}

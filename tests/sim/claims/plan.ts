/**
 * What a seed of the claims simulation draws before it starts.
 *
 * Each seed concentrates on one subject, so that it stays short and any nine consecutive seeds cover all of them.
 *
 * @module
 */
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { drawOne, drawSubset } from "../configuration/configuration.ts";
import type { StrikeName } from "../switchover/plan.ts";
import type { SiteNodeOptions } from "../switchover/sites.ts";

/** The episodes of each subject. */
export const subjects = {
  membership: ["removal", "removal", "removal", "replacement", "drain", "growth"],
  succession: ["restore", "forced recovery", "trial restore", "practice recovery", "failover"],
  stop: ["clean stop"],
  archive: ["damage", "damage", "damage", "failover", "long archive outage"],
  settings: ["setting change", "setting change", "flag change", "member exchange"],
} as const;

export type Subject = keyof typeof subjects;
export type EpisodeName =
  | typeof subjects[Subject][number]
  | "upgrade"
  | "faults"
  | "loss of a domain";

/** The plan of one run. */
export interface Plan {
  readonly subject: Subject;
  /** The nodes of the first cluster. */
  readonly nodes: readonly SiteNodeOptions[];
  readonly shardCount: number;
  readonly replicaCount: number;
  /** Set if each start draws its options. Only such nodes can be paused. */
  readonly isVaried: boolean;
  /** The routes through which clients write. With only one, no other hides that a node overlooks its writes. */
  readonly writeStyles: readonly typeof writeStyles[number][];
  readonly strikes: readonly StrikeName[];
  readonly episodes: readonly EpisodeName[];
}

/** One letter for each node: `d` holds data, `n` does too but has no `--archive`, and `w` is a witness. */
const layouts: Readonly<Record<Subject, readonly string[]>> = {
  membership: ["dd", "ddd", "ddd", "ddw", "dddd", "dddd", "dddd", "ddddd", "ddddd", "ddddw"],
  succession: ["d", "d", "ddd", "ddd", "ddw"],
  stop: ["d", "dd", "ddd", "dnn", "ddw", "dnw", "dnw", "dnw", "dddd"],
  archive: ["d", "d", "ddd", "ddw"],
  settings: ["d", "ddd", "ddd", "ddd", "ddw", "dddd"],
};

/** The retentions of flags and of stored settings. */
export const retentionsMs: readonly number[] = [2_000, 2_000, 15_000, 45_000, 600_000];

const writeStyles = ["put", "batch", "transaction"] as const;

const strikeNames: readonly StrikeName[] = [
  "crash of a node",
  "crash of a cluster",
  "pause of a node",
  "isolation",
  "one-way cut",
  "archive outage",
  "unreliable archive",
  "split or merge",
  "leadership transfer",
  "backup",
];

export function subjectOf(seed: number): Subject {
  if (seed % 7 === 6) return "settings";
  const names = ["membership", "succession", "stop", "archive"] as const;
  return names[seed % names.length];
}

/** Draws the plan of a seed. */
export function drawPlan(seed: number, random: Random): Plan {
  const subject = subjectOf(seed);
  const layout = [...drawOne(random, layouts[subject])];
  // A witness votes in every placed shard, so three replicas cannot survive the loss of its zone.
  const mayPlaceBesideWitness = subject === "membership" && layout.includes("w");
  const zoneCount = mayPlaceBesideWitness || subject === "settings"
    ? 0
    : drawOne(random, [0, 0, 2, 3, 3]);
  const own = Array.from(
    { length: subject === "stop" ? 1 : drawOne(random, [1, 2, 2, 3]) },
    (): EpisodeName => drawOne(random, subjects[subject]),
  );
  if (subject === "succession") own[own.length - 1] = "failover";
  const flags = new SeededRandom(seed).fork("flags");
  const isMixed = subject === "settings" && layout.length > 1 && flags.below(2) === 0;
  if (subject === "settings") own.push(...isMixed ? ["upgrade" as const] : [], "setting change");
  const others = [undefined, undefined, "faults", "loss of a domain"] as const;
  return {
    subject,
    nodes: layout.map((letter, index) => ({
      role: letter === "w" ? "witness" : "data",
      isArchiving: letter === "d",
      zone: zoneCount === 0 ? "" : `z${index % zoneCount}`,
      ...subject === "settings" && {
        ownRetentionMs: drawOne(flags, retentionsMs),
        isPreviousRelease: isMixed && (index === 0 || flags.below(3) === 0),
      },
    })),
    shardCount: drawOne(random, layout.length > 3 ? [1, 2, 3, 4] : [1, 1, 2]),
    replicaCount: subject === "membership"
      ? drawOne(random.fork("replicas"), [2, 3, 3, 3, 3, 5])
      : 3,
    isVaried: random.below(3) === 0,
    writeStyles: drawOne<Plan["writeStyles"]>(random.fork("writes"), [
      ["put"],
      ["batch"],
      ["batch"],
      ["transaction"],
      writeStyles,
    ]),
    strikes: drawSubset(random.fork("strikes"), strikeNames, { countMin: 2 }),
    episodes: own.flatMap((name) => [drawOne(random, others) ?? [], name].flat()),
  };
}

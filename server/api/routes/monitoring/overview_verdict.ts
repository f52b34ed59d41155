/**
 * The verdicts on a cluster and on its backups. `ankylo status`, the metrics and the dashboard only display them.
 *
 * @module
 */
import { problemTable } from "../../../telemetry/problem_table.ts";
import { described, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { durationText } from "./overview_background.ts";
import type { ArchiveFigures } from "./overview_figures.ts";
import type { ClusterProblem } from "./overview_problems.ts";

/** The states of a verdict. */
export const verdictStates = ["healthy", "unknown", "warning", "critical"] as const;

export const verdictSchema = objectSchema("Verdict", {
  state: described(
    { type: "string", enum: verdictStates },
    "unknown: no problem was found, but one could have been missed",
  ),
  headline: "string",
  detail: "string",
});

/** A state, and its description for an operator. */
export type Verdict = TypeOf<typeof verdictSchema>;

type Problems = readonly Pick<ClusterProblem, "code" | "severity" | "detail" | "job">[];

/** The facts that are judged. */
export interface VerdictFacts {
  readonly nodes: readonly {
    readonly name: string;
    readonly role: string;
    readonly alive: boolean;
    readonly reported: boolean;
  }[];
  readonly nonVoters: readonly string[];
  readonly shards: { readonly count: number };
  readonly canWrite: boolean;
  readonly canLoseCount: number;
  readonly standby: {
    readonly from: string;
    readonly isRestore: boolean;
    readonly lagMs: number | null;
  } | null;
  readonly archives: readonly ArchiveFigures[];
  /** An archive in which no full backup of the cluster is known yet. */
  readonly awaitedBackup?: string;
  /** Worst first. */
  readonly problems: Problems;
  /** Why the responding node lacks further facts, as a sentence without a full stop. */
  readonly whyIncomplete?: string;
}

/** Returns the verdict on a cluster. It is `healthy` only if there is no problem, and all facts are known. */
export function clusterVerdict(facts: VerdictFacts): Verdict {
  const { nodes, canWrite, canLoseCount, standby, problems: [worst] } = facts;
  if (worst?.code === "switchover_unfinished" || (canWrite && worst?.code === "switched_over")) {
    return verdict(worst.severity, "Read-only", worst.detail);
  }
  if (!canWrite) return verdict("critical", "Writes are unavailable", whyUnwritable(facts));
  if (worst?.severity === "critical") return verdict("critical", "Action required", worst.detail);
  if (worst?.code === "node_silent") {
    const [headline, spare] = canLoseCount > 0
      ? ["Degraded", "The cluster can tolerate another failure"]
      : ["Degraded, no fault tolerance", "If one more fails, writes can stop"];
    return verdict(
      "warning",
      headline,
      `${worst.detail}. The other nodes serve all requests. ${spare}`,
    );
  }
  if (worst !== undefined) {
    return verdict("warning", `${standby ? "Standby" : "Available"}, with warnings`, worst.detail);
  }
  const late = nodes.filter(({ reported }) => !reported).map(({ name }) => name);
  const why = facts.whyIncomplete ??
    (late.length > 0 ? `${late.join(", ")} did not report in time` : undefined);
  if (why !== undefined) return verdict("unknown", "Health unknown", why);
  if (standby) return standbyVerdict(standby);
  if (facts.awaitedBackup !== undefined) {
    const detail = `A restore needs a full backup, and none is known in ${facts.awaitedBackup} yet`;
    return verdict("unknown", "First backup pending", detail);
  }
  // A failing job becomes a problem only after some time.
  if (facts.archives.some(({ windowState }) => windowState === "threatened")) {
    return verdict("unknown", "Health unknown", threatenedText);
  }
  return healthyVerdict(facts);
}

/** Returns the verdict on the backups; null without an archive. It is `healthy` only if each window is restorable. */
export function backupVerdict(
  { archives, problems, awaitedBackup }: Pick<
    VerdictFacts,
    "archives" | "problems" | "awaitedBackup"
  >,
): Verdict | null {
  if (archives.length === 0 && awaitedBackup === undefined) return null;
  if (archives.some(({ phase }) => phase === "silent")) {
    return verdict("unknown", "Unknown", "The archiver has not reported");
  }
  const worst = problems.find(({ code, job = "" }) =>
    problemTable[code].isAboutBackups === true || backupJobs.test(job)
  );
  if (worst !== undefined) return verdict(worst.severity, "At risk", worst.detail);
  const hasWindow = (state: ArchiveFigures["windowState"]): boolean =>
    archives.some(({ windowState }) => windowState === state);
  if (hasWindow("threatened")) return verdict("warning", "At risk", threatenedText);
  const starting = archives.find(({ phase }) => phase !== "shipping");
  if (starting !== undefined) {
    return verdict("unknown", "Starting", starting.waiting ?? "Archiving has not resumed yet");
  }
  if (hasWindow("none") || awaitedBackup !== undefined) {
    return verdict("unknown", "Pending", "There is no full backup yet");
  }
  if (archives.some(({ windowState }) => windowState !== "restorable")) {
    return verdict("unknown", "Unknown", "The archiver has not checked the recovery window");
  }
  const rpoMs = Math.max(...archives.map(({ rpoMs }) => rpoMs ?? 0));
  const lag = rpoMs === 0 ? "Fully archived" : `RPO ${durationText(Math.max(1_000, rpoMs))}`;
  const isTested = archives.every(({ lastDrill }) => lastDrill !== null);
  const drill = isTested ? "the last test restore passed" : "no test restore yet";
  return verdict("healthy", "Up to date", `${lag}, ${drill}`);
}

const threatenedText = "The recovery window is threatened: run ankylo archive status";

/** Names of the jobs that make, check and delete backups. */
const backupJobs = /backup|archive|segment|drill|recovery_window/;

function verdict(state: Verdict["state"], headline: string, detail: string): Verdict {
  return { state, headline, detail };
}

function votersOf({ nodes, nonVoters }: VerdictFacts): VerdictFacts["nodes"] {
  return nodes.filter(({ name, role }) =>
    (role === "data" || role === "witness") && !nonVoters.includes(name)
  );
}

function whyUnwritable(facts: VerdictFacts): string {
  const voters = votersOf(facts);
  const aliveCount = voters.filter(({ alive }) => alive).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  if (aliveCount < quorum) {
    return `Only ${aliveCount} of ${voters.length} voting nodes can be reached, and a quorum needs ${quorum}`;
  }
  const [worst] = facts.problems;
  return worst === undefined || worst.code === "no_quorum"
    ? `${worst?.detail ?? "A shard has no leader"}. An election usually takes a second or two`
    : worst.detail;
}

function standbyVerdict({ from, isRestore, lagMs }: NonNullable<VerdictFacts["standby"]>): Verdict {
  if (isRestore) {
    const detail = `Restoring from ${from}. Reads and writes are available once it completes`;
    return verdict("unknown", "Restore in progress", detail);
  }
  if (lagMs === null) {
    return verdict("unknown", "Standby, loading", `The standby has no data from ${from} yet`);
  }
  const detail = `This cluster follows ${from}, and is ${durationText(lagMs)} behind. ` +
    "It accepts writes after ankylo promote-standby";
  return verdict("healthy", "Standby", detail);
}

function healthyVerdict(facts: VerdictFacts): Verdict {
  const { nodes, shards, canLoseCount } = facts;
  if (votersOf(facts).length === 1) {
    const detail = "The data is not replicated. Add two nodes to tolerate the failure of any one";
    return verdict("healthy", "Healthy, single node", detail);
  }
  const led = shards.count === 1
    ? "the shard has a leader"
    : `all ${shards.count} shards have a leader`;
  const spare = canLoseCount === 0
    ? "The failure of one node can stop writes"
    : `The cluster tolerates ${canLoseCount} node failure${canLoseCount === 1 ? "" : "s"}`;
  return verdict("healthy", "Healthy", `All ${nodes.length} nodes are up, and ${led}. ${spare}`);
}

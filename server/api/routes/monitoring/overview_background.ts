/**
 * Problems of background work: failing and stalled jobs, a late standby, a switchover and exceeded quotas.
 *
 * @module
 */
import {
  type BackgroundJob,
  backgroundJobs,
  type JobName,
  type JobTrouble,
} from "../../../node/mod.ts";
import { formatSize } from "../../../config/values.ts";
import { withTimes } from "../../../formats/errors.ts";
import { keyShown } from "../../../formats/keys.ts";
import type { NodeFigures } from "./overview_figures.ts";

/** The facts that are judged. */
export interface BackgroundFacts {
  readonly told: ReadonlyMap<
    string,
    Pick<
      NodeFigures,
      | "jobs"
      | "standby"
      | "switchover"
      | "fencedBy"
      | "isFenceOrderUnknown"
      | "otherPrimaries"
      | "exceededQuotas"
    >
  >;
  /** False hides the errors of jobs and the prefixes of quotas, which may name keys. */
  readonly isOperator?: boolean;
}

/** A problem, without its severity. */
export interface BackgroundProblem {
  readonly code:
    | NonNullable<BackgroundJob["problem"]>
    | "job_failing"
    | "job_stalled"
    | "standby_late"
    | "standby_paused"
    | "split_brain"
    | "fenced"
    | "switched_over"
    | "switchover_unfinished"
    | "quota_exceeded";
  readonly nodes: readonly string[];
  readonly detail: string;
  readonly job?: string;
}

/** An idle primary archives once a minute, so a healthy standby may be that far behind. */
const standbyLagMsMax = 120_000;

/** Returns the jobs that fail or stall. @param found Problems that a job with the same code would only repeat. */
export function jobProblems(
  { told, isOperator = true }: BackgroundFacts,
  found: readonly { readonly code: string }[],
): BackgroundProblem[] {
  return [...told].flatMap(([name, { jobs = [] }]) =>
    jobs.flatMap((trouble): BackgroundProblem[] => {
      const { job, state, reason } = trouble;
      const known = backgroundJobs[job as JobName] as BackgroundJob | undefined;
      const code = known?.problem ?? (state === "failing" ? "job_failing" : "job_stalled");
      if (known?.problem !== undefined && found.some((other) => other.code === code)) return [];
      const what = `${known?.title ?? `The job ${job}`}${subjectsText(trouble)} on ${name}`;
      const how = state === "failing" ? "has been failing" : "has made no progress";
      const why = reason === undefined || !isOperator
        ? ""
        : `: ${withTimes(reason).replace(/\.$/, "")}`;
      const detail = `${what} ${how} for ${durationText(trouble.durationMs)}${why}`;
      return [{ code, nodes: [name], detail, job }];
    })
  );
}

/** Returns a problem if a standby is paused, or further behind than its delay explains. */
export function standbyProblems({ told }: BackgroundFacts): BackgroundProblem[] {
  if (told.values().some(({ standby }) => standby?.isPaused)) {
    return [{ code: "standby_paused", nodes: [], detail: "The standby's replay is paused" }];
  }
  const late = [...told].flatMap(([name, { standby }]) =>
    standby !== undefined && standby.excessLagMs > standbyLagMsMax ? [{ name, ...standby }] : []
  ).sort((left, right) => right.excessLagMs - left.excessLagMs);
  if (late.length === 0) return [];
  const [{ from, excessLagMs, delayMs }] = late;
  const beyond = delayMs === 0 ? "" : `, in addition to its delay of ${durationText(delayMs)}`;
  return [{
    code: "standby_late",
    nodes: late.map(({ name }) => name).sort(),
    detail: `The standby is ${durationText(excessLagMs)} behind ${from}${beyond}`,
  }];
}

/** Returns a problem if a switchover has made the cluster read-only. */
export function switchoverProblems({ told }: BackgroundFacts): BackgroundProblem[] {
  const known = [...told.values()].flatMap(({ switchover }) => switchover ?? []);
  if (known.length === 0) return [];
  const { successor, isDone } = known.find(({ isDone }) => isDone) ?? known[0];
  const target = successor === "" ? "" : ` to ${successor}`;
  const detail = isDone
    ? `The cluster is read-only after a switchover${target}`
    : `A switchover${target} or its abort is unfinished, so writes may be refused`;
  return [{ code: isDone ? "switched_over" : "switchover_unfinished", nodes: [], detail }];
}

/** Returns a problem if the cluster is fenced, or is one of several primaries. */
export function fencingProblems({ told }: BackgroundFacts): BackgroundProblem[] {
  const [successor] = told.values().flatMap(({ fencedBy }) =>
    fencedBy === undefined ? [] : [fencedBy]
  );
  if (successor !== undefined) {
    const doubt = told.values().some(({ isFenceOrderUnknown }) => isFenceOrderUnknown)
      ? ". It is unknown whether that was before or after the restore of this cluster. If this " +
        "one should serve, stop the other and run ankylo fencing override"
      : "";
    const detail = `The cluster refuses writes, because ${successor} has taken over${doubt}`;
    return [{ code: "fenced", nodes: [], detail }];
  }
  const others = new Set(told.values().flatMap(({ otherPrimaries = [] }) => otherPrimaries));
  if (others.size === 0) return [];
  const detail = `Two clusters continue one history: writes are accepted both here and by ${
    [...others].join(" and ")
  }`;
  return [{ code: "split_brain", nodes: [], detail }];
}

/** Returns one problem for all exceeded quotas. Every data node measures the same ones. */
export function quotaProblems({ told, isOperator = true }: BackgroundFacts): BackgroundProblem[] {
  const quotas: NodeFigures["exceededQuotas"] = told.values()
    .map(({ exceededQuotas }) => exceededQuotas).find((one) => one !== undefined);
  if (quotas === undefined) return [];
  const { count, prefix, usedBytes, sizeBytesMax } = quotas;
  const summary = count === 1
    ? "A prefix exceeds its quota and refuses writes"
    : `${count} prefixes exceed their quotas and refuse writes`;
  const example = `: ${keyShown(prefix)} uses ${Math.ceil(100 * usedBytes / (sizeBytesMax || 1))}` +
    ` % of ${formatSize(sizeBytesMax)}`;
  return [{ code: "quota_exceeded", nodes: [], detail: summary + (isOperator ? example : "") }];
}

function subjectsText({ subject, otherCount }: JobTrouble): string {
  if (subject === undefined) return "";
  return otherCount === 0 ? ` (${subject})` : ` (${subject} and ${otherCount} more)`;
}

/** Returns a duration in whole seconds, minutes or hours. */
export function durationText(durationMs: number): string {
  const seconds = Math.round(durationMs / 1_000);
  if (seconds < 300) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3_600)} h`;
}

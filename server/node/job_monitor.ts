/**
 * Samples the background jobs of a node, and finds those that keep failing or make no progress.
 *
 * Jobs only expose their state, so they need no clock, and one that ends or moves to another node is forgotten with
 * the next sample.
 *
 * @module
 */
import { type Clock, type JobState, PeriodicTask } from "../../storage/env/mod.ts";
import { type ElectionSetting, electionWaitMs } from "../../consensus/definitions.ts";
import { backgroundJobs, jobFailureMs, type JobName } from "./background_jobs.ts";

/** A job, its state, and what it works on if the node runs several: `shard 3`, or the URL of an archive. */
export type JobSample = readonly [job: JobName, state: JobState | undefined, subject?: string];

/** Returns the jobs that a part of the node is responsible for now. */
export type JobSource = () => Iterable<JobSample>;

/** A job that needs attention. Plain data, on the wire between nodes. */
export interface JobTrouble {
  /** A {@linkcode JobName}, possibly of a newer release. */
  readonly job: string;
  readonly state: "failing" | "stalled";
  readonly durationMs: number;
  /** The subject that has been affected longest, and the number of others. */
  readonly subject?: string;
  readonly otherCount: number;
  /** The last error. It may name keys and paths. */
  readonly reason?: string;
}

/** Time between two samples. */
export const jobSampleMs = 5_000;

const reasonLengthMax = 500;

/** A job that had work or a failure in the last sample. */
interface Observed extends JobState {
  readonly job: JobName;
  readonly subject: string | undefined;
  readonly failingSinceMs: number;
  readonly unchangedSinceMs: number;
}

/** Watches jobs from its creation until `stop`. */
export class JobMonitor extends PeriodicTask {
  readonly #clock: Clock;
  readonly #failureMs: number;
  readonly #sources: JobSource[] = [];
  #observed = new Map<string, Observed>();
  #troubles: readonly JobTrouble[] = [];

  constructor(clock: Clock, election: ElectionSetting = {}) {
    super({ clock, periodMs: jobSampleMs, run: () => this.sample() });
    this.#clock = clock;
    this.#failureMs = electionWaitMs(election, jobFailureMs);
  }

  /** As of the last sample; at most one for each job and state. */
  get troubles(): readonly JobTrouble[] {
    return this.#troubles;
  }

  add(source: JobSource): void {
    this.#sources.push(source);
  }

  /** Returns the last error of any of some jobs, however recent. */
  lastErrorOf(jobs: readonly JobName[]): string | undefined {
    return this.#observed.values().find(({ job, failure }) => failure && jobs.includes(job))
      ?.failure;
  }

  /** Samples all jobs now. */
  sample(): void {
    const nowMs = this.#clock.monotonicMs();
    const observed = new Map<string, Observed>();
    for (const source of this.#sources) {
      for (const [job, state, subject] of source()) {
        const { failure, position, needsOperator } = state ?? {};
        if (failure === undefined && position === undefined) continue;
        const key = `${job} ${subject}`;
        const last = this.#observed.get(key);
        const isUnchanged = last !== undefined && last.position === position;
        observed.set(key, {
          ...{ job, subject, failure, position, needsOperator },
          failingSinceMs: last?.failure === undefined ? nowMs : last.failingSinceMs,
          unchangedSinceMs: isUnchanged ? last.unchangedSinceMs : nowMs,
        });
      }
    }
    this.#observed = observed;
    const troubles = [...observed.values()].flatMap((one) =>
      troubleOf(one, { nowMs, failureMs: this.#failureMs }) ?? []
    )
      .sort((left, right) => right.durationMs - left.durationMs);
    const groups = Map.groupBy(troubles, ({ job, state }) => `${job} ${state}`);
    this.#troubles = [...groups.values()].map((all) => ({ ...all[0], otherCount: all.length - 1 }));
  }
}

function troubleOf(
  observed: Observed,
  { nowMs, failureMs }: { readonly nowMs: number; readonly failureMs: number },
): JobTrouble | undefined {
  const { job, subject, failure, position } = observed;
  const common = { job, subject, otherCount: 0, reason: failure?.slice(0, reasonLengthMax) };
  const failingMs = Math.round(nowMs - observed.failingSinceMs);
  if (failure !== undefined && (failingMs >= failureMs || observed.needsOperator)) {
    return { ...common, state: "failing", durationMs: failingMs };
  }
  const unchangedMs = Math.round(nowMs - observed.unchangedSinceMs);
  const { stallMs = Infinity } = backgroundJobs[job];
  if (position === undefined || unchangedMs < stallMs) return undefined;
  return { ...common, state: "stalled", durationMs: unchangedMs };
}

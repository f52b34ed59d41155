/**
 * Chooses the next job of a sweep, so that repeated sweeps run every job and never repeat a seed.
 *
 * @module
 */
import { createHash } from "node:crypto";

/** What a job reports. */
export interface JobResult {
  /** A command that repeats each failure. Empty if the job passed. */
  readonly replays: readonly string[];
  /** What ran, such as "40 of 250 cases". */
  readonly covered: string;
  readonly output: string;
}

/** Work for one core. */
export interface Job {
  /** Identifies it from one sweep to the next. */
  readonly name: string;
  /** The expected duration, until one is measured. */
  readonly seconds: number;
  /** @param seed Increases by one with each run that passes. */
  run(seed: number, signal: AbortSignal): Promise<JobResult>;
}

/** Jobs of one kind. */
export interface Track {
  readonly name: string;
  /** Its part of the time, relative to the other tracks. */
  readonly weight: number;
  /** True if each run has new cases, so that a job may run several times in a sweep. */
  readonly isEndless?: boolean;
  readonly jobs: readonly Job[];
}

/** What is kept between sweeps. */
export interface RotationState {
  /** The first seed of each job. It also shuffles the jobs that have never run. */
  readonly seed: number;
  /** The number of jobs that have ended, which serves as a clock. */
  turn: number;
  readonly jobs: Record<string, JobHistory | undefined>;
}

interface JobHistory {
  readonly passCount: number;
  /** When it last ended; -1 after a failure, so that the next sweep starts with it. */
  readonly turn: number;
  readonly seconds: number;
}

/** A job is unfinished if it was stopped at the end of the jobs' time. */
export type JobOutcome = "passed" | "failed" | "unfinished";

/** A job that has started. */
export interface Assignment {
  readonly track: Track;
  readonly job: Job;
  readonly seed: number;
  readonly expectedSeconds: number;
}

/** The schedule of one sweep. It updates the state that it is given. */
export class Rotation {
  readonly #state: RotationState;
  /** For each track, the time that it has used or been granted, and its waiting jobs, least recently run first. */
  readonly #queues = new Map<Track, { seconds: number; jobs: Job[] }>();
  readonly #jobSecondsMax: number;

  /** @param options.jobSecondsMax Longer jobs are left to a longer sweep. */
  constructor(
    tracks: readonly Track[],
    { state, jobSecondsMax }: { readonly state: RotationState; readonly jobSecondsMax: number },
  ) {
    this.#state = state;
    this.#jobSecondsMax = jobSecondsMax;
    for (const track of tracks) {
      const jobs = track.jobs.filter((job) => !this.isTooLong(job)).map((job) => ({
        job,
        turn: this.#historyOf(job).turn,
        rank: createHash("sha256").update(`${state.seed} ${job.name}`).digest().readUInt32BE(),
      })).sort((a, b) => a.turn - b.turn || a.rank - b.rank).map(({ job }) => job);
      this.#queues.set(track, { seconds: 0, jobs });
    }
  }

  /** The time that the ended jobs have used, and that the running ones are expected to use. */
  get grantedSeconds(): number {
    return this.#queues.values().reduce((sum, { seconds }) => sum + seconds, 0);
  }

  /** Returns a job that fits into the time, from the track that is furthest behind its part. */
  take(secondsLeft: number): Assignment | undefined {
    const queues = [...this.#queues].sort(([a, x], [b, y]) =>
      x.seconds / a.weight - y.seconds / b.weight
    );
    for (const [track, queue] of queues) {
      const index = queue.jobs.findIndex((job) => this.secondsOf(job) <= secondsLeft);
      if (index < 0) continue;
      const [job] = queue.jobs.splice(index, 1);
      const { passCount, seconds } = this.#historyOf(job);
      queue.seconds += seconds;
      return { track, job, seed: this.#state.seed + passCount, expectedSeconds: seconds };
    }
    return undefined;
  }

  /** Records the end of a job. Unless it passed, a later sweep repeats it with the same seed. */
  finish(
    { track, job, expectedSeconds }: Assignment,
    { outcome, seconds }: { readonly outcome: JobOutcome; readonly seconds: number },
  ): void {
    const before = this.#historyOf(job);
    this.#state.jobs[job.name] = {
      passed: { passCount: before.passCount + 1, turn: ++this.#state.turn, seconds },
      failed: { ...before, turn: -1 },
      unfinished: { ...before, seconds: Math.max(before.seconds, seconds) },
    }[outcome];
    const queue = this.#queues.get(track);
    if (queue === undefined) throw new Error(`Unknown track ${track.name}`);
    queue.seconds += seconds - expectedSeconds;
    if (track.isEndless && outcome === "passed") queue.jobs.push(job);
  }

  /** Tells whether a job has passed in this sweep or an earlier one. */
  hasPassed(job: Job): boolean {
    return this.#historyOf(job).passCount > 0;
  }

  /** Tells whether a job needs a longer sweep. */
  isTooLong(job: Job): boolean {
    return this.secondsOf(job) > this.#jobSecondsMax;
  }

  /** Returns the expected duration of a job. */
  secondsOf(job: Job): number {
    return this.#historyOf(job).seconds;
  }

  #historyOf({ name, seconds }: Job): JobHistory {
    return this.#state.jobs[name] ?? { passCount: 0, turn: 0, seconds };
  }
}

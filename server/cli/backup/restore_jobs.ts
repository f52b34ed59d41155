/**
 * Turns the differences between the keys of queues into differences between their jobs, for a live restore.
 *
 * A job that has moved since the target appears twice: its old key as deleted, and its present key as new. It is
 * neither, and is left alone. The two keys can be far apart, so jobs are decided after all keys have been compared.
 *
 * @module
 */
import {
  isCompanion,
  isRunning,
  type JobCopy,
  renamedCompanion,
} from "../../queues/formats/job_copy.ts";
import { roleInType, withoutRoleType } from "../../queues/formats/role_type.ts";
import { JobCopier, jobIn, recordIn, takenAmong } from "../support/job_copier.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Difference } from "./differences.ts";

/** The differences that are decided together. */
const groupCountMax = 1_000;
const groupLengthMax = 4 * 1_048_576;

export class JobRestore {
  readonly #client: ServerCalls;
  readonly #covers: (queue: string) => boolean;
  readonly #deletesNew: boolean;
  #copier: JobCopier | undefined;

  /** @param options.covers Tells whether the restore compares all keys of a queue. */
  constructor(
    client: ServerCalls,
    options: { readonly covers: (queue: string) => boolean; readonly deletesNew: boolean },
  ) {
    this.#client = client;
    this.#covers = options.covers;
    this.#deletesNew = options.deletesNew;
  }

  /** Whether a difference needs `decide`. */
  get hasJobs(): boolean {
    return this.#copier !== undefined;
  }

  /** Returns a difference with its `job`, if it has one; undefined for a record or a marker, which follows its item. */
  note(difference: Difference): Difference | undefined {
    const { keyBase64, value, present, skipped } = difference;
    const key = atob(keyBase64);
    if (value !== undefined && isCompanion(key, value.contentType)) {
      const record = recordIn(value);
      if (record !== undefined) this.#open().noteRecord(renamedCompanion(key), record);
      return undefined;
    }
    if (present !== undefined && isCompanion(key, present.contentType)) return undefined;
    if (roleInType(value ?? {}) === "receipt") this.#open().noteReceipt(key);
    const copy = copyIn(difference);
    if (copy !== undefined) this.#open().noteJob(copy);
    const stored = value ?? present;
    const job = stored && jobIn(key, stored);
    if (job === undefined) return difference;
    const copier = this.#open();
    if (difference.kind !== "new") copier.noteJob(job);
    return skipped === undefined ? { ...difference, job } : difference;
  }

  /** Yields the differences that `note` returned, each job either skipped or with its other writes. */
  async *decide(differences: AsyncIterable<Difference>): AsyncGenerator<Difference> {
    let group: Difference[] = [];
    let length = 0;
    for await (const difference of differences) {
      length += difference.value?.valueBase64.length ?? 0;
      if (group.push(difference) < groupCountMax && length < groupLengthMax) continue;
      yield* await this.#decide(group);
      [group, length] = [[], 0];
    }
    yield* await this.#decide(group);
  }

  [Symbol.dispose](): void {
    this.#copier?.[Symbol.dispose]();
  }

  #open(): JobCopier {
    return this.#copier ??= new JobCopier(this.#client);
  }

  /** A copy is restored as an ordinary key, unless it has been taken since. */
  async #withTakenAsJobs(group: readonly Difference[]): Promise<Difference[]> {
    const copies = group.filter((one) => one.job === undefined && mayBeJob(one));
    const taken = await takenAmong(this.#client, copies.map(({ keyBase64 }) => atob(keyBase64)));
    return group.map((one) => taken.has(atob(one.keyBase64)) ? { ...one, job: copyIn(one) } : one);
  }

  async #decide(given: readonly Difference[]): Promise<Difference[]> {
    const group = await this.#withTakenAsJobs(given);
    const copier = this.#open();
    const jobsOf = (isNew: boolean): JobCopy[] =>
      group.flatMap(({ kind, job }) => (kind === "new") === isNew && job || []);
    const copies = (await copier.planCopies(jobsOf(false))).values();
    const deletions = (this.#deletesNew ? await copier.planDeletions(jobsOf(true)) : []).values();
    const now = Date.now() * 1_000;
    return group.flatMap((difference): Difference | [] => {
      const { job } = difference;
      if (job === undefined) return difference;
      if (difference.kind !== "new") {
        const writes = copies.next().value;
        // The key may have been taken when it was compared, by a job that has finished since.
        const isAbsent = writes !== undefined &&
          (difference.now === null || copier.hasReceipt(atob(difference.keyBase64)));
        return isAbsent ? { ...difference, writes } : { ...difference, skipped: "existingJobs" };
      }
      const writes = deletions.next().value;
      // Its old key has been counted.
      if (copier.isInSource(job)) return [];
      if (!this.#deletesNew) return difference;
      if (!this.#covers(job.queue)) return { ...difference, skipped: "undecidedJobs" };
      return isRunning(job, now)
        ? { ...difference, skipped: "runningJobs" }
        : { ...difference, writes };
    });
  }
}

/** Tells whether `decide` settles what becomes of a difference. */
export function mayBeJob({ job, skipped, value }: Difference): boolean {
  return job !== undefined || (skipped === undefined && roleInType(value ?? {}) === "copy");
}

/** Returns the job that the old value stands for, if it was a copy. */
function copyIn({ keyBase64, value }: Difference): JobCopy | undefined {
  const isCopy = value !== undefined && roleInType(value) === "copy";
  return isCopy ? jobIn(atob(keyBase64), withoutRoleType(value)) : undefined;
}

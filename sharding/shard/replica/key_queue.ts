/**
 * Keeps the writes of one batch to one key in order.
 *
 * A write takes its {@linkcode Turn} before its first stage. Only the first unfinished write of a queue may go to the
 * leader, and the others wait here. So any stage may delay or retry a write without regard to order.
 *
 * By itself, that would cost a hot key one commit per write. So when the first write enters a log, or a call to the
 * leader, it opens a {@linkcode Pipeline}, through which the queue sends the following writes directly behind it.
 *
 * ```
 * finished … │ head │ pipelined … │ waiting, or still in an earlier stage …
 * ```
 *
 * @module
 */
import type { AppliedResult } from "../model/command_result.ts";
import { ShardError, type ShardErrorCode } from "../model/errors.ts";
import { noLeader } from "../model/failures.ts";

/**
 * Synchronously appends a write behind the previous one. It returns:
 *
 *  - undefined if it cannot take the write, which closes the pipeline;
 *  - a promise of the write's result;
 *  - a promise of undefined if the write had no effect, and must run again at the head of the queue.
 *
 * If an earlier write of the pipeline has to be retried, a later one must not be applied.
 */
export type Pipeline<Write> = (write: Write) => Promise<AppliedResult | undefined> | undefined;

/** Returns the error with which later writes fail after one has failed; undefined if they may run. */
export type FailurePolicy = (failure: unknown) => Error | undefined;

/** The state of one write in its queue. */
interface Slot<Write> {
  isFinished: boolean;
  /** Set if its failure forbids all later writes: the error that they get. */
  barrier?: Error;
  /** Set while it waits for earlier writes to be submitted. */
  submit?: () => void;
  /** Set while it waits. Without `write`, it cannot be pipelined. */
  waiter?: {
    readonly write: Write | undefined;
    resolve(result?: Promise<AppliedResult | undefined>): void;
  };
}

/** The position of a write in its queue. */
export interface Turn<Write> {
  /**
   * Calls `submit` once every earlier write has been submitted or has finished. A write pause waits for the writes
   * that have passed the serving gate, so none of them may wait for one that the gate still holds back.
   */
  submitInOrder<Result>(submit: () => Promise<Result>): Promise<Result>;
  /** Returns whether all earlier writes have finished, and none of them forbids this one. */
  mayStart(): boolean;
  /** Returns whether later writes are in the queue. */
  hasSuccessors(): boolean;
  /**
   * Waits until the caller may start the write. Rejects if the {@linkcode FailurePolicy} forbids that.
   *
   * @param write Allows the queue to send the write through a pipeline meanwhile.
   * @returns The result if it was pipelined, and undefined if the caller must start it.
   */
  wait(write?: Write): Promise<AppliedResult | undefined>;
  /** Lets the following writes use a pipeline that this one has entered. */
  openPipeline(pipeline: Pipeline<Write>): void;
}

/** The writes of one batch to one key. */
export class KeyQueue<Write> {
  readonly #policy: FailurePolicy | undefined;
  readonly #slots: Slot<Write>[] = [];
  /** The position of the first unfinished write. */
  #head = 0;
  /** The position of the first write that has neither been submitted nor finished. */
  #submittedEnd = 0;
  /** The error for all remaining writes, once a finished one has forbidden them. */
  #barrier: Error | undefined;
  #pipeline: Pipeline<Write> | undefined;
  /** The position of the next write for the pipeline. */
  #pipelineEnd = 0;

  /** @param policy By default, a failure does not affect later writes. */
  constructor(policy?: FailurePolicy) {
    this.#policy = policy;
  }

  /** Adds a write to the queue, and calls `start` at once. The write is finished when that has settled. */
  async run<Result>(start: (turn: Turn<Write>) => Promise<Result>): Promise<Result> {
    const slot: Slot<Write> = {
      isFinished: false,
      barrier: undefined,
      submit: undefined,
      waiter: undefined,
    };
    const position = this.#slots.push(slot) - 1;
    try {
      return await start({
        submitInOrder: (submit) => this.#submitInOrder(position, submit),
        mayStart: () => position === this.#head && this.#barrier === undefined,
        hasSuccessors: () => position < this.#slots.length - 1,
        wait: (write) => this.#wait(position, write),
        openPipeline: (pipeline) => this.#openPipeline(position, pipeline),
      });
    } catch (failure) {
      slot.barrier = this.#policy?.(failure);
      throw failure;
    } finally {
      slot.isFinished = true;
      this.#advanceHead();
      this.#fillPipeline();
      this.#submitReady();
    }
  }

  #submitInOrder<Result>(position: number, submit: () => Promise<Result>): Promise<Result> {
    if (position < this.#submittedEnd) return submit();
    const { promise, resolve } = Promise.withResolvers<Result>();
    this.#slots[position].submit = () => resolve(Promise.try(submit));
    this.#submitReady();
    return promise;
  }

  #submitReady(): void {
    while (this.#submittedEnd < this.#slots.length) {
      const slot = this.#slots[this.#submittedEnd];
      const { submit, isFinished } = slot;
      if (submit === undefined && !isFinished) return;
      this.#submittedEnd++;
      slot.submit = undefined;
      submit?.();
    }
  }

  async #wait(position: number, write: Write | undefined): Promise<AppliedResult | undefined> {
    while (position > this.#head) {
      const { promise, resolve } = Promise.withResolvers<AppliedResult | undefined>();
      this.#slots[position].waiter = { write, resolve };
      this.#fillPipeline();
      const result = await promise;
      if (result !== undefined) return result;
      // It is now the head, or a pipeline has handed it back. Another pipeline would do the same.
      write = undefined;
    }
    if (this.#barrier !== undefined) throw this.#barrier;
    return undefined;
  }

  /** Moves the head past the finished writes, and wakes the next one. */
  #advanceHead(): void {
    while (this.#slots.at(this.#head)?.isFinished) {
      this.#barrier ??= this.#slots[this.#head].barrier;
      this.#head++;
    }
    const first = this.#slots.at(this.#head);
    if (first?.waiter === undefined) return;
    first.waiter.resolve();
    first.waiter = undefined;
  }

  #openPipeline(position: number, pipeline: Pipeline<Write>): void {
    this.#pipeline = pipeline;
    this.#pipelineEnd = position + 1;
    this.#fillPipeline();
  }

  /** Pipelines consecutive waiting writes. It stops at one that is still in an earlier stage. */
  #fillPipeline(): void {
    if (this.#barrier !== undefined) return;
    for (; this.#pipeline && this.#pipelineEnd < this.#slots.length; this.#pipelineEnd++) {
      const slot = this.#slots[this.#pipelineEnd];
      if (slot.isFinished && slot.barrier === undefined) continue;
      if (slot.waiter?.write === undefined) return;
      const result = this.#pipeline(slot.waiter.write);
      if (result === undefined) {
        this.#pipeline = undefined;
        return;
      }
      slot.waiter.resolve(result);
      slot.waiter = undefined;
    }
  }
}

const transientCodes: ReadonlySet<ShardErrorCode> = new Set([
  "no_leader",
  "contended",
  "overloaded",
  "deadline_exceeded",
  "repairing",
  "stopped",
  "read_only",
  "standby",
]);

/**
 * The {@linkcode FailurePolicy} of a batch with an idempotency key. The client's retry applies only the writes that have
 * failed, so they would be out of order if later ones had succeeded.
 */
export function failAfterTransient(failure: unknown): Error | undefined {
  if (!(failure instanceof ShardError)) return undefined;
  // The later writes are not in doubt, because they have not run.
  if (failure.code === "outcome_unknown") return noLeader(failure);
  return transientCodes.has(failure.code) ? failure : undefined;
}

/**
 * One delivery of a job, from its take to its acknowledgment or release.
 *
 * Each extension changes the delivery's ID, so the requests that name it run one at a time, each with all its retries.
 * An extension with an unknown outcome is repeated with its `Idempotency-Key` before the next request, which reveals
 * the current ID.
 *
 * @module
 */
import type { Timed } from "../connection/connection.ts";
import { AnkyloError, refusal, timedOut } from "../core/errors.ts";
import { classified, failureOf, isFinal } from "../core/failures.ts";
import { host } from "../core/host.ts";
import type { Extension, QueueCalls } from "./queue_calls.ts";
import { now, waitAtMost } from "../core/time.ts";
import type { Duration, Releasing } from "../types.ts";

/** Is told what a commit has found out about a delivery. */
export interface DeliveryObserver {
  onAcknowledged(): void;
  onLost(error: AnkyloError): void;
}

/** The delivery behind each job and leased item that a program holds. */
export const deliveries: WeakMap<object, Delivery> = new WeakMap();

const notSentMessage = "Request timed out behind an earlier request for the same job";

/** Sends the requests of a delivery with its current ID. */
export class Delivery {
  readonly calls: QueueCalls;
  /** Set once a commit has acknowledged it. */
  isAcknowledged = false;
  /** Set once its worker has given it up. Commits that were not yet sent then fail. */
  isInterrupted = false;
  /** Set while a commit that acknowledges it is being built. */
  isCommitUnsent = false;
  /** The error of its last commit, unless that is a result which a handler may accept, such as a conflict. */
  commitError: unknown;
  readonly #observer: DeliveryObserver | undefined;
  /** Holds the current ID. Extensions update it in place, since programs read it. */
  #item: { readonly id: string };
  /** Resolves when the last request in line has ended. */
  #last: Promise<void> | undefined;
  /** The last extension, while its outcome is unknown. */
  #extension: Extension | undefined;
  #commitCount = 0;
  #isCommitInDoubt = false;

  constructor(calls: QueueCalls, item: { readonly id: string }, observer?: DeliveryObserver) {
    this.calls = calls;
    this.#item = item;
    this.#observer = observer;
  }

  /** Runs a commit that acknowledges deliveries. Their IDs do not change while `send` runs. */
  static commit<Result>(
    acks: ReadonlyMap<Delivery, number>,
    options: Timed,
    send: () => Promise<Result>,
  ): Promise<Result> {
    const all = [...acks.keys()];
    for (const one of all) {
      one.isCommitUnsent = false;
      one.commitError = undefined;
      one.#commitCount++;
    }
    return Delivery.#exclusively(all, options, async () => {
      const failedAcks = [...acks].flatMap(([one, at]) => one.isInterrupted ? [at] : []);
      if (failedAcks.length > 0) {
        const detail = "Cannot commit: the worker has aborted the job";
        throw refusal(409, "delivery_lost", detail, { failedAcks });
      }
      const result = await send();
      for (const one of all) {
        one.isAcknowledged = true;
        one.#observer?.onAcknowledged();
      }
      return result;
    }).catch((error) => {
      for (const [one, at] of acks) one.#noteFailedCommit(error, { at, options });
      throw error;
    }).finally(() => all.forEach((one) => one.#commitCount--));
  }

  get id(): string {
    return this.#item.id;
  }

  /** True while a commit is in progress. Extensions wait for it. */
  get isCommitting(): boolean {
    return this.#commitCount > 0;
  }

  /** True if a commit is unsent, is in progress, was refused, or has ended with an unknown outcome. */
  get hasUnresolvedCommit(): boolean {
    return this.isCommitUnsent || this.isCommitting || this.#isCommitInDoubt ||
      this.commitError !== undefined;
  }

  /** Returns the new ID. @throws {AnkyloError} `gone`. */
  extend(lease: Duration | undefined, options: Timed): Promise<string> {
    return Delivery.#exclusively([this], options, async (timed) => {
      if (this.isAcknowledged) {
        const message = "Cannot extend the lease: the job was acknowledged";
        throw new AnkyloError("gone", message, { code: "not_found" });
      }
      timed.signal?.throwIfAborted();
      const idempotencyKey = host.randomWords(4).join("-");
      await this.#sendExtension({ id: this.id, lease, idempotencyKey }, timed);
      return this.id;
    });
  }

  /** Returns false if the delivery had already ended. */
  ack(options: Timed, sender: Pick<QueueCalls, "ack"> = this.calls): Promise<boolean> {
    // A worker's usual case.
    if (!this.#last && !this.#extension) return sender.ack(this.id, options);
    return Delivery.#exclusively(
      [this],
      options,
      async (timed) => !this.isAcknowledged && await this.calls.ack(this.id, timed),
    );
  }

  /** Returns false if the delivery had already ended. */
  release(options: Releasing & Timed): Promise<boolean> {
    return Delivery.#exclusively(
      [this],
      options,
      async ({ endsAt }) =>
        !this.isAcknowledged && await this.calls.release(this.id, { ...options, endsAt }),
    );
  }

  /** Runs a request after the earlier ones. It joins all lines at once, so two commits cannot deadlock. */
  static #exclusively<Result>(
    all: readonly Delivery[],
    options: Timed,
    request: (options: Timed) => Promise<Result>,
  ): Promise<Result> {
    const earlier = all.flatMap((one) => one.#last ?? []);
    const result = (async () => {
      const timed = { ...options, endsAt: all[0].calls.connection.endOf(options) };
      if (earlier.length > 0) await waitFor(Promise.all(earlier), timed);
      const inDoubt = all.filter((one) => one.#extension);
      for (const one of inDoubt) await one.#resolveExtension(timed);
      return await request(timed);
    })();
    const last: Promise<void> = Promise.allSettled([...earlier, result]).then(() => {
      for (const one of all) if (one.#last === last) one.#last = undefined;
    });
    for (const one of all) one.#last = last;
    return result;
  }

  async #sendExtension(extension: Extension, options: Timed): Promise<void> {
    const isRepeated = this.#extension === extension;
    this.#extension = extension;
    try {
      const kept = await this.calls.extend(extension, options);
      this.#item = Object.isFrozen(this.#item) ? kept : Object.assign(this.#item, kept);
      this.#extension = undefined;
    } catch (error) {
      // A refusal of access says nothing about an earlier request.
      const isSettled = isFinal(error) && !(isRepeated && failureOf(error).remedy === "access");
      if (isSettled && !options.signal?.aborted) this.#extension = undefined;
      throw error;
    }
  }

  /** After a refusal the ID is unchanged, and the next request finds out whether it is still valid. */
  async #resolveExtension(options: Timed): Promise<void> {
    try {
      if (this.#extension) await this.#sendExtension(this.#extension, options);
    } catch (cause) {
      options.signal?.throwIfAborted();
      if (!this.#extension) return;
      const { kind, endpoints } = failureOf(cause);
      if (isFinal(cause)) throw cause;
      throw classified(new AnkyloError("unavailable", notSentMessage, undefined, cause), kind, {
        endpoints,
      });
    }
  }

  #noteFailedCommit(error: unknown, { at, options }: { at: number; options: Timed }): void {
    const { kind, remedy, isInDoubt } = failureOf(error);
    if (remedy !== "none" && kind !== "forbidden") this.commitError = error;
    if (!(error instanceof AnkyloError) || isInDoubt || options.signal?.aborted) {
      this.#isCommitInDoubt = true;
    } else if (error.problem?.code === "delivery_lost" && !this.isAcknowledged) {
      const { failedAcks } = error.problem;
      if (!Array.isArray(failedAcks) || failedAcks.includes(at)) this.#observer?.onLost(error);
    }
  }
}

/** Waits for earlier requests within the limits of a call. */
async function waitFor(
  earlier: Promise<unknown>,
  { signal, endsAt }: Timed & { readonly endsAt: number },
): Promise<void> {
  const isDone = await waitAtMost(endsAt - now(), { work: earlier, signals: [signal] });
  signal?.throwIfAborted();
  if (!isDone) throw timedOut(notSentMessage);
}

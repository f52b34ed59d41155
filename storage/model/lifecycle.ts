/**
 * The lifecycle of an engine: it is open until it fails or is closed, and refuses all work from then on.
 *
 * A failed sync must stop the installs of both background lanes: the next sync of the directory
 * could succeed without making anything durable.
 *
 * @module
 */
import { StorageError } from "./errors.ts";

export type Signal = Pick<Lifecycle, "progress" | "notify">;

/** State of one engine, and a signal for callers that wait for its background work. */
export class Lifecycle {
  /** Called at each `fail`. The engine stops its parts and ends the process. */
  onFailure: (error: unknown) => void = () => {};
  readonly #shared: Signal | undefined;
  #refusal: StorageError | undefined;
  #progress = Promise.withResolvers<void>();

  /** @param shared Is notified whenever this one is. */
  constructor(shared?: Signal) {
    this.#shared = shared;
  }

  /** The reason why the engine refuses work; undefined while it is open. */
  get refusal(): StorageError | undefined {
    return this.#refusal;
  }

  /** Resolves when a job in the background has ended, or the engine has. */
  get progress(): Promise<void> {
    return this.#progress.promise;
  }

  /** Throws `closed` unless the engine is open. */
  check(): void {
    if (this.#refusal !== undefined) throw repeated(this.#refusal);
  }

  /** Wakes all that wait for `progress`. */
  notify(): void {
    const { resolve } = this.#progress;
    this.#progress = Promise.withResolvers<void>();
    resolve();
    this.#shared?.notify();
  }

  close(): void {
    this.#refusal ??= new StorageError("closed", "Cannot use the engine: it was closed");
    this.notify();
  }

  /** Ends the engine for a failure that nothing can go on from. */
  fail(error: unknown): void {
    const reason = error instanceof Error ? error.message : String(error);
    const message = `Cannot use the engine: it has failed: ${reason}`;
    this.#refusal = new StorageError("closed", message, { cause: error });
    this.notify();
    this.onFailure(error);
  }
}

/** Returns a failure as a new error: one that is thrown many times has a stack each time. */
export function repeated(failure: StorageError): StorageError {
  const { code, message, oldestVersion } = failure;
  return new StorageError(code, message, { cause: failure, oldestVersion });
}

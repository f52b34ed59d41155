/**
 * The CompactionExecutor of production: merges in a Worker, so that requests do not wait.
 *
 * The thread is started by `warmUp` or for the first job, and lives until `close`, with the permissions of the
 * process. When it dies, the running job is rejected and the next one starts another thread.
 *
 * Invariant: at most one job is at the thread.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { brokenInvariant, hasRoomForThread, invariant } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import type { CompactionJob, CompactionOutcome } from "../merge/compaction.ts";
import { CompactionQueue } from "../merge/executor.ts";
import type { CompactionMessage, CompactionReply } from "./thread_worker.ts";

const threadModule = new URL("./thread_worker.ts", import.meta.url);
/** Time between two attempts to start a thread while connections have taken all file descriptors. */
const shortageMs = 20;

/** A `CompactionExecutor` with a thread of its own. */
export class WorkerCompactionExecutor extends CompactionQueue {
  readonly #entry: URL;
  #worker: Worker | undefined = undefined;
  /** Messages for a thread that cannot start yet. */
  readonly #unsent: CompactionMessage[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined = undefined;
  #running: PromiseWithResolvers<CompactionOutcome> | undefined = undefined;

  /** @param entry The thread's module; tests give one that dies. */
  constructor(entry: URL = threadModule) {
    super();
    this.#entry = entry;
  }

  /** True if the process may start the thread: for that it has to read a file of this package. */
  static get isPermitted(): boolean {
    if (threadModule.protocol !== "file:") return true;
    const path = fileURLToPath(threadModule);
    return Deno.permissions.querySync({ name: "read", path }).state === "granted";
  }

  /** Starts the thread, which blocks the caller for about 25 ms and takes about 30 MB. */
  warmUp(): void {
    if (!this.isClosed && this.#hasDescriptors()) {
      this.#worker ??= this.#startThread();
    }
  }

  protected override start(job: CompactionJob): Promise<CompactionOutcome> {
    invariant(this.#running === undefined, "The compaction thread has one job at a time");
    const running = Promise.withResolvers<CompactionOutcome>();
    this.#running = running;
    this.#send(job);
    return running.promise;
  }

  protected override liftStarted(): void {
    this.#send("lift");
  }

  protected override hurryStarted(): void {
    this.#send("hurry");
  }

  protected override stop(reason: StorageError): void {
    clearTimeout(this.#timer);
    this.#unsent.length = 0;
    this.#worker?.terminate();
    this.#worker = undefined;
    this.#running?.reject(reason);
    this.#running = undefined;
  }

  #send(message: CompactionMessage): void {
    if (this.#running === undefined) return;
    this.#unsent.push(message);
    this.#deliver();
  }

  /** Hands messages to the thread. Starts it if there is none. */
  #deliver(): void {
    clearTimeout(this.#timer);
    // The runtime ends the process if a thread finds no file descriptor at its start.
    if (this.#worker === undefined && !this.#hasDescriptors()) {
      this.#timer = setTimeout(() => this.#deliver(), shortageMs);
      return;
    }
    this.#worker ??= this.#startThread();
    for (const message of this.#unsent.splice(0)) this.#worker.postMessage(message);
  }

  #hasDescriptors(): boolean {
    return this.#entry.protocol !== "file:" || hasRoomForThread(fileURLToPath(this.#entry));
  }

  #startThread(): Worker {
    const worker = new Worker(this.#entry, { type: "module", name: "compaction" });
    worker.onmessage = (event: MessageEvent<CompactionReply>) => this.#settle(event.data);
    worker.onerror = (event) => {
      // Otherwise it would end the process as an unhandled error.
      event.preventDefault();
      const message = `Cannot merge: the compaction thread died: ${event.message}`;
      this.stop(new StorageError("io", message));
    };
    return worker;
  }

  #settle(reply: CompactionReply): void {
    const running = this.#running;
    invariant(running !== undefined, "An answer of the compaction thread has its job");
    this.#running = undefined;
    if (reply.ok) running.resolve(reply.outcome);
    else if (reply.code === undefined) running.reject(brokenInvariant(reply.message));
    else running.reject(new StorageError(reply.code, reply.message));
  }
}

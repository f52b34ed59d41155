/**
 * A system that follows a prefix with the recipe "Recover a watch", and records what it receives.
 *
 * @module
 */
import type { Change } from "../../../client/mod.ts";
import type { Copy } from "../../examples/recipe_module.ts";

/** Its state survives a restart of the program. */
export class Consumer implements Copy {
  /** The values that each key has had since the last rebuild. */
  readonly values = new Map<string, unknown[]>();
  buildCount = 0;
  /** Each change waits for this. */
  stall: Promise<void> | undefined;
  #cursor: string | undefined;
  #stopping = new AbortController();
  #running: Promise<void> | undefined;
  readonly #run: (copy: Copy, signal: AbortSignal) => Promise<void>;

  constructor(run: (copy: Copy, signal: AbortSignal) => Promise<void>) {
    this.#run = run;
  }

  start(): void {
    this.#stopping = new AbortController();
    this.#running = this.#run(this, this.#stopping.signal);
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  loadCursor(): Promise<string | undefined> {
    return Promise.resolve(this.#cursor);
  }

  saveCursor(cursor: string | undefined): Promise<void> {
    this.#cursor = cursor;
    return Promise.resolve();
  }

  async apply(change: Change): Promise<void> {
    await this.stall;
    const key = change.key ?? "";
    this.values.set(key, [
      ...this.values.get(key) ?? [],
      change.type === "set" ? change.value : change.type,
    ]);
  }

  clear(): Promise<void> {
    this.buildCount++;
    this.values.clear();
    return Promise.resolve();
  }
}

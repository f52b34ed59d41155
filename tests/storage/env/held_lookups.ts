/**
 * A resolver whose lookups end when the test says so.
 *
 * @module
 */
import type { Lookup } from "../../../storage/env/mod.ts";

/** Records lookups and keeps them running. */
export class HeldLookups {
  readonly #running: { hostname: string; end(result: readonly string[] | Error): void }[] = [];

  readonly lookup: Lookup = (hostname) =>
    new Promise((resolve, reject) => {
      const end = (result: readonly string[] | Error): void =>
        result instanceof Error ? reject(result) : resolve(result);
      this.#running.push({ hostname, end });
    });

  /** The name of each running lookup. */
  get names(): string[] {
    return this.#running.map(({ hostname }) => hostname);
  }

  /** Ends the lookups that are running now, of one name or of all, and lets their callers react. */
  async end(result: readonly string[] | Error, hostname?: string): Promise<void> {
    for (const running of [...this.#running]) {
      if (hostname !== undefined && running.hostname !== hostname) continue;
      this.#running.splice(this.#running.indexOf(running), 1);
      running.end(result);
    }
    await settled();
  }
}

/** Resolves after all pending promise reactions. */
export function settled(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

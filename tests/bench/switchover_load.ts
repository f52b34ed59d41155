/**
 * The application of the switchover benchmark: writes at a fixed arrival rate, a lock and a watch, all in the real
 * client with its default timeout.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../client/mod.ts";

/** The prefix of the indexed documents. */
export const documentPrefix = "bench/doc/";

const prefix = `${documentPrefix}new/`;
const drainMsMax = 20_000;

/** Returns a document with the indexed fields `id` and `group`. */
export function documentOf(id: number, paddingLength: number): object {
  const padding = crypto.getRandomValues(new Uint8Array(paddingLength * 3 / 4)).toBase64();
  return { id, group: id % 100, padding };
}

/** A running load. */
export class SwitchoverLoad {
  /** The time of each acknowledgement, in order. */
  readonly acknowledgedAtMs: number[] = [];
  /** The messages of all errors. */
  readonly errors: Set<string> = new Set();
  readonly #db: Client;
  readonly #keys: string[] = [];
  readonly #watched = new Set<string>();
  readonly #counts = { "failed calls": 0, "lost locks": 0, "repeated events": 0 };
  #running: Promise<unknown> = Promise.resolve();
  #isStopped = false;

  /** @param db A client of both clusters, which is closed with the load. */
  constructor(db: Client) {
    this.#db = db;
  }

  async start(writesPerSecond: number): Promise<void> {
    const from = await this.#db.set("bench/started", true);
    this.#watch(from).catch((error) => this.#fail("failed calls", error));
    this.#running = Promise.all([this.#holdLock(), this.#writeAll(writesPerSecond)]);
  }

  /** Stops, and returns the counts of everything that went wrong. */
  async finish(): Promise<Record<string, number>> {
    this.#isStopped = true;
    await this.#running;
    const missingFrom = (found: Set<string>): number =>
      this.#keys.filter((key) => !found.has(key)).length;
    const endMs = performance.now() + drainMsMax;
    while (missingFrom(this.#watched) > 0 && performance.now() < endMs) await sleep(200);
    const stored = await Array.fromAsync(
      this.#db.list({ prefix }, { keysOnly: true }),
      ({ key }) => key,
    );
    return {
      ...this.#counts,
      "missed events": missingFrom(this.#watched),
      "lost writes": missingFrom(new Set(stored)),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#db.close();
  }

  #fail(what: "failed calls" | "lost locks", error: unknown): void {
    this.#counts[what]++;
    this.errors.add(String(error));
  }

  async #writeAll(writesPerSecond: number): Promise<void> {
    const writes: Promise<void>[] = [];
    for (const startMs = performance.now(); !this.#isStopped; await sleep(5)) {
      const dueCount = (performance.now() - startMs) * writesPerSecond / 1_000;
      while (writes.length < dueCount) {
        writes.push(this.#write(writes.length).catch((error) => this.#fail("failed calls", error)));
      }
    }
    await Promise.all(writes);
  }

  /** Every tenth write is a transaction of two keys. */
  async #write(number: number): Promise<void> {
    const [key, other, value] = [
      `${prefix}a${number}`,
      `${prefix}b${number}`,
      documentOf(number, 100),
    ];
    if (number % 10 === 0) {
      await this.#db.atomic().set(key, value).set(other, value).commit();
      this.#keys.push(other);
    } else await this.#db.set(key, value);
    this.#keys.push(key);
    this.acknowledgedAtMs.push(performance.now());
  }

  async #holdLock(): Promise<void> {
    const db = this.#db;
    while (!this.#isStopped) {
      await db.lock("bench", async (lock) => {
        for (; !this.#isStopped; await sleep(100)) {
          lock.signal.throwIfAborted();
          await db.count({ prefix: "bench/fenced" })
            .then(() => db.atomic().fence(lock).add("bench/fenced").commit())
            .catch((error) => this.#fail("failed calls", error));
        }
      }).catch((error) => this.#fail("lost locks", error));
    }
  }

  async #watch(from: string): Promise<void> {
    for await (const { key = "" } of this.#db.watch({ prefix }, { from })) {
      if (this.#watched.has(key)) this.#counts["repeated events"]++;
      this.#watched.add(key);
    }
  }
}

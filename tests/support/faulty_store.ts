/**
 * An object store at its worst, over one that works: answers get lost or come late, listings are old, and now
 * and then an object is gone that was acknowledged. An object read by its name is the newest.
 *
 * The same seed gives the same faults.
 *
 * @module
 */
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "../../storage/archive/object_store.ts";
import type { Clock, Random } from "../../storage/env/mod.ts";

/** Options of a {@linkcode FaultyStore}. */
export interface FaultyStoreOptions {
  readonly random: Random;
  readonly clock: Clock;
  /** One call in so many fails. Half of these have done their work all the same. */
  readonly failedOneIn?: number;
  /** Time that a call takes at most, if it does not stall. */
  readonly delayMsMax?: number;
  /** One call in so many takes `stallMs`. */
  readonly stalledOneIn?: number;
  readonly stallMs?: number;
  /** A listing may lack changes that are not older than this. */
  readonly staleMs?: number;
  /** Names of which one in six vanishes though its put was acknowledged (none by default). */
  readonly mayVanish?: (name: string) => boolean;
}

interface Change {
  readonly atMs: number;
  /** The object before the change; undefined if there was none. */
  readonly before: StoredObject | undefined;
}

/** Fails as a store does. */
export class FaultyStore implements ObjectStore {
  /** Number of faults, by their kind. */
  readonly faultCounts = { failed: 0, lost: 0, stalled: 0, stale: 0, vanished: 0 };
  /** Nobody can reach it. */
  isAway = false;
  readonly #inner: ObjectStore;
  readonly #options: Required<FaultyStoreOptions>;
  readonly #objects = new Map<string, StoredObject>();
  readonly #changes = new Map<string, Change>();
  #isCalm = false;

  constructor(inner: ObjectStore, options: FaultyStoreOptions) {
    this.#inner = inner;
    this.#options = {
      failedOneIn: 6,
      delayMsMax: 40,
      stalledOneIn: 200,
      stallMs: 60_000,
      staleMs: 20_000,
      mayVanish: () => false,
      ...options,
    };
  }

  /** Ends all faults: from now on it keeps its word. */
  calm(): void {
    this.#isCalm = true;
    this.isAway = false;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#call(`put ${name}`, async () => {
      const isLost = !this.#isCalm && this.#options.mayVanish(name) && this.#oneIn(6);
      if (isLost) this.faultCounts.vanished++;
      else await this.#inner.put(name, bytes);
      if (!isLost) this.#note(name, { name, sizeBytes: bytes.length });
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#call(`get ${name}`, () => this.#inner.get(name));
  }

  delete(name: string): Promise<void> {
    return this.#call(`delete ${name}`, async () => {
      await this.#inner.delete(name);
      if (this.#objects.has(name)) this.#note(name, undefined);
    });
  }

  list(prefix: string, options?: ListOptions): Promise<readonly StoredObject[]> {
    return this.#call(`list ${prefix}`, async () => {
      const found = new Map(
        (await this.#inner.list(prefix, options)).map((object) => [object.name, object]),
      );
      const startMs = this.#options.clock.monotonicMs() - this.#options.staleMs;
      for (const [name, { atMs, before }] of this.#changes) {
        if (atMs < startMs) this.#changes.delete(name);
        const isListed = name.startsWith(prefix) && name > (options?.after ?? "");
        if (atMs < startMs || this.#isCalm || !isListed || !this.#oneIn(2)) continue;
        this.faultCounts.stale++;
        if (before === undefined) found.delete(name);
        else found.set(name, before);
      }
      return [...found.values()].sort((left, right) => left.name < right.name ? -1 : 1);
    });
  }

  #note(name: string, after: StoredObject | undefined): void {
    const before = this.#objects.get(name);
    this.#changes.set(name, { atMs: this.#options.clock.monotonicMs(), before });
    if (after === undefined) this.#objects.delete(name);
    else this.#objects.set(name, after);
  }

  async #call<Result>(what: string, run: () => Promise<Result>): Promise<Result> {
    const { clock, random, delayMsMax, failedOneIn, stalledOneIn, stallMs } = this.#options;
    const fail = (why: string) =>
      new ArchiveError("store_unavailable", `Cannot ${what}: the store ${why}`);
    if (!this.#isCalm) {
      const isStalled = this.#oneIn(stalledOneIn);
      if (isStalled) this.faultCounts.stalled++;
      await clock.sleep(isStalled ? stallMs : random.fraction() * delayMsMax);
    }
    if (this.isAway) throw fail("is away");
    const isFailed = !this.#isCalm && this.#oneIn(failedOneIn);
    if (!isFailed) return await run();
    if (this.#oneIn(2)) {
      this.faultCounts.failed++;
      throw fail("has failed");
    }
    await run();
    this.faultCounts.lost++;
    throw fail("did not answer");
  }

  #oneIn(count: number): boolean {
    return this.#options.random.below(count) === 0;
  }
}

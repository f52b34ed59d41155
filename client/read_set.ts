/**
 * The reads of one attempt of a transaction, and the checks that they still hold.
 *
 * Each read also validates all earlier ones. So the callback never sees a state that did not exist, and an attempt
 * without writes needs no commit.
 *
 * @module
 */
import { type Check, CommitRequest, type Committed } from "./atomic.ts";
import type { Connection, Timed } from "./connection.ts";
import type { RetryBudget } from "./retry_budget.ts";
import type { Shown } from "./wire.ts";

/** What an attempt has read. */
export class ReadSet {
  readonly #connection: Connection;
  readonly #options: Timed;
  readonly #budget: RetryBudget;
  /** By key, or by the list or count that has read a range. */
  readonly #checks = new Map<string | object, Check>();
  readonly #entries = new Map<string, Promise<Shown | undefined>>();
  /** Keys that are read next, together. */
  #next: { readonly keys: string[]; readonly found: Promise<Committed["reads"]> } | undefined;
  /** The last request. They run one after another, and after a failure all fail. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(connection: Connection, options: Timed, budget: RetryBudget) {
    this.#connection = connection;
    this.#options = options;
    this.#budget = budget;
  }

  /** Returns the checks, once the reads in progress have ended. */
  async checks(): Promise<Check[]> {
    await this.#last;
    return this.#distinct();
  }

  /** Reads a key, once. */
  get(key: string): Promise<Shown | undefined> {
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      const { keys, found } = this.#next ??= {
        keys: [],
        found: this.#inTurn(() => this.#readNext()),
      };
      const at = keys.push(key) - 1;
      this.#entries.set(key, entry = found.then((all) => all[at] ?? undefined));
    }
    return entry;
  }

  /** Records the range that a list or count has read so far, in place of its earlier one. */
  cover(reader: object, check: Check): Promise<void> {
    return this.#inTurn(async () => {
      this.#checks.set(reader, check);
      // A single range was read at one version.
      if (this.#checks.size > 1) await this.#send([]);
    });
  }

  /** @throws {AnkyloError} `conflict` if something that was read has changed. */
  async validate(): Promise<void> {
    if (this.#checks.size > 0) await this.#inTurn(() => this.#send([]));
  }

  /** A transaction may check only 100 ranges, so one that was read repeatedly counts once, from its oldest version. */
  #distinct(): Check[] {
    const checks = new Map<string, Check>();
    for (const check of this.#checks.values()) {
      const name = JSON.stringify([check.key, check.prefix, check.start, check.end]);
      const other = checks.get(name);
      if (!other || `${check.unchangedSince}` < `${other.unchangedSince}`) checks.set(name, check);
    }
    return [...checks.values()];
  }

  #inTurn<Result>(request: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(request);
    this.#last = result;
    return result;
  }

  async #readNext(): Promise<Committed["reads"]> {
    const keys = this.#next?.keys ?? [];
    this.#next = undefined;
    const { reads } = await this.#send(keys);
    keys.forEach((key, at) =>
      this.#checks.set(key, { key, versionstamp: reads[at]?.versionstamp ?? null })
    );
    return reads;
  }

  #send(reads: readonly string[]): Promise<Committed> {
    const moreChecks = this.#distinct();
    return this.#budget.measure((failed) =>
      new CommitRequest(this.#connection).send(this.#options, { reads, moreChecks, failed })
    );
  }
}

/**
 * The reads of one attempt of a transaction, and the checks that they still hold.
 *
 * Invariant: all reads were true together at `#version`. So the callback never sees a state that did not exist, and an
 * attempt without writes needs no commit.
 *
 * Every read returns the current state. The first few also validate all earlier reads, which advances `#version`.
 * Doing that for each read would be quadratic, so a later read only proves that its own result has not changed since
 * `#version`. If it has changed, or the server cannot tell, all reads are validated again.
 *
 * @module
 */
import { type Check, CommitRequest, type Committed } from "./atomic.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import type { RetryBudget } from "./retry_budget.ts";
import type { Shown } from "../core/wire.ts";

/** Up to this many checks accompany a read, which is cheaper than a second request. */
const resentCountMax = 16;
/** The server's limits for one request. */
const checkCountMax = 1_000;
const rangeCountMax = 100;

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
  #version = "";
  /** False once the server has refused a range check, for which a token may lack the permission. */
  #hasRangeChecks = true;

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
      const readAt = String(check.unchangedSince);
      this.#checks.set(reader, check);
      // A single range was read at one version.
      if (this.#checks.size === 1) return void (this.#version = readAt);
      if (this.#checks.size > resentCountMax && await this.#areUnchanged([check], readAt)) return;
      await this.#readValidated([]);
    });
  }

  /** @throws {AnkyloError} `conflict` if something that was read has changed. */
  async validate(): Promise<void> {
    if (this.#checks.size > 0) await this.#inTurn(() => this.#readValidated([]));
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
    // Checks that a large batch outweighs keep the total cost linear.
    const isCheap = this.#checks.size <= Math.max(resentCountMax, Math.min(keys.length, 100));
    const reads = !isCheap && await this.#readUnchanged(keys) || await this.#readValidated(keys);
    keys.forEach((key, at) =>
      this.#checks.set(key, { key, versionstamp: reads[at]?.versionstamp ?? null })
    );
    return reads;
  }

  /** Reads keys together with all checks. */
  async #readValidated(keys: readonly string[]): Promise<Committed["reads"]> {
    const checks = this.#distinct();
    const rangeCount = checks.filter(({ key }) => key === undefined).length;
    if (checks.length > checkCountMax || rangeCount > rangeCountMax) {
      throw new AnkyloError(
        "conflict",
        `Cannot validate more than ${checkCountMax} keys or ${rangeCountMax} ranges, ` +
          "and the data may have changed during the transaction",
        { code: "too_many_reads" },
      );
    }
    const { reads, versionstamp } = await this.#send(keys, checks);
    this.#version = versionstamp;
    return reads;
  }

  /** Reads keys without checks. Returns undefined unless they were the same at `#version`. */
  async #readUnchanged(keys: readonly string[]): Promise<Committed["reads"] | undefined> {
    const { reads, versionstamp } = await this.#send(keys, []);
    if (reads.some((found) => found && found.versionstamp > this.#version)) return undefined;
    // A missing key has no version, and a read below `#version` says nothing about the time between the two.
    const unproven = keys.filter((_, at) => !reads[at] || versionstamp < this.#version);
    const ranges = unproven.map((key) => ({ start: key, end: `${key}\0` }));
    return await this.#areUnchanged(ranges, versionstamp) ? reads : undefined;
  }

  /** Returns true if the server confirms that ranges were the same at `readAt` and at `#version`. */
  async #areUnchanged(ranges: readonly Check[], readAt: string): Promise<boolean> {
    const unchangedSince = readAt < this.#version ? readAt : this.#version;
    for (let at = 0; at < ranges.length; at += rangeCountMax) {
      if (!this.#hasRangeChecks) return false;
      const checks = ranges.slice(at, at + rangeCountMax).map((one) => ({
        ...one,
        unchangedSince,
      }));
      try {
        await this.#connection.call({
          kind: "data",
          path: "/v1/txn",
          expects: "versionstamp",
          body: JSON.stringify({ checks }),
          options: this.#options,
          failed(error) {
            if (failureOf(error).kind === "upgrading") throw error;
          },
        });
      } catch (error) {
        if (!(error instanceof AnkyloError)) throw error;
        // The check also fails if the version has left retention.
        if (error.code === "conflict") return false;
        if (!["invalid", "forbidden", "upgrading"].includes(failureOf(error).kind)) throw error;
        return this.#hasRangeChecks = false;
      }
    }
    return true;
  }

  #send(reads: readonly string[], moreChecks: readonly Check[]): Promise<Committed> {
    return this.#budget.measure((failed) =>
      new CommitRequest(this.#connection).send(this.#options, { reads, moreChecks, failed })
    );
  }
}

/**
 * Finds out how an earlier attempt of protocol 19 has numbered a batch, whatever its node refused.
 *
 * A record names a key, a scope and a number, but not a position. The first accepted operation gave the scope and has
 * number 0, and the numbers rise with the positions, so the records show which operations ran. They leave that open
 * only if some operations on one key have run, and others not. An attempt of this release therefore _declares_ with a
 * record of its own how it numbers such a key.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  type NumberedOperation,
  type RequestIdentity,
  requestOfOperation,
  ShardError,
} from "../../../node/mod.ts";

/** The identity of a batch if one of its items was the first that a node accepted. */
export interface Scope {
  readonly first: number;
  readonly request: RequestIdentity;
  /** The key beside which that item has its record. */
  readonly firstKey: string;
}

/** The records of one attempt. */
export interface Attempt {
  /** The number of each record, by the earliest position that can have written it. */
  readonly numbers: ReadonlyMap<number, number>;
  /** Later positions may have records too. */
  readonly searchedCount: number;
}

/** The position of an item, and the key of its record. */
interface Item {
  readonly at: number;
  readonly key: string;
}

/** For each lookup, whether it has found a record; undefined if its shard is unavailable. */
type Found = readonly (boolean | undefined)[];

/** Lookups in one step of a search. */
const stepLength = 32;
/** A number without a record costs one lookup for each later item. */
const gapCountMax = 32;

/** The idempotency records of one batch. A key whose lookup has failed is not looked up again. */
export class LegacyRecords {
  readonly #exchange: Exchange;
  readonly #request: RequestIdentity;
  readonly #timeShare: number;
  readonly #unavailable = new Set<string>();

  /** @param timeShare The part of the request's remaining time that one step may wait for a shard. */
  constructor(
    exchange: Exchange,
    { request, timeShare }: { readonly request: RequestIdentity; readonly timeShare: number },
  ) {
    this.#exchange = exchange;
    this.#request = request;
    this.#timeShare = timeShare;
  }

  /** The deadline of a step that starts now. */
  get deadlineMs(): number {
    const { deadlineMs, context: { clock } } = this.#exchange;
    const nowMs = clock.monotonicMs();
    return nowMs + (deadlineMs - nowMs) * this.#timeShare;
  }

  /** Returns whether a lookup beside a key has failed. */
  isUnavailable(key: string): boolean {
    return this.#unavailable.has(key);
  }

  /** Returns the scopes in which an attempt has run its first operation, or whose shard is unavailable. */
  async possibleScopes(scopes: readonly Scope[]): Promise<Scope[]> {
    const found = await this.#has(scopes.map(({ firstKey: key, request }) => ({ key, request })));
    return scopes.filter((_, at) => found[at] !== false);
  }

  /** Finds all unavailable keys in one step, so that later steps do not each wait for some. */
  async probe(keys: readonly string[]): Promise<void> {
    await this.#has([...new Set(keys)].map((key) => ({ key, request: this.#request })));
  }

  /** Returns whether the item at a later position than the scope's first has a record, under any number. */
  async hasRun({ first, request }: Scope, { key, at }: Item): Promise<boolean> {
    const numbered = (_: unknown, step: number): NumberedOperation => ({
      key,
      request: requestOfOperation(request, step + 1),
    });
    return (await this.#has(Array.from({ length: at - first }, numbered))).includes(true);
  }

  /** Follows the numbers of an attempt. @param keys The key of each item's record in that scope. */
  async attemptIn({ first, request }: Scope, keys: readonly string[]): Promise<Attempt> {
    const numbers = new Map([[first, 0]]);
    const has = (from: number, numberAt: (step: number) => number): Promise<Found> =>
      this.#has(
        keys.slice(from, from + stepLength)
          .map((key, step) => ({ key, request: requestOfOperation(request, numberAt(step)) })),
      );
    let [at, number, gapCount] = [first + 1, 1, 0];
    while (at < keys.length && gapCount < gapCountMax) {
      const run = await has(at, (step) => number + step);
      // A record also confirms the numbers of the unavailable items before it.
      const length =
        (run.includes(false) ? run.slice(0, run.indexOf(false)) : run).lastIndexOf(true) + 1;
      for (let step = 0; step < length; step++) numbers.set(at++, number++);
      if (length === run.length) continue;
      // Either that item was refused, and a later one has its number, or the attempt did not run it.
      let owner: number | undefined;
      for (let from = at + 1; owner === undefined && from < keys.length; from += stepLength) {
        const step = (await has(from, () => number)).indexOf(true);
        if (step >= 0) owner = from + step;
      }
      if (owner === undefined) gapCount++;
      else numbers.set(at = owner, number);
      at++;
      number++;
    }
    return { numbers, searchedCount: at };
  }

  /** Returns for each key whether an attempt has declared that it numbers its operations by position. */
  areDeclared(keys: readonly string[]): Promise<Found> {
    return this.#has(keys.map((key) => ({ key, request: this.#declaration(0) })));
  }

  /**
   * Declares the numbering of a key. Returns false if an attempt has declared another. A shard that takes no writes
   * returns true, since it refuses new operations too.
   *
   * @param count The number of accepted operations on the key, if it is not numbered by position.
   */
  async declare(key: string, count = 0): Promise<boolean> {
    const checks = [{ key, version: null }];
    const options = { deadlineMs: this.deadlineMs, request: this.#declaration(count) };
    const result = await this.#exchange.context.database
      .run({ kind: "transaction", checks, mutations: [], reads: [] }, options)
      .catch(ignore(ShardError));
    return result?.outcome !== "request_mismatch";
  }

  /** The ID depends on the body, so only another count causes a mismatch. */
  #declaration(count: number): RequestIdentity {
    const { id, fingerprint, scope } = this.#request;
    return {
      id: id.map((byte, at) => byte ^ fingerprint[at]),
      fingerprint: fingerprint.with(0, count & 0xff).with(1, count >>> 8),
      scope,
    };
  }

  async #has(operations: readonly NumberedOperation[]): Promise<Found> {
    const { database } = this.#exchange.context;
    const asked = operations.filter(({ key }) => !this.isUnavailable(key));
    const options = { deadlineMs: this.deadlineMs };
    const found = asked.length === 0 ? [] : await database.hasResults(asked, options);
    const answers = new Map(asked.map((one, at) => [one, found[at]]));
    for (const [{ key }, answer] of answers) if (answer === undefined) this.#unavailable.add(key);
    return operations.map((one) => answers.get(one));
  }
}

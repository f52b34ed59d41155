/**
 * Writes that happen together: `atomic()` commits once, `transaction()` runs again after a conflict.
 *
 * @module
 */
import type { Connection, Timed } from "./connection.ts";
import { AnkyloError, isConflict } from "./errors.ts";
import { leaseIdOf } from "./lease.ts";
import { RetryBudget } from "./retry_budget.ts";
import { now, sleep } from "./time.ts";
import type { Atomic, Call, Key, Transaction, Value } from "./types.ts";
import { jsonOf, nameOf, type Operation, parse, type Shown, valueOf } from "./wire.ts";
import { decimalSum } from "./numbers.ts";

/** Writes of one commit. */
interface Changes extends Atomic {
  /** Commits, and reads some keys as they were before. */
  send(
    reads: readonly string[],
    options?: Timed,
    failed?: () => void,
  ): Promise<{ readonly versionstamp: string; readonly reads: readonly (Shown | null)[] }>;
}

/** Returns a way to write together. */
export function changesOver(connection: Connection): Changes {
  const checks: { key: string; versionstamp: string | null }[] = [];
  let firstWritten: Key | undefined;
  const mutations: Promise<string>[] = [];
  const change = (operation: Operation) => {
    const mutation = jsonOf(operation, connection.json);
    // The commit tells of a failure.
    mutation.catch(() => {});
    mutations.push(mutation);
    firstWritten ??= operation.key;
    return changes;
  };
  const changes: Changes = {
    check(key, versionstamp) {
      checks.push({ key: nameOf(key), versionstamp });
      return changes;
    },
    set: (key, given, { ttl, lease } = {}) =>
      change({ op: "set", key, given, ttl, lease: leaseIdOf(lease) }),
    delete: (key) => change({ op: "delete", key }),
    add: (key, value = 1) => change({ op: "add", key, value }),
    min: (key, value) => change({ op: "min", key, value }),
    max: (key, value) => change({ op: "max", key, value }),
    commit: (options) =>
      connection.during(async () => (await changes.send([], options)).versionstamp),
    async send(reads, options = {}, failed) {
      const parts = await Promise.all(mutations);
      return connection.send({
        path: "/v1/txn",
        body: `{"mutations":[${parts}],${JSON.stringify({ checks, reads }).slice(1)}`,
        // The leader of the first key coordinates the transaction.
        key: nameOf(firstWritten ?? checks[0]?.key ?? reads[0] ?? ""),
        isWrite: parts.length > 0,
        options,
        failed,
      });
    },
  };
  return changes;
}

/** Runs a transaction until nobody else has changed what it read. */
export async function transact<T>(
  connection: Connection,
  run: (tx: Transaction) => T | Promise<T>,
  { signal, timeout }: Call = {},
): Promise<T> {
  const endsAt = connection.endOf({ timeout });
  const budget = new RetryBudget(endsAt);
  const halfwayAt = (now() + endsAt) / 2;
  // Set once conflicts have used up most of the time.
  let lateConflict: AnkyloError | undefined;
  for (;;) {
    signal?.throwIfAborted();
    const { tx, commit } = attempt(connection, { signal, endsAt }, budget);
    try {
      const result = await run(tx);
      await commit();
      return result;
    } catch (error) {
      if (!isConflict(error)) throw finalError(error, lateConflict);
      const delayMs = budget.backoffMs();
      if (delayMs === undefined) throw error;
      await sleep(delayMs, signal);
      if (now() > halfwayAt) lateConflict = error;
    }
  }
}

/** Reports a timeout that applied nothing as a conflict if contention caused it. */
function finalError(error: unknown, lateConflict: AnkyloError | undefined): unknown {
  if (!(error instanceof AnkyloError) || error.code !== "unavailable") return error;
  if (error.problem?.code !== "contended") return lateConflict ?? error;
  return new AnkyloError("conflict", error.message, error.problem, error);
}

/** Begins one run of a transaction: every read also checks that the earlier ones still hold. */
function attempt(
  connection: Connection,
  options: Timed,
  budget: RetryBudget,
): { tx: Transaction; commit(): Promise<void> } {
  const seen = changesOver(connection);
  const changes = changesOver(connection);
  // Values as this run leaves them, by key.
  const values = new Map<string, () => unknown>();
  // Keys that are read next, together.
  let wanted: string[] = [];
  let reads: Promise<readonly (Shown | null)[]> = Promise.resolve([]);

  const readNext = async () => {
    const keys = wanted;
    wanted = [];
    const { reads } = await budget.measure((restart) => seen.send(keys, options, restart));
    keys.forEach((key, at) => {
      for (const one of [seen, changes]) one.check(key, reads[at]?.versionstamp ?? null);
    });
    return reads;
  };
  const read = (key: string) => {
    const at = wanted.push(key) - 1;
    if (at === 0) reads = reads.then(readNext);
    return reads.then((found) => valueOf(found[at] ?? {}));
  };
  /** Returns a function that reads the value as it is now, once. */
  const valueAt = (key: Key) => {
    const name = nameOf(key);
    let value: Promise<unknown> | undefined;
    const current = values.get(name) ?? (() => value ??= read(name));
    values.set(name, current);
    return current;
  };
  let isWrite = false;
  const keep = (key: Key, value: () => unknown) => {
    isWrite = true;
    values.set(nameOf(key), value);
    return tx;
  };
  const tx: Transaction = {
    async get<K extends Key>(key: K) {
      const value = await valueAt(key)();
      return (value === undefined ? value : await parse(key, value)) as Value<K> | undefined;
    },
    set(key, value, options) {
      changes.set(key, value, options);
      return keep(key, () => value);
    },
    delete(key) {
      changes.delete(key);
      return keep(key, () => undefined);
    },
    add(key, n = 1) {
      const before = valueAt(key);
      changes.add(key, n);
      return keep(key, async () => {
        const value = await before() ?? 0;
        const sum = decimalSum(typeof value === "bigint" ? value : Number(value), n);
        // The sum is read as if the server had sent it.
        return typeof sum === "bigint" ? connection.json.parse<unknown[]>(`[${sum}]`)[0] : sum;
      });
    },
  };
  return {
    tx,
    // What was only read has been true together at the last read.
    async commit() {
      await reads;
      if (!isWrite) return;
      if (!budget.canCommit) {
        throw new AnkyloError("unavailable", "Cannot commit: too little of the timeout is left");
      }
      await budget.measure(() => changes.send([], options));
    },
  };
}

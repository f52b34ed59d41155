/**
 * Compares the transaction locks of replicas while a simulation runs.
 *
 * The state hash cannot cover locks, because they have no history to read at a common version. They are also gone by
 * the end of a run. Instead, replicas that are seen at the same log index must have the same lock table, whether they
 * built it from the log or loaded it after a restart or a Raft snapshot.
 *
 * A replica is rarely seen with locks that it has loaded. So each table is also written to a store in memory and loaded
 * again. Reading the replica's own tree would disturb its caches, and meet its injected faults.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import {
  type LockingAttempt,
  type LockKind,
  Locks,
} from "../../../sharding/shard/commands/locks.ts";
import { coverageMark, finishSteps } from "../../../storage/env/mod.ts";
import { ModelStore } from "../../support/sharding/model_store.ts";
import type { SimMember } from "./sim_member.ts";
import type { ShardProgress } from "../../support/server/node_inspection.ts";

/** Remembers the first lock table that was seen at each log index. */
export class LockAgreement {
  readonly #seen = new Map<string, { readonly name: string; readonly table: string }>();

  /** Records the locks of a data replica. Returns how they differ from those seen before, if they do. */
  differenceOf({ name, identity }: SimMember, shard: ShardProgress): string | undefined {
    const { groupId, term, appliedIndex, locks } = shard;
    // A replica reports version 1 while corruption keeps it from loading its locks.
    if (locks.oldestVersion === 1) return undefined;
    // A forced recovery reuses indexes, in another term or cluster.
    const place =
      `entry ${appliedIndex} in term ${term} of group ${groupId} of ${identity.clusterId}`;
    const table = describeTable(locks);
    const loaded = locks.size === 0 || this.#seen.has(place)
      ? table
      : describeTable(reloaded(locks));
    const first = this.#seen.get(place) ?? { name, table };
    this.#seen.set(place, first);
    if (loaded !== table) return `At ${place}, ${name} has ${table}, but would load ${loaded}`;
    coverageMark("locks of two replicas are compared", locks.size > 0 && first.name !== name);
    if (first.table === table) return undefined;
    return `At ${place}, ${name} has ${table}, but ${first.name} had ${first.table}`;
  }
}

/** Returns the table as a restart would load it. */
function reloaded(locks: Locks): Locks {
  const [store, copy] = [new ModelStore(), new Locks()];
  for (const attempt of locks.attempts) {
    const keys = keysOf(attempt).map(([key, kind]) => ({ key, kind }));
    finishSteps(copy.add(attempt, keys, { store, version: 1 }));
  }
  copy.reload(store);
  return copy;
}

/** Returns the locked keys in the order in which they settle. The public type of an attempt omits them. */
function keysOf(attempt: LockingAttempt): [string, LockKind][] {
  ok("keys" in attempt && attempt.keys instanceof Map);
  return [...attempt.keys];
}

function describeTable(locks: Locks): string {
  return `${locks.keyCount} keys locked by [${locks.attempts.map(describe).sort()}]`;
}

function describe(attempt: LockingAttempt): string {
  const { name, version, firstKey, writer, readsExpireAt, range, readRanges = [] } = attempt;
  return JSON.stringify({
    name,
    version,
    firstKey,
    writer,
    readsExpireAt,
    requestId: attempt.requestId.join(),
    ranges: [range, ...readRanges].map((one) => one && [one.start ?? "", one.end]),
    declaration: attempt.declaration?.action,
    keys: keysOf(attempt),
  });
}

/**
 * Compares the transaction locks of replicas while a simulation runs.
 *
 * The state hash cannot cover locks, because they have no history to read at a common version. They are also gone by
 * the end of a run. Instead, replicas that are seen at the same log index must have the same lock table, whether they
 * built it from the log or loaded it after a restart or a Raft snapshot.
 *
 * @module
 */
import type { LockingAttempt, Locks } from "../../../sharding/shard/commands/locks.ts";
import type { ShardProgress } from "../../../server/node/statistics.ts";
import { coverageMark } from "../../../storage/env/mod.ts";
import type { SimMember } from "./sim_member.ts";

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
    const attempts = locks.attempts.map((attempt) => describe(attempt, locks)).sort();
    const table = `${locks.keyCount} keys locked by [${attempts}]`;
    const first = this.#seen.get(place) ?? { name, table };
    this.#seen.set(place, first);
    coverageMark("locks of two replicas are compared", locks.size > 0 && first.name !== name);
    if (first.table === table) return undefined;
    return `At ${place}, ${name} has ${table}, but ${first.name} had ${first.table}`;
  }
}

function describe(attempt: LockingAttempt, locks: Locks): string {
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
    writes: locks.writesOf(name)?.keys,
  });
}

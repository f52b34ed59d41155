/**
 * Restores the invariant of leases after a forced recovery: every key that names a lease is a member of it.
 *
 * A stale shard may have lost the member, the whole lease, or the delete of a key whose lease has ended. Only the key
 * shows that, so all keys are scanned. Each step is safe beside clients and can be repeated.
 *
 * @module
 */
import { batchesOf, coverageMark, type Logger, raceWindow } from "../../storage/env/mod.ts";
import type {
  Check,
  CommandResult,
  Database,
  Mutation,
} from "../../sharding/shard/api/database.ts";
import { onLease } from "../../sharding/shard/commands/lease_mutation.ts";
import { isEtcdLease, sizeKibOf } from "../../sharding/shard/model/lease.ts";

/** Dependencies of a {@linkcode LeaseRepair}. */
export interface LeaseRepairConfig {
  readonly database: Pick<Database, "scan" | "get" | "run" | "lease">;
  readonly logger: Logger;
}

type Deadline = () => { readonly deadlineMs: number };

const pageCountMax = 1_000;
/** Keys that are repaired at once. */
const parallelCountMax = 32;

/** One pass over all keys. */
export class LeaseRepair {
  readonly #config: LeaseRepairConfig;
  /** The first key that is not examined yet; undefined at the end. */
  #start: string | undefined = "";
  #deletedCount = 0;
  #refusedCount = 0;

  constructor(config: LeaseRepairConfig) {
    this.#config = config;
  }

  get isDone(): boolean {
    return this.#start === undefined;
  }

  /** Its lines in the report of the reconciliation. */
  get report(): string[] {
    const [deleted, refused] = [this.#deletedCount, this.#refusedCount];
    return [
      ...deleted > 0 ? [`keys whose lease is gone: ${deleted} deleted`] : [],
      ...refused > 0
        ? [`keys that their lease refuses: ${refused} KEPT; see lease_repair_refused in the log`]
        : [],
    ];
  }

  /** Repairs the next page of keys. @throws {ShardError} */
  async step(deadline: Deadline): Promise<void> {
    const options = { ...deadline(), limit: pageCountMax, keysOnly: true };
    const { entries, hasMore } = await this.#config.database.scan({ start: this.#start }, options);
    const keys = entries.filter(({ lease }) => lease !== undefined).map(({ key }) => key);
    for (const some of batchesOf(keys, parallelCountMax)) {
      await Promise.all(some.map((key) => this.#repair(key, deadline)));
    }
    this.#start = hasMore ? `${entries[entries.length - 1].key}\0` : undefined;
  }

  /** Attaches a key again, which changes nothing if it is a member, or deletes it if its lease has ended. */
  async #repair(key: string, deadline: Deadline): Promise<void> {
    const { database, logger } = this.#config;
    const commit = (mutation: Mutation, checks: Check[] = []): Promise<CommandResult> =>
      database.run(
        { kind: "transaction", checks, mutations: [mutation], reads: [] },
        deadline(),
      );
    const { value } = await database.get(key, deadline());
    if (value?.lease === undefined) return;
    const { lease, bytes } = value;
    const attach = (sizeKib: number) =>
      commit(onLease({ action: "attach", lease, keys: [key], sizesKib: [sizeKib] }));
    let result = await attach(sizeKibOf(bytes));
    // Edits may have grown the values beyond the limit.
    if (isRefused(result, "lease_full")) result = await attach(0);
    if (isRefused(result, "lease_not_found")) {
      // A lease that is only closed deletes its members itself, in one commit.
      await database.lease({ op: "revoke", lease, token: "" }, deadline());
      if ((await database.get(key, deadline())).value?.lease !== lease) return;
      // An ID of etcd may have been granted again, and the key written under it.
      const checks = isEtcdLease(lease) ? [{ key, version: value.version }] : [];
      await raceWindow("lease repair");
      result = await commit({ op: "lease", action: "release", key, lease }, checks);
      coverageMark("race lost: lease repair", result.outcome === "check_failed");
      if (result.outcome === "check_failed") return await this.#repair(key, deadline);
      if (result.outcome === "committed") this.#deletedCount++;
    }
    if (result.outcome === "committed") return;
    this.#refusedCount++;
    const reason = "reason" in result ? result.reason : result.outcome;
    logger.log("warn", "lease_repair_refused", { lease, reason });
  }
}

function isRefused(result: CommandResult, reason: string): boolean {
  return result.outcome === "refused" && result.reason === reason;
}

/**
 * Finds the result of a contended transaction without locks: in its idempotency record, or by a failed check.
 *
 * The replicas of this node may lag, so they only tell that a check has probably failed. A linearizable read confirms
 * it. The caller must still record the failure in the home shard: the write that broke the check may have been an
 * earlier attempt of the same request. `swaps.ts` has the exception.
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import type { Database } from "../shard/api/database.ts";
import type { PartAnswer } from "../shard/commands/part.ts";
import type { Check } from "../shard/commands/check.ts";
import type { CommandResult } from "../shard/model/command_result.ts";
import { treeKeyOf } from "../shard/model/key_codec.ts";
import { recall, requestTreeKey } from "../shard/model/request_memory.ts";
import type { Plan } from "./transaction_plan.ts";

/** Runs read-only transactions. */
export type CheckReader = Pick<Database, "run">;

/** Checks are looked up synchronously, so a transaction with more gets no early answer. */
const checkCountMax = 64;

/** Returns the recorded result of a request whose home is on this node. @throws {StorageError} */
export function recordOf(
  { here: { replica }, firstKey, request }: Plan,
): CommandResult | undefined {
  const treeKey = requestTreeKey(firstKey, request);
  return recall(replica.store, { treeKey, request }, replica.newestVersion);
}

/** Returns whether a replica on this node has a write that a check does not expect. */
export function hasFailedCheck(plan: Plan): boolean {
  return checksOf(plan).some((check) => isOvertaken(check, plan));
}

/** Returns the failed checks as the answer of a part; undefined if all hold. @throws {ShardError} */
export async function readFailedChecks(
  plan: Plan,
  { reader, deadlineMs }: { readonly reader: CheckReader | undefined; readonly deadlineMs: number },
): Promise<PartAnswer | undefined> {
  const { command } = plan;
  if (command.kind !== "transaction") return undefined;
  const checks = command.checks.map((_, place) => place);
  const result = certainFailureOf(plan) ??
    await reader?.run({ ...command, mutations: [], reads: [] }, { deadlineMs });
  if (result?.outcome !== "check_failed") return undefined;
  return { result, places: { checks, reads: [], numbers: [] } };
}

/** Returns the failure of a transaction if all its checks have failed for good: a key never returns to an old version. */
export function certainFailureOf(plan: Plan): CommandResult | undefined {
  const checks = checksOf(plan);
  const isCertain = checks.length > 0 &&
    checks.every((check) =>
      (!("version" in check) || check.version !== null) && isOvertaken(check, plan)
    );
  if (!isCertain) return undefined;
  return { outcome: "check_failed", failedChecks: checks.map((_, place) => place) };
}

/** Returns the checks of a transaction; none if they are too many for an early answer. */
export function checksOf({ command }: Plan): readonly Check[] {
  return command.kind === "transaction" && command.checks.length <= checkCountMax
    ? command.checks
    : [];
}

function isOvertaken(check: Check, { map, shards }: Plan): boolean {
  if ("range" in check) return check.validUntil === 0;
  // Conditions may hold again after the next write, and a round evaluates them without extra locks.
  if (!("version" in check)) return false;
  const { key, version } = check;
  const replica = shards[map.shardOf(key)].local?.replica;
  if (replica === undefined || replica.readPolicy?.isSlow === true) return false;
  // If this fails, the attempt itself reads the key on its leader.
  const found = ignoring(
    StorageError,
    () => replica.store.get(treeKeyOf(key), replica.newestVersion),
  );
  return found !== undefined && found.version > (version ?? 0);
}

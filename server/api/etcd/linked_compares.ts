/**
 * Refuses a compare of `version` on keys that another site can write. A write that arrives over a link starts the count
 * again, so a swap on it could overwrite that write. Tests for existence are not affected.
 *
 * @module
 */
import { type CompareCheck, Compared, isLinked, linksOf, policyOf } from "../../node/mod.ts";
import { valueRefusal } from "../../formats/value_refusals.ts";
import { checkOf } from "./compares.ts";
import type { TxnRequest } from "./requests.ts";
import type { Store } from "./snapshot.ts";

/** @throws {RequestError} `refused`. @throws {ShardError} */
export async function refuseLinkedCounts(
  txn: TxnRequest,
  { database, deadlineMs }: Pick<Store, "database" | "deadlineMs">,
): Promise<void> {
  const checks = checksIn(txn).filter(dependsOnCount);
  if (checks.length === 0) return;
  const links = linksOf(await database.catalog({ deadlineMs }), database.abandoned);
  if (links === undefined) return;
  for (const { key } of checks) {
    if (isLinked(links, key) && policyOf(links, key)?.kind !== "home") {
      throw valueRefusal("linked_version_compare", key);
    }
  }
}

function checksIn({ compare, success, failure }: TxnRequest): CompareCheck[] {
  const nested = [...success, ...failure].flatMap(({ requestTxn }) =>
    requestTxn === undefined ? [] : checksIn(requestTxn)
  );
  return [...compare.map(checkOf), ...nested];
}

/** An existing key has a count of at least 1. */
function dependsOnCount({ attribute, operand, accepted }: CompareCheck): boolean {
  if (attribute !== "writeCount" || typeof operand === "string" || operand < 1n) return false;
  return operand > 1n || (accepted & ~Compared.absent) !== Compared.less;
}

/**
 * Commits the transactions of `clients.ts` through the real client.
 *
 * @module
 */
import { fail, ok } from "node:assert/strict";
import { AnkyloError } from "../../../client/mod.ts";
import type { Atomic, Client } from "../../../client/types.ts";
import type { Command, Mutation } from "../../../server/node/mod.ts";
import { versionstampText } from "../../../server/formats/times.ts";
import { versionOf } from "../switchover/ledger.ts";

/** The version of a commit, or why there is none. */
export type WriteOutcome = number | "refused" | "unknown";

const refusals: readonly string[] = ["unavailable", "conflict", "not_home", "conflicts_open"];

/** Commits with a label, which the conflicts of its writes report. @throws an error that no fault explains. */
export async function commitWithLabel(
  db: Client,
  { checks, mutations }: Extract<Command, { kind: "transaction" }>,
  label: string,
): Promise<WriteOutcome> {
  const atomic = db.atomic();
  for (const check of checks) {
    ok("version" in check && check.version !== undefined);
    atomic.check(check.key, check.version === null ? null : versionstampText(check.version));
  }
  for (const mutation of mutations) addMutation(atomic, mutation);
  try {
    return versionOf(await atomic.commit({ label }));
  } catch (error) {
    if (error instanceof AnkyloError && refusals.includes(error.code)) return "refused";
    throw error;
  }
}

function addMutation(atomic: Atomic, mutation: Mutation): Atomic {
  const { key } = mutation;
  switch (mutation.op) {
    case "set": {
      const { bytes, contentType, ttlMicros } = mutation.value;
      const ttl = ttlMicros === undefined ? undefined : `${ttlMicros / 1_000}ms` as const;
      return atomic.set(key, bytes, { contentType, ttl });
    }
    case "delete":
      return atomic.delete(key);
    case "add":
    case "max":
      return atomic[mutation.op](key, mutation.operand);
    case "merge_upsert":
      return atomic.merge(key, JSON.parse(new TextDecoder().decode(mutation.patch)), {
        upsert: true,
      });
    case "field_add":
      return atomic.add(key, Number(mutation.digits), { field: mutation.field.join(".") });
    default:
      return fail(`No client call is known for ${mutation.op}`);
  }
}

/**
 * `--where` and `--fenced` on the commands that write one key, which then send a transaction with a check.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { type FenceOptions, withFence } from "./fence_option.ts";

/** The conditions of a write. */
export interface ConditionOptions extends FenceOptions {
  readonly where?: readonly string[];
  readonly orAbsent?: boolean;
  readonly ifMatch?: string;
  readonly ifAbsent?: boolean;
  readonly idempotencyKey?: string;
}

/** Adds `--where`, `--or-absent` and `--fenced`. */
export function withWhere(command: Command, io: CliIo): Command {
  return withFence(command, io).option(
    "-w, --where <condition>",
    "apply only if the key exists and its value matches, as in 'stock>=1', or '.>=1' for a counter; may be repeated",
    (condition: string, before: string[] = []) => [...before, condition],
  ).option("--or-absent", "with --where, also apply if the key does not exist")
    .hook("preAction", (action) => {
      const { where, orAbsent } = action.opts<ConditionOptions>();
      if (orAbsent && where === undefined) throw usageError("--or-absent requires --where");
    });
}

/** Commits one mutation if its key meets the conditions. Returns the response. @throws {CliError} */
export async function writeWhere(
  client: ServerCalls,
  { key, ...mutation }: { readonly key: Uint8Array; readonly [field: string]: unknown },
  { where, orAbsent, ifMatch, ifAbsent, fenced = [], idempotencyKey }: ConditionOptions,
): Promise<Record<string, unknown>> {
  const keyBase64 = key.toBase64();
  const checks = [
    ...where === undefined ? [] : [{ keyBase64, where, orAbsent }],
    ...ifMatch === "*" ? [{ keyBase64, where: [] }] : [],
    ...(ifMatch ?? "*") === "*" ? [] : [{ keyBase64, versionstamp: ifMatch?.replaceAll('"', "") }],
    ...ifAbsent === true ? [{ keyBase64, versionstamp: null }] : [],
    ...fenced,
  ];
  // Unless a condition requires a value, only a read tells whether there was one to delete.
  const reads = mutation.op === "delete" && (where === undefined || orAbsent)
    ? [{ keyBase64 }]
    : undefined;
  const answer = await client.json("/v1/txn", {
    method: "POST",
    headers: idempotencyKey === undefined ? {} : { "idempotency-key": idempotencyKey },
    json: { checks, reads, mutations: [{ ...mutation, keyBase64 }] },
    accepted: [409],
  });
  if (answer.ok === true) return answer;
  if (!Array.isArray(answer.failedChecks) || answer.code === "lock_lost") {
    throw new CliError(String(answer.code), String(answer.detail));
  }
  const [failed] = answer.failedChecks;
  const reason = where !== undefined && failed === 0
    ? `the key ${orAbsent ? "" : "does not exist or "}does not match ${where.join(" and ")}`
    : "where" in checks[failed]
    ? "the key does not exist"
    : ifAbsent === true
    ? "the key exists"
    : "the key's versionstamp does not match --if-match";
  throw new CliError("check_failed", `Nothing was written: ${reason}`);
}

/** Returns the entity tag of a versionstamp. `*` stays as it is. */
export function quoted(versionstamp: string): string {
  return versionstamp === "*" || versionstamp.startsWith('"') ? versionstamp : `"${versionstamp}"`;
}

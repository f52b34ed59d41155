/**
 * `--where` on the commands that write one key, which then send a transaction with a check.
 *
 * @module
 */
import type { Command } from "commander";
import { CliError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";

/** The conditions of a write. */
export interface ConditionOptions {
  readonly where?: readonly string[];
  readonly ifMatch?: string;
  readonly idempotencyKey?: string;
}

/** Adds `--where`. */
export function withWhere(command: Command): Command {
  return command.option(
    "-w, --where <condition>",
    "apply only if the key exists and its value matches, as in 'stock>=1'; may be repeated",
    (condition: string, before: string[] = []) => [...before, condition],
  );
}

/** Commits one mutation if its key meets the conditions. Returns the response. @throws {CliError} */
export async function writeWhere(
  client: ServerCalls,
  { key, ...mutation }: { readonly key: Uint8Array; readonly [field: string]: unknown },
  { where, ifMatch = "*", idempotencyKey }: ConditionOptions,
): Promise<Record<string, unknown>> {
  const keyBase64 = key.toBase64();
  const checks = [
    ...where === undefined ? [] : [{ keyBase64, where }],
    ...ifMatch === "*" ? [] : [{ keyBase64, versionstamp: ifMatch.replaceAll('"', "") }],
  ];
  const answer = await client.json("/v1/txn", {
    method: "POST",
    headers: idempotencyKey === undefined ? {} : { "idempotency-key": idempotencyKey },
    json: { checks, mutations: [{ ...mutation, keyBase64 }] },
    accepted: [409],
  });
  if (answer.ok === true) return answer;
  if (!Array.isArray(answer.failedChecks)) {
    throw new CliError(String(answer.code), String(answer.detail));
  }
  const reason = "where" in checks[answer.failedChecks[0]]
    ? `the key does not exist or does not match ${where?.join(" and ")}`
    : "the key's versionstamp does not match --if-match";
  throw new CliError("check_failed", `Nothing was written: ${reason}`);
}

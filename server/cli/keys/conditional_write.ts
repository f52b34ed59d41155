/**
 * `--where` and `--fenced` on the commands that write one key, which then send a transaction with a check.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { type FenceOptions, withFence } from "./fence_option.ts";

/** The conditions of a write. */
export interface ConditionOptions extends FenceOptions {
  readonly where?: readonly string[];
  readonly ifMatch?: string;
  readonly ifAbsent?: boolean;
  readonly idempotencyKey?: string;
}

/** Adds `--where` and `--fenced`. */
export function withWhere(command: Command, io: CliIo): Command {
  return withFence(command, io).option(
    "-w, --where <condition>",
    "apply only if the key exists and its value matches, as in 'stock>=1'; may be repeated",
    (condition: string, before: string[] = []) => [...before, condition],
  );
}

/** Commits one mutation if its key meets the conditions. Returns the response. @throws {CliError} */
export async function writeWhere(
  client: ServerCalls,
  { key, ...mutation }: { readonly key: Uint8Array; readonly [field: string]: unknown },
  { where, ifMatch, ifAbsent, fenced = [], idempotencyKey }: ConditionOptions,
): Promise<Record<string, unknown>> {
  const keyBase64 = key.toBase64();
  const checks = [
    ...where === undefined && ifMatch !== "*" ? [] : [{ keyBase64, where: where ?? [] }],
    ...(ifMatch ?? "*") === "*" ? [] : [{ keyBase64, versionstamp: ifMatch?.replaceAll('"', "") }],
    ...ifAbsent === true ? [{ keyBase64, versionstamp: null }] : [],
    ...fenced,
  ];
  // Without a condition, only a read tells whether there was a value to delete.
  const reads = mutation.op === "delete" && where === undefined ? [{ keyBase64 }] : undefined;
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
  const reason = "where" in checks[answer.failedChecks[0]]
    ? `the key does not exist${where ? ` or does not match ${where.join(" and ")}` : ""}`
    : ifAbsent === true
    ? "the key exists"
    : "the key's versionstamp does not match --if-match";
  throw new CliError("check_failed", `Nothing was written: ${reason}`);
}

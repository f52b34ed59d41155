/**
 * `ankylo txn`: runs one transaction, given as the JSON body of `POST /v1/txn`.
 *
 * @module
 */
import type { Command } from "commander";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey, shownValue } from "../support/entry_text.ts";
import { printJson, printTable } from "../support/output.ts";
import { readTextInput } from "../support/value_argument.ts";
import { clientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import { type FenceOptions, withChecks, withFence } from "./fence_option.ts";

interface TransactionOptions extends ServerVerbOptions, FenceOptions {
  readonly idempotencyKey?: string;
}

export function defineTxn(command: Command, io: CliIo): void {
  command
    .argument("<file>", "file containing the JSON body of POST /v1/txn, or - for stdin")
    .option(
      "--idempotency-key <text>",
      "unique request ID that makes a retry safe: a duplicate is not applied again",
    );
  withServer(withFence(command, io), [
    "txn transfer.json",
    `txn - <<< '{"checks":[{"key":"a","versionstamp":null}],\n` +
    `      "mutations":[{"op":"set","key":"a","value":1}]}'`,
    `txn - <<< '{"checks":[{"key":"mug","where":["stock>=1"]}],\n` +
    `      "mutations":[{"op":"add","key":"mug","field":"stock","value":-1}]}'`,
  ]);
  command.action((file: string, options: TransactionOptions) => runTransaction(io, file, options));
}

async function runTransaction(
  io: CliIo,
  file: string,
  options: TransactionOptions,
): Promise<void> {
  const given = await readTextInput(io, file, "transaction");
  const body = options.fenced === undefined ? given : withChecks(given, options.fenced);
  const headers: Record<string, string> = { "content-type": "application/json" };
  if (options.idempotencyKey !== undefined) headers["idempotency-key"] = options.idempotencyKey;
  const answer = await clientOf(io, options).json("/v1/txn", {
    method: "POST",
    headers,
    body,
    accepted: [409],
  });
  if (options.output === "json") await printJson(io, answer);
  if (answer.ok !== true) {
    const failed = Array.isArray(answer.failedChecks) ? answer.failedChecks.join(", ") : "";
    throw new CliError(
      String(answer.code ?? "check_failed"),
      failed === "" || answer.code === "lock_lost"
        ? String(answer.detail)
        : `Transaction not committed; failed checks (zero-based): ${failed}`,
    );
  }
  if (options.output === "json") return;
  await io.write(`committed ${answer.versionstamp}\n`);
  for (const name of ["results", "outcomes", "cancelled"]) {
    if (Array.isArray(answer[name])) await io.write(`${name} ${JSON.stringify(answer[name])}\n`);
  }
  const reads = answer.reads as (Record<string, unknown> | null)[];
  if (reads.length === 0) return;
  const rows = reads.map((read) =>
    read === null ? ["", "(none)", ""] : [
      shownKey(read),
      shownValue(read, { isQuoted: true }),
      String(read.versionstamp),
    ]
  );
  await printTable(io, ["read", "value", "versionstamp"], rows);
}

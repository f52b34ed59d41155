/**
 * `ankylo del`: deletes one key, the keys with a prefix, or all keys.
 *
 * The server deletes at most 10,000 keys of a range at once. The verb deletes a larger range in steps. Each
 * step is atomic: it looks up its last key and deletes the range up to it.
 *
 * @module
 */
import type { Command } from "commander";
import { rangeDeleteKeyCountMax } from "../../formats/limits.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type ConditionOptions, quoted, withWhere, writeWhere } from "./conditional_write.ts";
import type { CliIo } from "../cli_io.ts";
import {
  keyBehind,
  keyBytes,
  type KeyFormOptions,
  keyPath,
  queryOf,
  tupleEnd,
} from "../support/key_argument.ts";
import { counted, printJson } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { countBriefly, countRange, readRange } from "../support/range_reads.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import { excludes } from "../support/argument_checks.ts";
import { confirmDeletion, requireYesInScript, yesHelp } from "../support/confirmation.ts";

interface DeleteOptions extends ServerVerbOptions, KeyFormOptions, ConditionOptions {
  readonly prefix?: string;
  readonly all?: boolean;
  readonly yes?: boolean;
}

/** A step reads its values, which may be large. A retry must still find its idempotency record. */
const stepHeaders = { "ankylo-timeout": "2m" };

export function defineDel(command: Command, io: CliIo): void {
  command
    .argument("[key]", "the key, as text")
    .option("--key-base64", "the key or prefix is base64-encoded")
    .option(
      "-p, --prefix <prefix>",
      "delete all keys with this prefix, in atomic batches of up to 10,000",
    )
    .option("--all", "delete every key in the database, in the same way")
    .option("--if-match <versionstamp>", "apply only if the key's current versionstamp matches")
    .option(
      "--idempotency-key <text>",
      "unique request ID that makes a retry safe: a duplicate is not applied again",
    )
    .option("-y, --yes", yesHelp);
  withServer(withWhere(command, io), ["del greeting", "del --prefix city/AT/ --yes"]);
  for (const range of ["--prefix", "--all"]) {
    excludes(command, range, ["--where", "--fenced", "--if-match", "--idempotency-key"]);
  }
  command.action(async (key: string | undefined, options: DeleteOptions) => {
    if ([key, options.prefix, options.all].filter((given) => given !== undefined).length !== 1) {
      throw usageError("Specify exactly one of a key, --prefix and --all");
    }
    await (key === undefined ? deletePrefix(io, options) : deleteKey(io, key, options));
  });
}

async function deleteKey(io: CliIo, key: string, options: DeleteOptions): Promise<void> {
  const headers: Record<string, string> = {};
  if (options.ifMatch !== undefined) headers["if-match"] = quoted(options.ifMatch);
  if (options.idempotencyKey !== undefined) headers["idempotency-key"] = options.idempotencyKey;
  const [client, bytes] = [clientOf(io, options), keyBytes(key, options.keyBase64 === true)];
  const answer: Record<string, unknown> = (options.where ?? options.fenced) === undefined
    ? await client.json(keyPath(bytes), { method: "DELETE", headers })
    : await writeWhere(client, { op: "delete", key: bytes }, options)
      .then(({ versionstamp, reads }) => ({
        deleted: (reads as unknown[])[0] !== null,
        versionstamp,
      }));
  if (options.output === "json") return await printJson(io, answer);
  await io.write(answer.deleted === true ? "deleted\n" : "there was no such key\n");
}

async function deletePrefix(io: CliIo, options: DeleteOptions): Promise<void> {
  requireYesInScript(io, options, options.all ? "all keys" : "a range of keys");
  const client = clientOf(io, options).retryOverload(io);
  const prefix = options.prefix === undefined
    ? undefined
    : keyBytes(options.prefix, options.keyBase64 === true);
  const end = tupleEnd(prefix, options);
  let total: number | undefined;
  if (options.yes !== true) {
    total = (await countRange(io, client, { prefix, end })).count;
    if (total > 0) confirmDeletion(io, counted(total, "key"));
  } else if (io.isErrorTerminal) {
    total = (await countBriefly(client, { prefix, end }))?.count;
  }
  const { deletedCount, versionstamp } = await deleteRange(io, client, { prefix, end, total });
  if (options.output === "json") {
    return await printJson(io, { deleted: deletedCount, versionstamp });
  }
  await io.write(`deleted ${counted(deletedCount, "key")}\n`);
}

/** Deletes the keys with a prefix, or all keys without one. @param range.total The expected number, for the progress bar. */
export async function deleteRange(
  io: CliIo,
  client: ServerCalls,
  { prefix, end: rangeEnd, total }: {
    readonly prefix: Uint8Array | undefined;
    readonly end?: Uint8Array;
    readonly total: number | undefined;
  },
): Promise<{ deletedCount: number; versionstamp: unknown }> {
  using progress = new Progress(io, { unit: "keys", total });
  let deletedCount = 0;
  let versionstamp: unknown = null;
  // Each step starts at the end of the last one, and so skips the deleted keys.
  let start: Uint8Array | undefined;
  for (;;) {
    const end = await endOfStep(io, client, { prefix, start, end: rangeEnd });
    const all = (prefix ?? start ?? end) === undefined ? "true" : undefined;
    const remove = (limit?: string) =>
      client.json(`/v1/kv${queryOf({ prefix, start, end: end ?? rangeEnd, all, limit })}`, {
        method: "DELETE",
        headers: stepHeaders,
      });
    for (let hasMore = true; hasMore;) {
      const answer = await remove().catch((error) => {
        if (!(error instanceof CliError) || error.code !== "invalid_request") throw error;
        // Keys with many entries in indexes go fewer at a time.
        return remove(String(rangeDeleteKeyCountMax));
      });
      deletedCount += Number(answer.deleted);
      versionstamp = answer.versionstamp;
      progress.update(deletedCount);
      hasMore = answer.more === true;
    }
    if (end === undefined) break;
    start = end;
  }
  return { deletedCount, versionstamp };
}

/** Returns the end of the next step, or `undefined` if it is the last one. */
async function endOfStep(
  io: CliIo,
  client: ServerCalls,
  left: { readonly prefix?: Uint8Array; readonly start?: Uint8Array; readonly end?: Uint8Array },
): Promise<Uint8Array | undefined> {
  const limit = String(rangeDeleteKeyCountMax);
  const page = await readRange(
    io,
    client,
    `/v1/kv${queryOf({ ...left, keys_only: "true", limit })}`,
  );
  if (page.cursor === null) return undefined;
  const entries = page.entries as { key?: string; keyBase64?: string }[];
  const last = entries.at(-1);
  if (last === undefined) return undefined;
  return keyBehind(keyBytes(last.key ?? last.keyBase64 ?? "", last.key === undefined));
}

/**
 * `ankylo get` and `ankylo put`: read and write one key.
 *
 * @module
 */
import type { Command } from "commander";
import { latin1Decode } from "../../../storage/env/definitions.ts";
import { jsonOfV8, valueForm } from "../../node/values.ts";
import { storedTypeHeader } from "../../formats/charset.ts";
import { parseTime, parseVersionstamp } from "../../formats/times.ts";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { keyBytes, keyPath, withQuery } from "../support/key_argument.ts";
import { type ConditionOptions, quoted, withWhere, writeWhere } from "./conditional_write.ts";
import { givenPrefix } from "./key_forms.ts";
import { type StalenessOptions, stalenessQuery, withStaleness } from "./staleness.ts";
import { printJson, visible } from "../support/output.ts";
import { givenValue, type ValueOptions, withValue } from "../support/value_argument.ts";
import {
  atHelp,
  clientOf,
  duration,
  type KeyVerbOptions,
  moment,
  withServer,
} from "../support/verb_options.ts";

interface GetOptions extends KeyVerbOptions, StalenessOptions {
  readonly at?: string;
  readonly prefix?: string | true;
}

interface PutOptions extends KeyVerbOptions, ValueOptions, ConditionOptions {
  readonly ttl?: string;
  readonly keepTtl?: boolean;
  readonly lease?: string;
  readonly ifAbsent?: boolean;
}

export function defineGet(get: Command, io: CliIo): void {
  get
    .argument("[key]", "the key, as text; with --prefix, '' for all keys")
    .option(
      "--prefix [prefix]",
      "list the keys with this prefix instead, as `list` does; '' for all keys",
    )
    .option("--key-base64", "the key is base64-encoded")
    .option("--at <version>", atHelp, moment);
  withServer(withStaleness(get), [
    "get greeting",
    "get city/AT/Wien --output json",
    "get greeting --at 2026-11-23T08:00:00Z",
  ]);
  get.action(async (key: string | undefined, options: GetOptions) => {
    if (options.prefix !== undefined) {
      const { runList } = await import("./list_verb.ts");
      return await runList(io, givenPrefix(key, options.prefix), options);
    }
    if (key === undefined) throw usageError("missing required argument 'key'");
    if (key === "") throw usageError("The argument <key> is empty");
    await runGet(io, key, options);
  });
}

export function definePut(put: Command, io: CliIo): void {
  put
    .argument("<key>", "the key, as text")
    .option("--key-base64", "the key is base64-encoded");
  withWhere(withValue(put), io)
    .option("--ttl <duration>", "time to live, such as 30m (default: no expiry)", duration)
    .option("--keep-ttl", "keep the key's current expiry")
    .option("--lease <id>", "delete the key when this lease ends")
    .option("--if-match <versionstamp>", "apply only if the key's current versionstamp matches")
    .option("--if-absent", "write only if the key does not exist")
    .option(
      "--idempotency-key <text>",
      "unique request ID that makes a retry safe: a duplicate is not applied again",
    );
  withServer(put, [
    "put greeting hello",
    `put user/1 '{"name":"Ada"}' -t json`,
    "put photo --file photo.png --content-type image/png --if-absent",
    "put session/7 active --ttl 30m",
  ]);
  put.action((key: string, value: string | undefined, options: PutOptions) =>
    runPut(io, { key, value }, options)
  );
}

async function runGet(io: CliIo, text: string, options: GetOptions): Promise<void> {
  const key = keyBytes(text, options.keyBase64 === true);
  const path = withQuery(keyPath(key), { at: options.at, ...stalenessQuery(options) });
  await printValue(io, { key, response: await clientOf(io, options).send(path) }, options);
}

/** Prints the value in a response: its bytes or, with `--output json`, its entry. */
export async function printValue(
  io: CliIo,
  { key, response }: { readonly key: Uint8Array; readonly response: Response },
  options: KeyVerbOptions,
): Promise<void> {
  const bytes = await response.bytes();
  if (options.output === "table") {
    // A serialized Deno KV value is unreadable on a terminal. A pipe always gets the stored bytes.
    const isDecoded = io.isOutputTerminal &&
      valueForm(
        response.headers.get(storedTypeHeader) ?? response.headers.get("content-type") ?? "",
      ) === "v8";
    const json = isDecoded ? jsonOfV8(bytes) : undefined;
    return await io.write(json === undefined ? bytes : `${visible(json)}\n`);
  }
  const { entryJson } = await import("../../formats/entries.ts");
  const versionstamp = response.headers.get("etag")?.replace(/^W\/|"/g, "") ?? "";
  await io.write(
    entryJson(latin1Decode(key, 0, key.length), {
      bytes,
      contentType: response.headers.get(storedTypeHeader) ?? response.headers.get("content-type") ??
        "application/octet-stream",
      version: parseVersionstamp(versionstamp) ?? 0,
      expiresAt: parseTime(response.headers.get("ankylo-expires-at") ?? ""),
    }) + "\n",
  );
}

async function runPut(
  io: CliIo,
  given: { readonly key: string; readonly value: string | undefined },
  options: PutOptions,
): Promise<void> {
  if (options.ifMatch !== undefined && options.ifAbsent === true) {
    throw usageError("--if-match and --if-absent are mutually exclusive");
  }
  if (options.where !== undefined && options.ifAbsent === true) {
    throw usageError("--where and --if-absent are mutually exclusive");
  }
  const key = keyBytes(given.key, options.keyBase64 === true);
  const { keepTtl } = options;
  const lifetime = { ttl: options.ttl, lease: options.lease };
  const path = withQuery(keyPath(key), { ...lifetime, keep_ttl: keepTtl ? "true" : undefined });
  const { body, contentType } = await givenValue(io, given.value, options);
  const headers: Record<string, string> = { "content-type": contentType };
  if (options.ifMatch !== undefined) headers["if-match"] = quoted(options.ifMatch);
  if (options.ifAbsent === true) headers["if-none-match"] = "*";
  if (options.idempotencyKey !== undefined) headers["idempotency-key"] = options.idempotencyKey;
  const client = clientOf(io, options);
  const answer = (options.where ?? options.fenced) === undefined
    ? await client.json(path, { method: "PUT", headers, body })
    : await writeWhere(
      client,
      { op: "set", key, valueBase64: body.toBase64(), contentType, keepTtl, ...lifetime },
      options,
    ).then(({ versionstamp }) => ({ versionstamp }));
  if (options.output === "json") return await printJson(io, answer);
  await io.write(`${answer.versionstamp}\n`);
}

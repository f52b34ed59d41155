/**
 * `ankylo patch`: changes part of a JSON document.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { mergeType, patchType } from "../../formats/forms.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { keyBytes, keyPath, withQuery } from "../support/key_argument.ts";
import { printJson } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { readTextInput } from "../support/value_argument.ts";
import { clientOf, duration, type KeyVerbOptions, withServer } from "../support/verb_options.ts";
import { type ConditionOptions, quoted, withWhere, writeWhere } from "./conditional_write.ts";
import { printValue } from "./key_verbs.ts";

interface PatchOptions extends KeyVerbOptions, ConditionOptions {
  readonly file?: string;
  readonly type?: "merge" | "json";
  readonly print?: boolean;
  readonly upsert?: boolean;
  readonly ttl?: string;
}

interface Patch {
  readonly key: Uint8Array;
  readonly op: "merge" | "patch";
  readonly text: string;
}

/** Adds `patch`. */
export function definePatch(command: Command, io: CliIo): void {
  command
    .argument("<key>", "the key, as text")
    .argument("[patch]", "a JSON Merge Patch object or a JSON Patch array; - reads stdin")
    .option("--key-base64", "the key is base64-encoded")
    .option("-f, --file <path>", "read the patch from a file")
    .addOption(
      new Option("-t, --type <type>", "kind of patch (default json for an array, otherwise merge)")
        .choices(["merge", "json"]),
    )
    .option("--upsert", "create the document if the key does not exist; for a merge patch only")
    .option("--ttl <duration>", "new time to live (default: keep the expiry)", duration)
    .option("--print", "print the new document instead, as `get` does");
  withWhere(command, io)
    .option("--if-match <versionstamp>", "apply only if the key's current versionstamp matches")
    .option(
      "--idempotency-key <text>",
      "unique request ID that makes a retry safe: a duplicate is not applied again",
    );
  withServer(command, [
    `patch product/mug '{"price":9.5,"sale":null}'`,
    `patch product/mug '[{"op":"add","path":"/tags/-","value":"new"}]' --print`,
    `patch page/home '{"title":"Home"}' --upsert`,
    `patch order/7 '{"state":"shipped"}' --where state=paid`,
  ]).action(async (name: string, given: string | undefined, options: PatchOptions) => {
    const key = keyBytes(name, options.keyBase64 === true);
    const text = await readPatch(io, given, options);
    const type = options.type ?? (/^\s*\[/.test(text) ? "json" : "merge");
    if (options.type === undefined && !/^\s*[[{]/.test(text)) {
      throw usageError(`The patch must be a JSON object or array, such as '{"price":9.5}'`);
    }
    if (options.upsert && type === "json") {
      throw usageError("--upsert requires a merge patch, which is a JSON object");
    }
    const patch = { key, op: type === "json" ? "patch" : "merge", text } as const;
    const send = (options.where ?? options.fenced) === undefined ? patchKey : patchWhere;
    const result = await send(clientOf(io, options), patch, options);
    if (result instanceof Response) return await printValue(io, { key, response: result }, options);
    const { versionstamp } = result;
    await (options.output === "json"
      ? printJson(io, { versionstamp })
      : io.write(`${versionstamp}\n`));
  });
}

async function readPatch(
  io: CliIo,
  given: string | undefined,
  { file }: PatchOptions,
): Promise<string> {
  if (given !== undefined && file !== undefined) {
    throw usageError("A patch argument and --file are mutually exclusive");
  }
  if (given !== undefined && given !== "-") return given;
  if (file === undefined && io.isInputTerminal) {
    io.writeError("enter the patch, then press Ctrl-D\n");
  }
  return await readTextInput(io, file ?? "-", "patch");
}

function patchKey(
  client: ServerCalls,
  { key, op, text }: Patch,
  { ifMatch, idempotencyKey, print, upsert, ttl }: PatchOptions,
): Promise<Response | Record<string, unknown>> {
  const headers = {
    "content-type": op === "merge" ? mergeType : patchType,
    ...ifMatch !== undefined && { "if-match": quoted(ifMatch) },
    ...idempotencyKey !== undefined && { "idempotency-key": idempotencyKey },
    ...print && { prefer: "return=representation" },
  };
  const request = { method: "PATCH", headers, body: text } as const;
  const path = withQuery(keyPath(key), { upsert: upsert ? "true" : undefined, ttl });
  return print ? client.send(path, request) : client.json(path, request);
}

async function patchWhere(
  client: ServerCalls,
  { key, op, text }: Patch,
  options: PatchOptions,
): Promise<Response | Record<string, unknown>> {
  const path = options.print ? keyPath(key) : undefined;
  // As bytes, its numbers keep their digits.
  const valueBase64 = new TextEncoder().encode(text).toBase64();
  const answer = await writeWhere(
    client,
    { op, key, valueBase64, upsert: options.upsert, ttl: options.ttl },
    options,
  );
  if (path === undefined) return answer;
  return await client.send(withQuery(path, { at: String(answer.versionstamp) })).catch((cause) => {
    const message =
      `The patch was applied as ${answer.versionstamp}, but cannot be printed: ${cause.message}`;
    throw new CliError("outcome_unknown", message, { cause });
  });
}

/**
 * Lets every command that takes keys accept Deno KV tuples, and an optional prefix argument as `--prefix`.
 *
 * Hooks rewrite the arguments, so a command sees only text or, with `keyBase64`, base64.
 *
 * `["user", 1]` is also a valid text key. Without `--key-format`, the stored keys decide, and text wins a tie.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { formatTuple, parseTuple, tupleParts } from "../../formats/tuples.js";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { historyPath, keyBytes, queryOf } from "../support/key_argument.ts";
import { visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf } from "../support/verb_options.ts";

const keyOptions: readonly string[] = [
  "key",
  "prefix",
  "start",
  "end",
  "intoPrefix",
  "read",
  "write",
  "admin",
];
/** These work without a server, on deleted keys, or grant access, so their meaning must not depend on stored keys. */
const explicitOnly: ReadonlySet<string> = new Set(["restore", "undo", "archive", "token", "link"]);

/** Extends a command and its subcommands, where they have `--key-base64`. */
export function addKeyForms(command: Command, io: CliIo): void {
  for (const subcommand of command.commands) addKeyForms(subcommand, io);
  const has = (flag: string) => command.options.some(({ long }) => long === flag);
  if (!has("--key-base64")) return;
  const [first, second] = command.registeredArguments;
  if (first?.name() === "prefix" && !first.required && second === undefined && !has("--prefix")) {
    command.option("--prefix [prefix]", "same as the prefix argument; '' for all keys");
    command.hook("preAction", () => {
      command.processedArgs[0] = givenPrefix(command.processedArgs[0], command.opts().prefix);
      command.setOptionValue("prefix", undefined);
    });
  }
  const format = new Option("--key-format <format>", 'how to read a key such as ["user", 1]');
  command.addOption(format.choices(["text", "tuple"]).conflicts("keyBase64"));
  command.hook("preAction", () => encodeTuples(command, io));
}

/** Returns the prefix of `P`, `--prefix P` or, as in etcdctl, `P --prefix`. @throws {CliError} */
export function givenPrefix(
  argument: string | undefined,
  option: string | true | undefined,
): string | undefined {
  if (option === undefined || (option === true && argument !== undefined)) return argument;
  if (option !== true && argument === undefined) return option;
  throw usageError("Specify exactly one prefix, as an argument or after --prefix");
}

async function encodeTuples(command: Command, io: CliIo): Promise<void> {
  const { keyFormat, keyBase64 } = command.opts();
  if (keyBase64 === true) return mapKeys(command, (text) => keyBytes(text, true).toBase64());
  if (keyFormat === "text") return;
  const texts: string[] = [];
  mapKeys(command, (text) => {
    texts.push(text);
    return text;
  });
  if (keyFormat === undefined) {
    if (texts.length === 0 || !texts.every(looksLikeTuple)) return;
    const isExplicit = [command, command.parent].some((one) => explicitOnly.has(one?.name() ?? ""));
    const stored = isExplicit
      ? undefined
      : await storedFormat(clientOf(io, command.opts()), texts[0]);
    if (stored === undefined) {
      io.writeError(
        `treating ${visible(texts[0])} as text; for a Deno KV key, add --key-format tuple\n`,
      );
    }
    if (stored !== "tuple") return;
  }
  mapKeys(command, (text) => tupleBytes(text).toBase64());
  command.setOptionValue("keyBase64", true);
  command.setOptionValue("keyFormat", "tuple");
}

/** Replaces every argument and option to which `--key-base64` applies. */
function mapKeys(command: Command, change: (text: string) => string): void {
  const changed = (given: unknown) =>
    typeof given === "string" ? change(given) : Array.isArray(given) ? given.map(change) : given;
  const names = ["key", "prefix", ...command.parent?.name() === "partition" ? ["name"] : []];
  for (const [at, argument] of command.registeredArguments.entries()) {
    if (names.includes(argument.name())) {
      command.processedArgs[at] = changed(command.processedArgs[at]);
    }
  }
  for (const [name, given] of Object.entries(command.opts())) {
    if (keyOptions.includes(name)) command.setOptionValue(name, changed(given));
  }
}

/** False for `[]` and `[true]`, whose bytes are also prefixes of ordinary text keys. */
function looksLikeTuple(text: string): boolean {
  const bytes = parseTuple(text);
  return bytes !== undefined && formatTuple(bytes) !== undefined;
}

function tupleBytes(text: string): Uint8Array {
  const bytes = parseTuple(text);
  if (bytes !== undefined) return bytes;
  throw usageError(
    `Invalid tuple ${
      visible(text)
    }: expected parts such as ["text", 1.5, 9007199254740993n, true, Uint8Array([1])]`,
  );
}

/** Looks for the key itself in both forms, even if deleted, and then for keys with the same first part. */
async function storedFormat(
  client: ServerCalls,
  text: string,
): Promise<"text" | "tuple" | undefined> {
  // One form may be too long, or outside the token's permissions.
  const request = { accepted: [400, 403, 404, 413, 414] };
  const hasKeys = async (prefix: Uint8Array) => {
    const query = queryOf({ prefix, keys_only: "true", limit: "1" });
    const { entries } = await client.json(`/v1/kv${query}`, request);
    return Array.isArray(entries) && entries.length > 0;
  };
  const isKnown = async (key: Uint8Array) =>
    await hasKeys(key) ||
    "versions" in await client.json(`${historyPath(key)}?values=false&limit=1`, request);
  const tuple = tupleBytes(text);
  if (await isKnown(keyBytes(text, false))) return "text";
  if (await isKnown(tuple)) return "tuple";
  if (await hasKeys(keyBytes(text.split(/(?<=,)/)[0], false))) return "text";
  return await hasKeys(tuple.subarray(0, tupleParts(tuple)?.[0].end)) ? "tuple" : undefined;
}

/**
 * `ankylo retention`: shows and changes how long old versions are kept, by prefix.
 *
 * @module
 */
import type { Command } from "commander";
import { durationHint, parseDurationMs } from "../../wire/durations.ts";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { prefixBase64Help, prefixPath, prefixShown } from "../support/key_argument.ts";
import { printJson, printTable } from "../support/output.ts";
import {
  clientOf,
  duration,
  type KeyVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Retention } from "../support/responses.ts";

type Rule = Partial<Omit<Retention["rules"][number], symbol>>;

const route = "/v1/admin/retention";

export function defineRetention(command: Command, io: CliIo): void {
  withExamples(command, ["retention", "retention set audit/ 30d", "retention remove audit/"]);
  const list = command
    .command("list", { isDefault: true })
    .description("show the default retention period and per-prefix rules");
  withServer(list, ["retention", "retention list --output json"]);
  list.action((options: KeyVerbOptions) => runList(io, options));

  const set = command
    .command("set")
    .description("set the retention rule for a prefix")
    .argument("<prefix>", "key prefix; the longest matching prefix applies")
    .argument("<retention>", "a duration such as 1m, or versions=N for the newest N of each key")
    .option("--key-base64", prefixBase64Help);
  withServer(set, ["retention set audit/ 30d", "retention set counter/ versions=5"]);
  set.action((prefix: string, term: string, options: KeyVerbOptions) =>
    runSet(io, { prefix, term }, options)
  );

  const remove = command
    .command("remove")
    .description("remove the rule of a prefix")
    .argument("<prefix>", "prefix of the rule")
    .option("--key-base64", prefixBase64Help);
  withServer(remove, ["retention remove audit/"]);
  remove.action((prefix: string, options: KeyVerbOptions) => runRemove(io, prefix, options));
}

async function runList(io: CliIo, options: KeyVerbOptions): Promise<void> {
  const answer = await clientOf(io, options).json<Retention>(route);
  if (options.output === "json") return await printJson(io, answer);
  const { rules = [], ...node } = answer;
  await printTable(
    io,
    ["keys", "kept", "oldest", "oldest time"],
    [
      ...rules.map((rule) => rowOf(prefixShown(rule), rule)),
      rowOf(rules.length === 0 ? "all keys" : "all other keys", node),
    ],
  );
}

function rowOf(keys: string, { retention, versions, oldest, oldestTime }: Rule): string[] {
  const kept = versions === undefined ? retention ?? "" : `${versions} versions`;
  return [keys, kept, oldest ?? "", oldestTime ?? ""];
}

async function runSet(
  io: CliIo,
  given: { readonly prefix: string; readonly term: string },
  options: KeyVerbOptions,
): Promise<void> {
  const answer = await clientOf(io, options).json(prefixPath(route, given.prefix, options), {
    method: "PUT",
    json: termOf(given.term),
  });
  if (options.output === "json") return await printJson(io, answer);
  await io.write("set\n");
}

/** Returns the request body of a term. @throws {CliError} for a wrong term. */
function termOf(term: string): { retention: string } | { versions: number } {
  const count = /^versions=([1-9]\d{0,8})$/.exec(term)?.[1];
  if (count !== undefined) return { versions: Number(count) };
  if (parseDurationMs(term) !== undefined) return { retention: duration(term) };
  throw usageError(
    `Invalid retention ${term}: expected a duration such as 1m, or versions=5${durationHint(term)}`,
  );
}

async function runRemove(io: CliIo, prefix: string, options: KeyVerbOptions): Promise<void> {
  const answer = await clientOf(io, options).json(prefixPath(route, prefix, options), {
    method: "DELETE",
  });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(answer.deleted === false ? "there was no such rule\n" : "removed\n");
}

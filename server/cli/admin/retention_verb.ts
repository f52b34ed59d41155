/**
 * `ankylo retention`: shows and changes how long old versions are kept, by prefix.
 *
 * @module
 */
import type { Command } from "commander";
import { durationHint, parseDurationMs } from "../../formats/durations.ts";
import { decidingKeys, ruleOf, treePatternOf } from "../../node/definitions.ts";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { prefixBase64Help, prefixPath, prefixShown, prefixText } from "../support/key_argument.ts";
import { printJson, printTable } from "../support/output.ts";
import {
  clientOf,
  duration,
  type KeyVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Retention } from "../support/responses.ts";
import { confirmLoss } from "../support/confirmation.ts";

type Rule = Partial<Omit<Retention["rules"][number], symbol>>;

/** A rule with its prefix as a tree key, in which form the server's functions compare rules. */
interface ScopedRule {
  readonly prefix: string;
  readonly pattern: ReturnType<typeof treePatternOf>;
  readonly rule: Rule;
}

interface ChangeOptions extends KeyVerbOptions {
  readonly yes?: boolean;
}

const yesHelp = "do not ask before old versions that are kept now are given up";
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
    .argument("<prefix>", "key prefix, or a pattern with one segment *; the longest match applies")
    .argument("<retention>", "a duration such as 1m, or versions=N for the newest N of each key")
    .option("--key-base64", prefixBase64Help)
    .option("-y, --yes", yesHelp);
  withServer(set, [
    "retention set audit/ 30d",
    "retention set counter/ versions=5",
    "retention set 't/*/audit/' 90d",
  ]);
  set.action((prefix: string, term: string, options: ChangeOptions) =>
    runSet(io, { prefix, term }, options)
  );

  const remove = command
    .command("remove")
    .description("remove the rule of a prefix")
    .argument("<prefix>", "prefix of the rule")
    .option("--key-base64", prefixBase64Help)
    .option("-y, --yes", yesHelp);
  withServer(remove, ["retention remove audit/"]);
  remove.action((prefix: string, options: ChangeOptions) => runRemove(io, prefix, options));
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
  options: ChangeOptions,
): Promise<void> {
  const term = termOf(given.term);
  await confirmShortening(io, { prefix: given.prefix, term }, options);
  const answer = await clientOf(io, options).json(prefixPath(route, given.prefix, options), {
    method: "PUT",
    json: term,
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

async function runRemove(io: CliIo, prefix: string, options: ChangeOptions): Promise<void> {
  await confirmShortening(io, { prefix }, options);
  const answer = await clientOf(io, options).json(prefixPath(route, prefix, options), {
    method: "DELETE",
  });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(answer.deleted === false ? "there was no such rule\n" : "removed\n");
}

/** Asks before keys keep less history than they do now. Without a term, the prefix loses its rule. */
async function confirmShortening(
  io: CliIo,
  given: { readonly prefix: string; readonly term?: Rule },
  options: ChangeOptions,
): Promise<void> {
  if (options.yes === true) return;
  const { rules = [], ...node } = await clientOf(io, options).json<Retention>(route);
  const prefix = prefixText(given.prefix, options.keyBase64);
  const current = rules.map((rule): ScopedRule => {
    const text = prefixText(rule.prefix ?? rule.prefixBase64, rule.prefix === undefined);
    return scoped(text, rule);
  });
  const changed = scoped(prefix, { ...given.term, pattern: true });
  const next = current.filter((rule) => rule.prefix !== changed.prefix)
    .concat(given.term === undefined ? [] : changed);
  for (const list of [current, next]) {
    list.sort((left, right) => left.prefix < right.prefix ? -1 : 1);
  }
  for (const key of decidingKeys([current, next])) {
    const [before, after] = [current, next].map((rules) => ruleOf({ rules }, key)?.rule);
    if (keepsAll(after ?? node, before ?? node)) continue;
    const keeper = before === undefined
      ? `the default of ${node.retention}`
      : `the rule for ${prefixShown(before)}`;
    return confirmLoss(io, `This deletes old versions that ${keeper} has kept`);
  }
}

function scoped(text: string, rule: Rule): ScopedRule {
  const prefix = `k${text}`;
  return { prefix, pattern: rule.pattern === true ? treePatternOf(prefix) : undefined, rule };
}

function keepsAll(next: Rule, current: Rule): boolean {
  return current.versions === undefined
    ? (parseDurationMs(next.retention ?? "") ?? 0) >=
      (parseDurationMs(current.retention ?? "") ?? 0)
    : (next.versions ?? 0) >= current.versions;
}

/**
 * `ankylo index`: creates, lists and drops indexes.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { runJob } from "../support/job_follower.ts";
import {
  allKeysHelp,
  prefixBase64Help,
  type Prefixed,
  prefixShown,
  rulePrefixHelp,
  ruleSelection,
  withQuery,
} from "../support/key_argument.ts";
import { grouped, printJson, printTable, sizeText } from "../support/output.ts";
import {
  clientOf,
  type KeyVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Index, Indexes, Job } from "../support/responses.ts";
import type { PathFor, WithQuery } from "../support/api_paths.ts";

interface IndexOptions extends KeyVerbOptions {
  readonly unique?: boolean;
  readonly wait?: boolean;
}

/** The name of an index, as answers have it. */
export interface IndexName extends Prefixed {
  readonly fields: string;
}

/** The route of indexes. */
export const indexesRoute = "/v1/admin/indexes";

export function defineIndex(command: Command, io: CliIo): void {
  withExamples(command, [
    "index create city/ country lat",
    "index",
    "index drop city/ country lat",
  ]);
  const list = command
    .command("list", { isDefault: true })
    .description("list indexes with their state, size and last use");
  withServer(list, ["index list", "index list --output json"]);
  list.action((options: IndexOptions) => runList(io, options));

  const create = command
    .command("create")
    .description("create an index and wait for the build. The build continues after Ctrl-C")
    .argument("<prefix>", `${rulePrefixHelp}. With a * segment, each tenant is indexed separately`)
    .argument(
      "<fields...>",
      "1 to 4 fields: equality fields first, then the range or sort field",
    )
    .option("--unique", "reject duplicate values, or combinations of the fields")
    .option("--no-wait", "do not wait for the build")
    .option("--all", allKeysHelp)
    .option("--key-base64", prefixBase64Help);
  withServer(create, [
    "index create city/ country lat",
    "index create user/ email --unique",
    "index create 't/*/user/' email --unique",
    "index create seat/ flight row letter --unique",
  ]);
  create.action((prefix: string, fields: string[], options: IndexOptions) =>
    runCreate(io, pathOf(prefix, fields, options), options)
  );

  const drop = command
    .command("drop")
    .description("drop an index or cancel its build. No keys are deleted")
    .argument("<prefix>", rulePrefixHelp)
    .argument("<fields...>", "indexed fields, in order")
    .option("--all", allKeysHelp)
    .option("--key-base64", prefixBase64Help);
  withServer(drop, ["index drop city/ country lat"]);
  drop.action(async (prefix: string, fields: string[], options: IndexOptions) => {
    const path = pathOf(prefix, fields, options);
    const answer = await clientOf(io, options).json(path, { method: "DELETE" });
    if (options.output === "json") return await printJson(io, answer);
    await io.write(answer.deleted === false ? "there was no such index\n" : "dropped\n");
  });
}

/** Names the keys of an index for people. */
export function keysShown(index: IndexName): string {
  return index.prefix === "" ? "all keys" : prefixShown(index);
}

function pathOf(
  prefix: string,
  fields: readonly string[],
  options: IndexOptions,
): WithQuery<typeof indexesRoute> {
  const selection = ruleSelection(prefix, options);
  // This route names an index of all keys by its empty prefix.
  return withQuery(indexesRoute, {
    prefix: "all" in selection ? "" : selection.prefix,
    fields: fields.join(","),
  });
}

async function runCreate(io: CliIo, path: PathFor<"PUT">, options: IndexOptions): Promise<void> {
  const client = clientOf(io, options);
  const request = { method: "PUT", body: { unique: options.unique === true } } as const;
  const answer = await runJob<Index | Job & { readonly state: "running" }>(io, client, {
    ...request,
    path,
    name: "build",
    isLeft: !options.wait,
  });
  if (options.output === "json") return await printJson(io, answer);
  if (answer.state === "running") {
    return await io.write("build started; `ankylo index` shows its progress\n");
  }
  const { entries, sizeBytes } = answer;
  await io.write(`ready: about ${grouped(entries)} entries, ${sizeText(sizeBytes)}\n`);
}

async function runList(io: CliIo, options: IndexOptions): Promise<void> {
  const answer = await clientOf(io, options).json<Indexes>(indexesRoute);
  if (options.output === "json") return await printJson(io, answer);
  const { indexes } = answer;
  if (indexes.length === 0) return await io.write("no indexes\n");
  await printTable(
    io,
    ["keys", "fields", "state", "entries", "size", "last use"],
    indexes.map((index) => [
      keysShown(index),
      index.unique ? `${index.fields} (unique)` : index.fields,
      stateOf(index) +
      (index.upgrade ? ` (upgrade ${stateOf({ ...index, ...index.upgrade })})` : ""),
      grouped(index.entries),
      sizeText(index.sizeBytes),
      index.usedAt ?? "unknown",
    ]),
  );
}

function stateOf(
  { state, progress, holders }: Pick<Index, "progress" | "holders"> & { readonly state: string },
): string {
  const keys = holders?.map(({ key, keyBase64 }) => shownKey({ key, keyBase64 }));
  if (keys?.length === 1) return `${state}: ${keys[0]} has too many combinations`;
  if (keys !== undefined && keys[0] === keys[1]) return `${state}: ${keys[0]} has JSON as text`;
  if (keys !== undefined) return `${state}: ${keys.join(" = ")}`;
  if (!progress?.totalBytes) return state;
  return `${state} ${Math.floor(100 * progress.doneBytes / progress.totalBytes)} %`;
}

/**
 * `ankylo list`: lists the keys of a range with their values.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "./cli_io.ts";
import { keyBytes, queryOf } from "./key_argument.ts";
import { printJson, printTable, shorten } from "./output.ts";
import {
  atHelp,
  clientOf,
  moment,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "./verb_options.ts";

interface ListOptions extends ServerVerbOptions {
  readonly keyBase64?: boolean;
  readonly start?: string;
  readonly end?: string;
  readonly at?: string;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
  readonly count?: boolean;
  readonly all?: boolean;
}

interface ListedEntry {
  readonly key?: string;
  readonly keyBase64?: string;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string;
  readonly versionstamp: string;
  readonly expiresAt?: string | null;
}

const encoder = new TextEncoder();

export function addList(program: Command, io: CliIo): void {
  const command = program
    .command("list")
    .description("list keys in byte order")
    .argument("[prefix]", "only keys with this prefix")
    .option("--key-base64", "prefix, start and end are given as base64")
    .option("--start <key>", "first key")
    .option("--end <key>", "end of the range; this key is not part of it")
    .option("--at <version>", atHelp, moment)
    .option("-l, --limit <n>", "number of keys at most, up to 10,000 (default 100)", wholeNumber(1))
    .option("-r, --reverse", "in falling order")
    .option("-k, --keys-only", "without values")
    .option("-c, --count", "print only the number of keys")
    .option("-a, --all", "all keys from one snapshot, an entry a line; one object with -o json");
  withExamples(withServer(command), [
    "list city/AT/ --limit 10",
    "list --start a --end m --keys-only",
    "list city/ --count",
    "list city/ --all > cities.ndjson",
    "list city/ --count --at 2026-11-23T08:00:00Z",
  ]);
  command.action((prefix: string | undefined, options: ListOptions) =>
    runList(io, prefix, options)
  );
}

async function runList(
  io: CliIo,
  prefix: string | undefined,
  options: ListOptions,
): Promise<void> {
  const client = clientOf(io, options);
  const bytes = (text: string | undefined) =>
    text === undefined ? undefined : keyBytes(text, options.keyBase64 === true);
  const range = {
    prefix: bytes(prefix),
    start: bytes(options.start),
    end: bytes(options.end),
    at: options.at,
  };
  if (options.count === true) {
    const answer = await client.json(`/v1/kv${queryOf({ ...range, count_only: "true" })}`);
    if (options.output === "json") return await printJson(io, answer);
    return await io.write(`${answer.count}\n`);
  }
  const query = queryOf({
    ...range,
    limit: options.limit === undefined ? undefined : String(options.limit),
    reverse: options.reverse === true ? "true" : undefined,
    keys_only: options.keysOnly === true ? "true" : undefined,
  });
  if (options.all === true) {
    const lines = client.lines(`/v1/kv${query}`);
    if (options.output === "json") return await printPage(io, lines);
    for await (const line of lines) await io.write(encoder.encode(line + "\n"));
    return;
  }
  const page = await client.json(`/v1/kv${query}`);
  if (options.output === "json") return await printJson(io, page);
  const entries = page.entries as ListedEntry[];
  const columns = columnsOf(entries, options.keysOnly === true);
  await printTable(
    io,
    columns.map(([name]) => name),
    entries.map((entry) => columns.map(([, cell]) => cell(entry))),
  );
  if (page.cursor !== null) io.writeError("there are more keys: use --limit, --start or --all\n");
}

/** Prints all entries as one page, in the form of a page of the API. */
async function printPage(io: CliIo, lines: AsyncIterable<string>): Promise<void> {
  const head = '{"entries":[';
  let count = 0;
  for await (const line of lines) {
    await io.write(encoder.encode((count++ === 0 ? head : ",\n") + line));
  }
  await io.write(`${count === 0 ? head : ""}],"cursor":null}\n`);
}

type Column = readonly [name: string, cell: (entry: ListedEntry) => string];

/** Returns the columns. `expires` appears only if an entry expires. */
function columnsOf(entries: readonly ListedEntry[], isKeysOnly: boolean): readonly Column[] {
  const columns: Column[] = [["key", ({ key, keyBase64 }) => key ?? `base64:${keyBase64}`]];
  if (!isKeysOnly) {
    columns.push(["value", shownValue], ["type", ({ contentType }) => contentType ?? ""]);
  }
  columns.push(["versionstamp", ({ versionstamp }) => versionstamp]);
  if (entries.some(({ expiresAt }) => typeof expiresAt === "string")) {
    columns.push(["expires", ({ expiresAt }) => expiresAt ?? ""]);
  }
  return columns;
}

function shownValue(entry: ListedEntry): string {
  if (entry.valueBase64 !== undefined) return shorten(`base64:${entry.valueBase64}`, 60);
  return shorten(
    typeof entry.value === "string" ? entry.value : JSON.stringify(entry.value ?? ""),
    60,
  );
}

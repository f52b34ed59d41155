/**
 * `ankylo list`: lists the keys of a range with their values. `ankylo explain`: tells what such a list costs.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { Buffer } from "node:buffer";
import type { CliIo } from "../cli_io.ts";
import { type EntryFields, shownKey, shownValue } from "../support/entry_text.ts";
import { keyBytes, type KeyFormOptions, queryOf, tupleEnd } from "../support/key_argument.ts";
import { printJson, printTable } from "../support/output.ts";
import { printInPieces } from "../support/piece_writer.ts";
import { streamWarner } from "../support/stream_warnings.ts";
import { type CountedRange, countRange, readRange } from "../support/range_reads.ts";
import {
  atHelp,
  moment,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import { type StalenessOptions, stalenessQuery, withStaleness } from "./staleness.ts";
import {
  printTotals,
  type TotalsOptions,
  totalsQueryOf,
  withTotalsOptions,
} from "./totals_table.ts";
import type { Explanation } from "../support/responses.ts";
import type { WithQuery } from "../support/api_paths.ts";
import { excludes } from "../support/argument_checks.ts";

interface ListOptions extends ServerVerbOptions, KeyFormOptions, TotalsOptions, StalenessOptions {
  readonly cursor?: string;
  readonly delimiter?: string;
  readonly start?: string;
  readonly end?: string;
  readonly at?: string;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
  readonly count?: boolean;
  readonly all?: boolean;
  readonly where?: string[];
  readonly order?: string;
  readonly after?: string;
  readonly select?: string;
  readonly index?: string;
}

interface ListedEntry extends EntryFields {
  readonly versionstamp: string;
  readonly expiresAt?: string | null;
}

export function defineList(list: Command, io: CliIo): void {
  withListOptions(list)
    .option(
      "-a, --all",
      "stream all keys from one snapshot as NDJSON, or as one object with -o json",
    )
    .addOption(
      new Option("--cursor <cursor>", "continue the same list from the cursor that -o json printed")
        .conflicts(["all", "count"]),
    )
    .addOption(
      new Option(
        "-d, --delimiter <text>",
        "list names only, grouped into folders at this text, such as /",
      )
        .conflicts(["all", "count", "cursor"]),
    );
  excludes(list, "--all", ["--group", "--sum", "--avg", "--min", "--max"]);
  withServer(withStaleness(list), [
    "list city/AT/ --limit 10",
    "list --start a --end m --keys-only",
    "list city/ --count",
    "list city/ --all > cities.ndjson",
    "list city/ --count --at 2026-11-23T08:00:00Z",
    "list city/ --where country=AT --where 'lat>=47' --order=-lat --select name,lat",
    "list score/ --order=-. --limit 10",
    "list city/ --group country",
    "list order/ --group state,currency --sum total --max total",
  ]).action((prefix: string | undefined, options: ListOptions) => runList(io, prefix, options));
}

export function defineExplain(explain: Command, io: CliIo): void {
  withListOptions(explain);
  withServer(explain, ["explain city/ --where country=AT --order=-lat"])
    .action((prefix: string | undefined, options: ListOptions) => runExplain(io, prefix, options));
}

function withListOptions(command: Command): Command {
  command
    .argument("[prefix]", "only keys with this prefix; '' for all keys")
    .option("--key-base64", "the prefix, start and end are base64-encoded")
    .option("--start <key>", "start of the range (inclusive); '' for the first key")
    .option("--end <key>", "end of the range (exclusive)")
    .option("--at <version>", atHelp, moment)
    .option("-l, --limit <n>", "maximum number of keys, up to 10,000 (default 100)", wholeNumber(1))
    .option("-r, --reverse", "list in descending order")
    .option("-k, --keys-only", "omit values")
    .option("-c, --count", "print only the number of keys")
    .option(
      "-w, --where <condition>",
      "filter such as country=AT, 'lat>=47', name^=Wi (prefix), country:AT,DE (one " +
        "of), 'name*=ie' (substring), 'nocase(name)=wien', email (present), '!email' (absent) or " +
        "'(a=1 or b=2)'; repeated filters must all match",
      (condition: string, before: string[] = []) => [...before, condition],
    )
    .option(
      "--order <fields>",
      "sort by up to 4 fields, such as -lat,name; a leading - means descending",
    )
    .option(
      "--after <position>",
      "with --order, start after the position that a page printed: its last sort values and key",
    )
    .option(
      "--select <fields>",
      "return only these fields of each value, such as name,address.city",
    )
    .option("--index <fields>", "force an index, such as country,lat, or none for a scan");
  excludes(command, "--count", ["--after", "--limit", "--reverse", "--keys-only"]);
  return withTotalsOptions(command);
}

/** Returns the path of a list. */
function pathOf(
  prefix: string | undefined,
  options: ListOptions,
  explain?: "true",
): WithQuery<"/v1/kv"> {
  const { limit, where, order, after, select, index } = options;
  const flag = (isSet: boolean | undefined) => isSet === true ? "true" : undefined;
  const shape = options.count === true ? { count_only: "true" } : {
    limit: limit === undefined ? undefined : String(limit),
    reverse: flag(options.reverse),
    keys_only: flag(options.keysOnly),
  };
  const range = rangeOf(prefix, options);
  const query = { where, order, after, select, ...totalsQueryOf(options), index, explain };
  const { cursor, delimiter } = options;
  return `/v1/kv${
    queryOf({ ...range, ...shape, ...query, cursor, delimiter, ...stalenessQuery(options) })
  }`;
}

function rangeOf(prefix: string | undefined, options: ListOptions): CountedRange {
  const bytes = (text: string | undefined) =>
    text === undefined ? undefined : keyBytes(text, options.keyBase64 === true);
  const [end] = [bytes(options.end), tupleEnd(bytes(prefix), options)].filter((bound) =>
    bound !== undefined
  ).sort(Buffer.compare);
  return { prefix: bytes(prefix), start: bytes(options.start), end, at: options.at };
}

async function runExplain(
  io: CliIo,
  prefix: string | undefined,
  options: ListOptions,
): Promise<void> {
  const answer = await readRange<Explanation>(
    io,
    rangeClientOf(io, options),
    pathOf(prefix, options, "true"),
  );
  if (options.output === "json") return await printJson(io, answer);
  // A node without a planner tells no estimates.
  const { plan, estimated = "", cost = "", rivals = [], ...figures } = answer;
  const { examined, matched, partitions, statistics, advice } = figures;
  await printTable(
    io,
    ["plan", "estimated", "cost", "examined", "matched"],
    [
      [plan, estimated, cost, examined, matched].map(String),
      ...rivals.map((rival) => [`or ${rival.plan}`, `${rival.estimated}`, `${rival.cost}`, "", ""]),
    ],
  );
  const lines = [
    partitions && `partitions: ${partitions.read} of ${partitions.of} read`,
    statistics &&
    `statistics: ${statistics.age} old, ${Math.round(100 * statistics.changed)} % changed since`,
    advice,
  ];
  for (const line of lines) if (line) await io.write(`${line}\n`);
}

/** Prints the entries with a prefix. */
export async function runList(
  io: CliIo,
  prefix: string | undefined,
  options: ListOptions,
): Promise<void> {
  const client = rangeClientOf(io, options);
  const path = pathOf(prefix, options);
  const totals = totalsQueryOf(options);
  if (options.count === true || totals !== undefined) {
    const { where, order, select, index } = options;
    const answer: Record<string, unknown> =
      (where ?? order ?? select ?? totals ?? index ?? options.maxStaleness) === undefined
        ? { ...await countRange(io, client, rangeOf(prefix, options)) }
        : await readRange(io, client, path);
    if (options.output === "json") return await printJson(io, answer);
    return await (totals ? printTotals(io, answer, totals) : io.write(`${answer.count}\n`));
  }
  if (options.all === true) {
    const lines = client.lines(path);
    if (options.output === "json") return await printPage(io, lines);
    const warn = streamWarner(io);
    return await printInPieces(io, async (print) => {
      for await (const line of lines) {
        warn(line);
        await print(line + "\n");
      }
    });
  }
  const page = await readRange(io, client, path);
  if (options.output === "json") return await printJson(io, page);
  if (options.delimiter !== undefined) return await printFolders(io, page);
  const entries = page.entries as ListedEntry[];
  const columns = columnsOf(entries, options.keysOnly === true);
  await printTable(
    io,
    columns.map(([name]) => name),
    entries.map((entry) => columns.map(([, cell]) => cell(entry))),
  );
  const ways = options.order === undefined
    ? "--limit, --start or --all"
    : typeof page.after === "string"
    ? `--limit, --all or --after ${quotedPosition(page.after)}`
    : "--limit or --all";
  if (page.cursor !== null) io.writeError(`there are more keys: use ${ways}\n`);
}

/** Quotes JSON for a shell, and escapes the characters that could end the quotes or control a terminal. */
function quotedPosition(json: string): string {
  const escaped = json.replace(
    /[^ -&(-~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  return `'${escaped}'`;
}

async function printFolders(io: CliIo, page: Record<string, unknown>): Promise<void> {
  const folders = (page.folders as { prefix?: string; prefixBase64?: string }[])
    .map((
      { prefix, prefixBase64 },
    ) => [shownKey({ key: prefix, keyBase64: prefixBase64 }), "folder"]);
  const keys = (page.entries as ListedEntry[]).map((entry) => [shownKey(entry), "key"]);
  await printTable(io, ["name", "kind"], [...folders, ...keys]);
  if (page.next !== null) io.writeError("there are more names: use --limit or --start\n");
}

/** Prints all entries as one page, in the form of a page of the API. */
async function printPage(io: CliIo, lines: AsyncIterable<string>): Promise<void> {
  const head = '{"entries":[';
  const warn = streamWarner(io);
  let count = 0;
  await printInPieces(io, async (print) => {
    for await (const line of lines) {
      warn(line);
      await print((count++ === 0 ? head : ",\n") + line);
    }
  });
  await io.write(`${count === 0 ? head : ""}],"cursor":null}\n`);
}

type Column = readonly [name: string, cell: (entry: ListedEntry) => string];

/** Returns the columns. `expires` appears only if an entry expires. */
function columnsOf(entries: readonly ListedEntry[], isKeysOnly: boolean): readonly Column[] {
  const columns: Column[] = [["key", shownKey]];
  if (!isKeysOnly) {
    columns.push(["value", shownValue], ["type", ({ contentType }) => contentType ?? ""]);
  }
  columns.push(["versionstamp", ({ versionstamp }) => versionstamp]);
  if (entries.some(({ expiresAt }) => typeof expiresAt === "string")) {
    columns.push(["expires", ({ expiresAt }) => expiresAt ?? ""]);
  }
  return columns;
}

/**
 * `ankylo top`: the tokens, request shapes and addresses that cause the most work.
 *
 * @module
 */
import { type Command, Option } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import { ageText, grouped, printJson, printTable, sizeText, visible } from "../support/output.ts";
import type { Top } from "../support/responses.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";

interface TopOptions extends ServerVerbOptions {
  readonly limit: number;
  readonly window: string;
  readonly sort: string;
  readonly group: "shape" | "address";
}

const tokenCountMax = 3;
const columns: readonly string[] = ["cost", "calls", "time", "examined", "bytes", "refusals"];

export function defineTop(command: Command, io: CliIo): void {
  command
    .option("--limit <n>", "maximum number of rows in each table", wholeNumber(1, 100), 10)
    .option("--window <duration>", "period to cover, from 1m to 15m", duration, "5m")
    .addOption(new Option("--sort <column>", "column to rank by").choices(columns).default("cost"))
    .addOption(
      new Option("--group <name>", "rank request shapes or client addresses")
        .choices(["shape", "address"]).default("shape"),
    );
  withServer(command, ["top", "top --group address", "top --window 1m --sort refusals"]);
  command.action((options: TopOptions) => runTop(io, options));
}

async function runTop(io: CliIo, options: TopOptions): Promise<void> {
  const { limit, window, sort } = options;
  const path = withQuery("/v1/top", { limit: String(limit), window, sort });
  const top = await clientOf(io, options).json<Top>(path);
  if (options.group === "address" && top.addresses === undefined) {
    throw new CliError(
      "upgrading",
      "This node's release does not record addresses: ask an upgraded one",
    );
  }
  if (top.missingNodes.length > 0) {
    io.writeError(
      `warning: requests served by ${visible(top.missingNodes.join(", "))} are missing: ` +
        "unreachable, or too busy to report\n",
    );
  }
  if (options.output === "json") return await printJson(io, top);
  const scope = `${top.isOwnOnly ? "of this token " : ""}in the last ${ageText(top.windowMs)}`;
  if (top.requests.length === 0) await io.write(`no requests ${scope}\n`);
  else {
    await io.write(`Requests ${scope}, by ${sort}:\n`);
    await (options.group === "address" ? printAddresses : printRanking)(io, top);
    if (top.isTruncated) await io.write(`each table has at most ${limit} rows; see --limit\n`);
  }
  if (top.slow.length === 0) return;
  await io.write("\nLatest slow requests:\n");
  await printTable(
    io,
    ["ended", "token", "operation", "shape", "status", "time", "node", "request ID"],
    top.slow.map((one) => [
      one.time,
      one.tokenName ?? "-",
      one.operation ?? "",
      one.shape ?? "",
      String(one.status),
      timeText(one.durationMs),
      one.node,
      one.requestId,
    ]),
  );
}

async function printRanking(io: CliIo, { requests, tokens }: Top): Promise<void> {
  await printTable(
    io,
    ["token", "operation", "shape", ...columns],
    requests.map((row) => [row.token ?? "-", row.operation, row.shape, ...totalCells(row)]),
  );
  const advised = requests.filter(({ advice }) => advice !== null)
    .map(({ shape, advice }) => `\n${visible(shape)}\n  ${visible(advice ?? "")}\n`);
  for (const text of new Set(advised)) await io.write(text);
  if (tokens.length < 2) return;
  await io.write("\nTotals by token:\n");
  await printTable(
    io,
    ["token", "ID", ...columns, "rate limit"],
    tokens.map((
      row,
    ) => [
      row.token ?? "-",
      row.tokenId ?? "-",
      ...totalCells(row),
      row.requestsPerSecond ? `${grouped(row.requestsPerSecond)}/s` : "",
    ]),
  );
}

async function printAddresses(io: CliIo, { addresses }: Top): Promise<void> {
  await printTable(
    io,
    ["address", "tokens", ...columns],
    addresses.map((row) => {
      const names = row.tokens.slice(0, tokenCountMax).map((name) => name ?? "-").join(", ");
      const restCount = row.tokens.length - tokenCountMax;
      const tokens = restCount > 0 ? `${names} and ${restCount} more` : names;
      return [row.address ?? "unknown", tokens, ...totalCells(row)];
    }),
  );
}

function totalCells(row: Top["tokens" | "requests" | "addresses"][number]): string[] {
  return [
    `${grouped(100 * row.share, 1)}%`,
    grouped(row.calls),
    timeText(row.timeMs),
    grouped(row.examined),
    sizeText(row.bytes),
    grouped(row.refusals),
  ];
}

function timeText(timeMs: number): string {
  return timeMs < 1_000 ? `${grouped(timeMs)}ms` : `${grouped(timeMs / 1_000, 1)}s`;
}

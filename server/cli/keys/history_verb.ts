/**
 * `ankylo history`: lists the versions of a key.
 *
 * @module
 */
import type { Command } from "commander";
import { historyVersionCountMax } from "../../formats/limits.ts";
import type { CliIo } from "../cli_io.ts";
import { shownValue } from "../support/entry_text.ts";
import { historyPath, keyBytes, queryOf } from "../support/key_argument.ts";
import { printJson, printTable, writerText } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf, type KeyVerbOptions, wholeNumber, withServer } from "../support/verb_options.ts";
import type { HistoryPage } from "../support/responses.ts";
import { type StalenessOptions, stalenessQuery, withStaleness } from "./staleness.ts";

interface HistoryOptions extends KeyVerbOptions, StalenessOptions {
  readonly limit: number;
  readonly values?: boolean;
}

const limitDefault = 100;

export function defineHistory(command: Command, io: CliIo): void {
  command
    .argument("<key>", "the key, as text")
    .option("--key-base64", "the key is base64-encoded")
    .option("-l, --limit <n>", "maximum number of versions", wholeNumber(1), limitDefault)
    .option("-v, --values", "include values");
  withServer(withStaleness(command), [
    "history user/1",
    "history user/1 --values --limit 5",
    "history user/1 --output json",
  ]);
  command.action((key: string, options: HistoryOptions) => runHistory(io, key, options));
}

async function runHistory(io: CliIo, text: string, options: HistoryOptions): Promise<void> {
  const key = keyBytes(text, options.keyBase64 === true);
  const withValues = options.values === true;
  const versions: HistoryVersion[] = [];
  let last: HistoryPage | undefined;
  for await (
    const page of historyPages(clientOf(io, options), { ...options, key, withValues })
  ) {
    versions.push(...page.versions);
    last = page;
  }
  if (options.output === "json") return await printJson(io, { ...last, versions });
  const head = ["versionstamp", "time", "op", "type", "expires", "by"];
  if (withValues) head.splice(3, 0, "value");
  await printTable(io, head, versions.map((version) => rowOf(version, withValues)));
  if (last === undefined) return;
  if (last.cursor !== null) io.writeError("more results are available: raise --limit\n");
  else io.writeError(`versions older than ${last.oldestTime} may have been vacuumed\n`);
}

function rowOf(version: HistoryVersion, withValues: boolean): string[] {
  const { versionstamp, time, op, contentType, expiresAt } = version;
  const by = writerText(version) + (version.originTime ? ` at ${version.originTime}` : "");
  const row = [versionstamp, time, op, contentType ?? "", expiresAt ?? "", by];
  if (withValues) row.splice(3, 0, shownValue(version));
  return row;
}

type HistoryVersion = HistoryPage["versions"][number];

/** A request for a history. */
interface HistoryRequest extends StalenessOptions {
  readonly key: Uint8Array;
  readonly withValues: boolean;
  /** Versions in all; no limit if absent. */
  readonly limit?: number;
}

/** Yields pages up to `limit` versions. */
export async function* historyPages(
  client: ServerCalls,
  request: HistoryRequest,
): AsyncGenerator<HistoryPage> {
  const { key, withValues, limit = Infinity } = request;
  let cursor: string | undefined;
  for (let count = 0; count < limit;) {
    const pageLimit = Math.min(limit - count, historyVersionCountMax);
    const query = queryOf({
      limit: Number.isFinite(limit) ? String(pageLimit) : undefined,
      values: withValues ? undefined : "false",
      cursor,
      ...stalenessQuery(request),
    });
    const page = await client.json<HistoryPage>(`${historyPath(key)}${query}`);
    yield page;
    if (page.cursor === null) return;
    cursor = page.cursor;
    count += page.versions.length;
  }
}

/**
 * `ankylo hot`: the keys and prefixes that clients ask for most, and the keys that they compete for.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { grouped, printJson, printTable } from "../support/output.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import type { Hot } from "../support/responses.ts";

interface HotOptions extends ServerVerbOptions {
  readonly limit: number;
}

export function defineHot(command: Command, io: CliIo): void {
  command
    .option("--limit <n>", "maximum number of keys and of prefixes", wholeNumber(1, 100), 10);
  withServer(command, ["hot", "hot --limit 50"]);
  command.action((options: HotOptions) => runHot(io, options));
}

async function runHot(io: CliIo, options: HotOptions): Promise<void> {
  const answer = await clientOf(io, options).json<Hot>(`/v1/hot?limit=${options.limit}`);
  if (options.output === "json") return await printJson(io, answer);
  const { keys, prefixes, contended } = answer;
  if (keys.length + prefixes.length + contended.length === 0) {
    return await io.write("no hot keys or prefixes\n");
  }
  await printTable(
    io,
    ["key", "shard", "requests/s"],
    keys.map((key) => [...keyCells(key), grouped(key.perSecond)]),
  );
  await printTable(
    io,
    ["prefix", "requests/s"],
    prefixes.map(({ prefix, prefixBase64, perSecond }) => [
      prefix ?? `base64 ${prefixBase64}`,
      grouped(perSecond),
    ]),
  );
  if (contended.length === 0) return;
  await printTable(
    io,
    ["contended key", "shard", "failed checks/s", "lock waits/s"],
    contended.map((key) => [
      ...keyCells(key),
      ...[key.failedChecksPerSecond, key.lockWaitsPerSecond].map((rate) =>
        rate > 0 && rate < 10 ? String(rate) : grouped(rate)
      ),
    ]),
  );
}

function keyCells(
  { key, keyBase64, shard }: Pick<Hot["keys"][number], "key" | "keyBase64" | "shard">,
): string[] {
  return [key ?? `base64 ${keyBase64}`, String(shard)];
}

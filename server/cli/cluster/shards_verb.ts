/**
 * `ankylo shards` and `ankylo locate`: how the shards are, and which one has a key.
 *
 * @module
 */
import type { Command } from "commander";
import { shardCountMax } from "../../node/defaults.ts";
import type { CliIo } from "../cli_io.ts";
import { keyBytes, queryOf } from "../support/key_argument.ts";
import { ageText, grouped, printJson, printTable, sizeText } from "../support/output.ts";
import {
  clientOf,
  type KeyVerbOptions,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import type { ShardRow, Shards } from "../support/responses.ts";

interface ShardsOptions extends ServerVerbOptions {
  readonly limit?: number;
  readonly worst?: boolean;
}

/** Lag of a copy that the table shows. */
const lateMs = 1_000;

export function defineShards(shards: Command, io: CliIo): void {
  shards
    .option("--limit <n>", "maximum number of shards", wholeNumber(1, shardCountMax))
    .option("--worst", "list the least healthy shards first");
  withServer(shards, ["shards", "shards --worst --limit 10"]);
  shards.action((options: ShardsOptions) => runShards(io, options));
}

export function defineLocate(locate: Command, io: CliIo): void {
  locate
    .argument("<key>", "the key; it need not exist")
    .option("--key-base64", "the key is base64-encoded");
  withServer(locate, ["locate user/1", "locate 'cart/{ada}/1'"]);
  locate.action((key: string, options: KeyVerbOptions) => runLocate(io, key, options));
}

async function runShards(io: CliIo, options: ShardsOptions): Promise<void> {
  const { limit, worst } = options;
  const query = queryOf({
    limit: limit === undefined ? undefined : String(limit),
    order: worst === true ? "worst" : undefined,
  });
  const answer = await clientOf(io, options).json<Shards>(`/v1/shards${query}`);
  if (options.output === "json") return await printJson(io, answer);
  const { count, shards } = answer;
  await printTable(
    io,
    ["shard", "hashes", "leader", "state", "size", "writes/s", "replicas"],
    shards.map((shard) => [
      String(shard.id),
      hashesText(shard),
      shard.leader ?? "",
      shard.state,
      shard.sizeBytes === null ? "" : sizeText(shard.sizeBytes),
      shard.putsPerSecond === null ? "" : grouped(shard.putsPerSecond),
      shard.replicas.map(copyText).join(", "),
    ]),
  );
  if (shards.length < count) await io.write(`${shards.length} of ${count} shards\n`);
  await io.write(jobText(shards.filter(({ job }) => job !== undefined)));
}

/** Returns a line about the split or the merge of some shards; nothing if there are none. */
function jobText(sources: readonly ShardRow[]): string {
  const { job } = sources.at(0) ?? {};
  if (job === undefined) return "";
  const title = `${job.kind} of ${sources.map(({ id }) => id).join(" and ")}`;
  if (job.into.length === 0) return `${title}: waiting for the leader\n`;
  const totalBytes = sources.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0);
  const copied = `${sizeText(job.copiedBytes)} of about ${sizeText(totalBytes)} copied`;
  return `${title} into ${job.into.join(" and ")}: ${copied}\n`;
}

/** Returns the first and the last hash of a shard. */
export function hashesText({ start, end }: Pick<ShardRow, "start" | "end">): string {
  return [start, end - 1].map((hash) => hash.toString(16).padStart(8, "0")).join("-");
}

/** Returns the name of a node, and what is wrong with its copy. */
function copyText({ node, alive, lagMs, move }: ShardRow["replicas"][number]): string {
  if (move !== undefined) return `${node} (${move}${alive ? "" : ", unreachable"})`;
  if (!alive) return `${node} (unreachable)`;
  if (lagMs === null) return `${node} (lag unknown)`;
  return lagMs > lateMs ? `${node} (${ageText(lagMs)} behind)` : node;
}

async function runLocate(io: CliIo, key: string, options: KeyVerbOptions): Promise<void> {
  const query = queryOf({ key: keyBytes(key, options.keyBase64 === true) });
  const answer = await clientOf(io, options).json(`/v1/shards/locate${query}`);
  if (options.output === "json") return await printJson(io, answer);
  const { shard, leader } = answer as { shard?: number; leader?: string | null };
  await io.write(`shard ${shard}, ${leader ? `led by ${leader}` : "without a leader"}\n`);
}

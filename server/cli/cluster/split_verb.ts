/**
 * `ankylo split` and `ankylo merge`: more shards or fewer, while the cluster serves.
 *
 * The job runs in the cluster. These verbs start it, and show its progress until its last event.
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { shardCountMax } from "../../node/defaults.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { poll } from "../support/job_follower.ts";
import { printJson, sizeText } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { delaysShards, showProblems } from "../support/stall_reasons.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { hashesText } from "./shards_verb.ts";
import type { ClusterEvent, Events, ShardRow, Shards } from "../support/responses.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { ClusterVerb } from "../support/api_paths.ts";
import { excludes } from "../support/argument_checks.ts";

interface JobOptions extends ServerVerbOptions {
  readonly at?: number;
  readonly dryRun?: boolean;
  readonly wait: boolean;
  readonly cancel?: boolean;
}

type Verb = "split" | "merge";
type Range = Pick<ShardRow, "start" | "end">;

const shardsHint = { source: "`ankylo shards`" };
const lookMs = 200;
const shardNumber = wholeNumber(1, Number.MAX_SAFE_INTEGER);

export function defineSplit(split: Command, io: CliIo): void {
  split
    .argument("[shard]", "shard ID, as shown by `ankylo shards`", shardNumber)
    .option(
      "--at <hash>",
      "first hash of the second shard, as eight hex digits (default: the midpoint)",
      hash,
    );
  withExamples(withJobOptions(split), ["split 1", "split 2 --at c0000000", "split --cancel"]);
  excludes(split, "--cancel", ["--at"]);
  split.action((shard: number | undefined, options: JobOptions) =>
    run(io, { verb: "split", shards: [shard] }, options)
  );
}

export function defineMerge(merge: Command, io: CliIo): void {
  merge
    .argument("[shard]", "shard ID, as shown by `ankylo shards`", shardNumber)
    .argument("[neighbour]", "ID of the adjacent shard", shardNumber);
  withExamples(withJobOptions(merge), ["merge 2 3", "merge 2 3 --dry-run"]);
  merge.action((shard: number | undefined, other: number | undefined, options: JobOptions) =>
    run(io, { verb: "merge", shards: [shard, other] }, options)
  );
}

/** Adds the options that all verbs have which change the shards. */
export function withJobOptions(command: Command): Command {
  return withServer(
    command
      .option("--dry-run", "show the plan without changing anything")
      .option("--no-wait", "return once the job is accepted; `ankylo shards` shows its progress")
      .option("--cancel", "cancel the running split or merge (for move and rebalance: all moves)"),
  );
}

function hash(text: string): number {
  if (/^[0-9a-f]{8}$/i.test(text)) return parseInt(text, 16);
  throw new InvalidArgumentError("It must be eight hex digits, as in 80000000.");
}

async function run(
  io: CliIo,
  { verb, shards }: { readonly verb: Verb; readonly shards: readonly (number | undefined)[] },
  options: JobOptions,
): Promise<void> {
  const { at, dryRun, wait, cancel, output } = options;
  const client = clientOf(io, options);
  const print = (answer: object, text: string) =>
    output === "json" ? printJson(io, answer) : io.write(`${text}\n`);
  if (cancel === true) {
    if (shards[0] !== undefined || dryRun === true) {
      throw usageError("--cancel cannot be combined with shard IDs or --dry-run");
    }
    return await print(await order(client, "cancel", { only: "split" }), "cancelled");
  }
  if (shards.includes(undefined)) {
    const needed = verb === "split" ? "a shard" : "two shards";
    throw usageError(`Cannot ${verb}: specify ${needed}; \`ankylo shards\` lists them`);
  }
  const after = (await eventsOf(client, "limit=1")).at(-1)?.sequence ?? 0;
  const answer = await order(client, verb, { shard: shards[0], with: shards[1], at, dryRun });
  const ranges = answer.ranges as readonly Range[];
  const made = ranges.map(hashesText).join(" and ");
  if (dryRun === true) {
    const sources = (await shardsOf(client)).filter(({ id }) => shards.includes(id));
    return await print(answer, `would copy ${sizeText(sizeOf(sources))} into ${made}`);
  }
  if (!wait) return await print(answer, `the ${verb} into ${made} has started`);
  const done = await follow(io, client, { verb, ranges, after });
  const lines = done.map((shard) => `shard ${shard.id}  ${hashesText(shard)}`);
  await print(answer, ["done", ...lines].join("\n"));
}

/** Draws the progress of the job. @returns The new shards. @throws {CliError} if it is aborted. */
async function follow(
  io: CliIo,
  client: ServerCalls,
  job: { readonly verb: Verb; readonly ranges: readonly Range[]; readonly after: number },
): Promise<readonly ShardRow[]> {
  const { verb, ranges } = job;
  using progress = new Progress(io, { unit: "bytes", total: 0 });
  using _reasons = showProblems(progress, client, delaysShards);
  for (let { after } = job;; await new Promise((resolve) => setTimeout(resolve, lookMs))) {
    const shards = await pollShards(io, client);
    const made = shards.filter(({ start, end }) =>
      ranges.some((range) => range.start === start && range.end === end)
    );
    if (made.length === ranges.length) return made;
    const events = await poll(() => eventsOf(client, `limit=1000&after=${after}`), shardsHint);
    after = events.at(-1)?.sequence ?? after;
    const end = events.find((event) => event.kind === verb && event.outcome === "aborted");
    if (end !== undefined) {
      throw new CliError(`${verb}_failed`, `Resharding aborted: ${end.reason}`);
    }
    const sources = shards.filter(({ job }) => job !== undefined);
    const totalBytes = sizeOf(sources);
    const copiedBytes = sources.at(0)?.job?.copiedBytes ?? 0;
    if (totalBytes > 0) progress.update(Math.min(copiedBytes, totalBytes), totalBytes);
  }
}

/** Sends an order about the cluster. */
export function order(
  client: ServerCalls,
  verb: ClusterVerb,
  body: object,
): Promise<Record<string, unknown>> {
  return client.json(`/v1/admin/cluster/${verb}`, { method: "POST", json: body });
}

/** Returns all shards. */
export async function shardsOf(client: ServerCalls): Promise<readonly ShardRow[]> {
  const { count, shards } = await client.json<Shards>("/v1/shards");
  const isCut = count > shards.length;
  if (!isCut) return shards;
  return (await client.json<Shards>(`/v1/shards?limit=${shardCountMax}`)).shards;
}

/** Returns all shards to a command that follows a job. Waits out an overload and temporary errors. */
export function pollShards(io: CliIo, client: ServerCalls): Promise<readonly ShardRow[]> {
  return poll(() => shardsOf(client.retryOverload(io)), shardsHint);
}

export async function eventsOf(
  client: ServerCalls,
  query: string,
): Promise<readonly ClusterEvent[]> {
  return (await client.json<Events>(`/v1/events?${query}`)).events;
}

function sizeOf(shards: readonly ShardRow[]): number {
  return shards.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0);
}

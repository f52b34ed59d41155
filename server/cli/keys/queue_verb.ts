/**
 * `ankylo queue`: works with the items of a queue, and shows the depth of queues.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { queueItemCountMax } from "../../formats/limits.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownValue, storedBytes } from "../support/entry_text.ts";
import { queryOf, withQuery } from "../support/key_argument.ts";
import { printJson, printTable, visible } from "../support/output.ts";
import { givenValue, type ValueOptions, withValue } from "../support/value_argument.ts";
import {
  clientOf,
  duration,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import {
  type AdoptOptions,
  givenJobId,
  type PurgeOptions,
  runAdopt,
  runCancel,
  runInspect,
  runPurge,
} from "./queue_jobs.ts";
import { type ListedJob, listJobs } from "./queue_listing.ts";
import { actionPathOf, bareName, pathOf } from "./queue_paths.ts";
import { ageText } from "../../formats/times.ts";
import { yesHelp } from "../support/confirmation.ts";
import { type StalenessOptions, stalenessQuery, withStaleness } from "./staleness.ts";

interface QueueOptions extends ServerVerbOptions, ValueOptions, StalenessOptions {
  readonly delay?: string;
  readonly due?: string;
  readonly lease?: string;
  readonly wait?: string;
  readonly limit?: number;
  readonly attempts?: number;
  readonly backoff?: string;
  readonly reason?: string;
  readonly dead?: boolean;
  readonly interrupted?: boolean;
  readonly refused?: boolean;
  readonly id?: string;
  readonly jobId?: string;
  readonly replace?: boolean;
  readonly prefix?: string;
}

const leaseHelp = "time until the job is redelivered (default 30s)";
const idHelp = "ID that was printed by the last take or extend";
const jobIdHelp = "job ID, as printed by add or list";

/** Adds `queue` and its subcommands. */
export function defineQueue(group: Command, io: CliIo): void {
  withExamples(group, ["queue add mail hello", "queue take mail --wait 10s", "queue ack mail ID"]);
  const subcommand = (name: string, example: string) =>
    withServer(group.command(name), [`queue ${name} ${example}`]).argument(
      "<queue>",
      "name of the queue",
    );

  withValue(subcommand("add", "mail hello --delay 5m"))
    .description("enqueue a job and print its job ID")
    .option("--job-id <id>", "add nothing if a job with this ID is waiting or running", givenJobId)
    .option(
      "--replace",
      "replace that job if it is waiting, or have it run once more if it is running",
    )
    .option("--delay <duration>", "time before the job becomes available", duration)
    .addOption(
      new Option("--due <time>", "when it becomes available, such as 2030-01-01T08:00:00Z")
        .conflicts("delay"),
    )
    .option("--attempts <n>", "deliveries before it is dead-lettered (default 6)", wholeNumber(1))
    .option("--backoff <durations>", "delays between attempts, such as 1s,1m; the last repeats")
    .action(async (queue: string, value: string | undefined, options: QueueOptions) => {
      if (options.replace && options.jobId === undefined) {
        throw usageError("--replace requires --job-id");
      }
      const { body, contentType } = await givenValue(io, value, options);
      const request = { method: "POST", headers: { "content-type": contentType }, body } as const;
      const { delay, due, attempts, backoff, jobId } = options;
      const added = await clientOf(io, options).json(
        withQuery(pathOf(queue), {
          delay,
          due,
          attempts: attempts?.toString(),
          backoff,
          job_id: jobId,
          replace: options.replace?.toString(),
        }),
        request,
      );
      if (options.output === "json") return await printJson(io, added);
      if (added.outcome === "replaced") io.writeError("replaced a waiting job\n");
      else if (added.outcome === "rerun") {
        io.writeError("this job is running, and will run once more\n");
      } else if (added.added === false) {
        io.writeError("not added: this job is waiting or running\n");
      }
      await io.write(`${visible(String(added.jobId ?? added.id))}\n`);
    });
  subcommand("take", "mail --wait 10s --lease 1m")
    .description(
      "lease the next job. Prints its ID on one line and then its value, or fails with queue_empty",
    )
    .option("--lease <duration>", leaseHelp, duration)
    .option("--wait <duration>", "wait up to this long for a job, at most 5m", duration)
    .option("-l, --limit <n>", "lease up to this many jobs, and print a table", wholeNumber(1))
    .action((queue: string, options: QueueOptions) => runTake(io, queue, options));
  subcommand("extend", "mail ID --lease 5m")
    .description("extend the lease on a job and print its new ID")
    .argument("<id>", idHelp)
    .option("--lease <duration>", leaseHelp, duration)
    .action(async (queue: string, id: string, options: QueueOptions) => {
      const path = withQuery(pathOf(bareName(queue), id), { for: options.lease });
      const kept = await clientOf(io, options).json(path, { method: "PUT" });
      await (options.output === "json" ? printJson(io, kept) : io.write(`${kept.id}\n`));
    });
  subcommand("ack", "mail ID")
    .description("acknowledge and delete a job")
    .argument("<id>", idHelp)
    .action(async (queue: string, id: string, options: QueueOptions) => {
      const ended = await clientOf(io, options).json(pathOf(bareName(queue), id), {
        method: "DELETE",
      });
      if (ended.deleted !== true) {
        throw new CliError(
          "not_found",
          "No job has this ID: it was acknowledged, extended or redelivered",
        );
      }
      await (options.output === "json" ? printJson(io, ended) : io.write("acknowledged\n"));
    });
  subcommand("release", 'mail ID --reason "mailbox full"')
    .description("fail an attempt, so that the job is retried or dead-lettered")
    .argument("<id>", idHelp)
    .option("--reason <text>", "shown on the next take and on the dead job; may be ''")
    .option("--delay <duration>", "time before the retry, instead of the backoff", duration)
    .option("--dead", "move it to the dead-letter queue now")
    .option("--interrupted", "do not count the attempt, and make the job available at once")
    .option("--refused", "the database refused the run: retry later, without counting the attempt")
    .action(async (queue: string, id: string, options: QueueOptions) => {
      const { reason, delay, dead, interrupted, refused } = options;
      const released = await clientOf(io, options).json(actionPathOf(queue, "release"), {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ id, reason, delay, dead, interrupted, refused }),
      });
      const text = released.dead ? "moved to the dead-letter queue" : `due at ${released.due}`;
      await (options.output === "json" ? printJson(io, released) : io.write(`${text}\n`));
    });
  subcommand("redrive", "mail")
    .description("move dead jobs back to their queue, with all their attempts")
    .option("-l, --limit <n>", "move only the oldest", wholeNumber(1))
    .option("--id <id>", "move only this job of the dead-letter queue")
    .action((queue: string, options: QueueOptions) => runRedrive(io, queue, options));
  subcommand("inspect", "mail welcome-42")
    .description("show the state of a job without leasing it")
    .argument("<job-id>", jobIdHelp, givenJobId)
    .action((queue: string, jobId: string, options: QueueOptions) =>
      runInspect(io, { queue, jobId }, options)
    );
  subcommand("cancel", "mail welcome-42")
    .description("delete a job in any state. A worker that runs it loses its lease")
    .argument("<job-id>", jobIdHelp, givenJobId)
    .addOption(
      new Option("--state <state>", "fail unless the job is ready or delayed").choices(["waiting"]),
    )
    .action((queue: string, jobId: string, options: QueueOptions) =>
      runCancel(io, { queue, jobId }, options)
    );
  subcommand("purge", "mail --state waiting --yes")
    .description("delete the dead or the waiting jobs of a queue, but never running ones")
    .addOption(
      new Option("--state <state>", "jobs to delete").choices(["dead", "waiting"]).default("dead"),
    )
    .option("-l, --limit <n>", "delete only the oldest", wholeNumber(1))
    .option("-y, --yes", yesHelp)
    .action((queue: string, options: PurgeOptions) => runPurge(io, queue, options));
  subcommand("adopt", "mail --from east")
    .description("take over the jobs of a cluster that is lost or no longer linked")
    .requiredOption("--from <cluster>", "name of the cluster that runs the jobs")
    .option("--force", "adopt even if that cluster may still be running them")
    .action((queue: string, options: AdoptOptions) => runAdopt(io, queue, options));
  withServer(withStaleness(group.command("stats")), ["queue stats", "queue stats mail"])
    .description("show the depth and the oldest age of one queue, or of all")
    .argument("[queue]", "name of the queue")
    .option("--prefix <prefix>", "only queues whose name starts with this; '' for all")
    .action((queue: string | undefined, options: QueueOptions) => runStats(io, queue, options));
  subcommand("list", "mail/dead")
    .description("list jobs in delivery order without leasing them")
    .option("-l, --limit <n>", "maximum number of jobs", wholeNumber(1), 100)
    .action((queue: string, options: QueueOptions) => runList(io, bareName(queue), options));
}

async function runTake(io: CliIo, queue: string, options: QueueOptions): Promise<void> {
  const isJson = options.output === "json";
  const { lease, wait, limit } = options;
  const exact = String(!isJson && limit === undefined);
  const query = queryOf({ for: lease, wait, limit: limit?.toString(), exact });
  const request = { method: "POST", headers: { accept: "application/json" } } as const;
  const response = await clientOf(io, options).send(`${pathOf(queue)}/take${query}`, request);
  const json = await response.text();
  if (response.status === 204) {
    throw new CliError("queue_empty", `No job is available in ${JSON.stringify(queue)}`);
  }
  if (isJson) return await io.write(`${json.trimEnd()}\n`);
  if (limit !== undefined) {
    return await printItems(io, (parseExactJson(json) as { items: ListedJob[] }).items, "until");
  }
  const item = JSON.parse(json);
  if (item.reason !== undefined) {
    io.writeError(`last released with ${JSON.stringify(item.reason)}\n`);
  }
  // Scripts read the item ID and the value from stdout, and the job ID from JSON output.
  if (item.jobId !== undefined && io.isErrorTerminal) io.writeError(`job ${visible(item.jobId)}\n`);
  await io.write(`${item.id}\n`);
  await io.write(storedBytes(json, item));
  if (io.isOutputTerminal) await io.write("\n");
}

async function runList(io: CliIo, queue: string, options: QueueOptions): Promise<void> {
  const client = rangeClientOf(io, options);
  const { jobs: items, hasMore } = await listJobs(client, { queue, limit: Number(options.limit) });
  if (hasMore) io.writeError("more results are available: raise --limit\n");
  if (options.output === "json") return await printJson(io, { items });
  await printItems(io, items, "due");
}

async function printItems(
  io: CliIo,
  items: readonly ListedJob[],
  time: "due" | "until",
): Promise<void> {
  const hasReason = items.some(({ reason }) => reason !== undefined);
  const hasJobId = items.some(({ jobId }) => jobId !== undefined);
  const rows = items.map((item) => [
    ...[item.id, shownValue(item), String(item.tries), item[time] ?? ""],
    ...hasReason ? [item.reason === undefined ? "" : JSON.stringify(item.reason)] : [],
    ...hasJobId ? [item.jobId ?? ""] : [],
  ]);
  const optional = [...hasReason ? ["reason"] : [], ...hasJobId ? ["job"] : []];
  await printTable(io, ["id", "value", "tries", time, ...optional], rows);
}

async function runRedrive(io: CliIo, queue: string, options: QueueOptions): Promise<void> {
  const { limit = Infinity, id } = options;
  const client = clientOf(io, options);
  let redriven = 0;
  let left: { readonly skipped?: unknown; readonly reason?: unknown } = {};
  let before: string | undefined;
  while (redriven < limit) {
    const query = queryOf({
      limit: String(Math.min(limit - redriven, queueItemCountMax)),
      id,
      before,
    });
    const page = await client.json(`${actionPathOf(queue, "redrive")}${query}`, { method: "POST" });
    redriven += Number(page.redriven);
    // Each request passes the skipped jobs again, so the last one has their total.
    left = page.skipped ? { skipped: page.skipped, reason: page.reason } : {};
    if (page.more !== true) break;
    before = String(page.before);
  }
  if (left.skipped) {
    io.writeError(
      `${visible(String(left.reason ?? "some jobs stay dead: their IDs are in use"))}\n`,
    );
  }
  await (options.output === "json"
    ? printJson(io, { redriven, ...left })
    : io.write(`redriven: ${redriven}\n`));
}

async function runStats(io: CliIo, name: string | undefined, options: QueueOptions): Promise<void> {
  if (name !== undefined && options.prefix !== undefined) {
    throw usageError("Give a queue or --prefix, not both");
  }
  const client = clientOf(io, options);
  const queues: Record<string, unknown>[] = [];
  const staleness = stalenessQuery(options);
  let complete = true;
  if (name !== undefined) {
    queues.push({ name, ...await client.json(withQuery(pathOf(name), staleness)) });
  }
  for (let more = name === undefined; more;) {
    const after = queues.at(-1)?.name as string | undefined;
    const page = await client.json(
      `/v1/queues${queryOf({ prefix: options.prefix, after, ...staleness })}`,
    );
    queues.push(...page.queues as typeof queues);
    complete &&= page.complete === true;
    more = page.more === true;
  }
  if (!complete) io.writeError("some keys were not searched for queues: narrow it with --prefix\n");
  if (options.output === "json") {
    return await printJson(io, name === undefined ? { queues, complete } : queues[0]);
  }
  const columns = ["name", "ready", "delayed", "leased", "dead"];
  if (queues.some(({ refused }) => refused)) columns.push("refused");
  if (queues.some(({ remote }) => remote)) columns.push("remote");
  const rows = queues.map((queue) => [
    ...columns.map((column) => String(queue[column] ?? 0)),
    queue.oldestAgeMs === null ? "-" : ageText(Number(queue.oldestAgeMs)),
  ]);
  await printTable(io, [...columns, "oldest"], rows);
}

/**
 * `ankylo queue inspect`, `cancel`, `purge` and `adopt`.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import { parseExactJson } from "../../formats/exact_json.ts";
import { queueItemCountMax } from "../../formats/limits.ts";
import type { CliIo } from "../cli_io.ts";
import { type EntryFields, shownValue } from "../support/entry_text.ts";
import { queryOf, withQuery } from "../support/key_argument.ts";
import { counted, printJson, printPairs, visible } from "../support/output.ts";
import { clientOf, type ServerVerbOptions } from "../support/verb_options.ts";
import { actionPathOf, pathOf, queueSegment } from "./queue_paths.ts";
import { confirmDeletion, requireYesInScript } from "../support/confirmation.ts";

/** Options of `queue purge`. */
export interface PurgeOptions extends ServerVerbOptions {
  readonly state: "dead" | "waiting";
  readonly limit?: number;
  readonly yes?: boolean;
}

/** Options of `queue adopt`. */
export interface AdoptOptions extends ServerVerbOptions {
  readonly from: string;
  readonly force?: boolean;
}

interface JobName {
  readonly queue: string;
  readonly jobId: string;
}

type Job = EntryFields & Readonly<Record<string, unknown>>;

/** Rejects an ID that cannot be part of a path. */
export function givenJobId(text: string): string {
  if (/^\.\.?$/.test(text)) throw new InvalidArgumentError("A URL cannot contain this job ID");
  return text;
}

/** Prints a job. */
export async function runInspect(
  io: CliIo,
  { queue, jobId }: JobName,
  options: ServerVerbOptions,
): Promise<void> {
  const request = { headers: { accept: "application/json" } };
  const response = await clientOf(io, options).send(
    actionPathOf(queue, `jobs/${queueSegment(jobId)}`),
    request,
  );
  const json = await response.text();
  if (options.output === "json") return await io.write(`${json.trimEnd()}\n`);
  const job = parseExactJson(json) as Job;
  await printPairs(io, [
    ["job", job.jobId],
    ["state", job.state],
    ...job.cluster === undefined ? [] : [["cluster", job.cluster] as const],
    ...job.rerun === true ? [["rerun", "runs once more, with this value"] as const] : [],
    ["id", job.id],
    ["tries", String(job.tries)],
    ...job.refusals === undefined ? [] : [["refusals", String(job.refusals)] as const],
    ["due", job.due],
    ...job.reason === undefined ? [] : [["reason", JSON.stringify(job.reason)] as const],
    ["type", job.contentType],
    ["value", shownValue(job, { lengthMax: 1_000 })],
  ]);
}

/** Deletes a job, and prints the state that it had. */
export async function runCancel(
  io: CliIo,
  { queue, jobId }: JobName,
  options: ServerVerbOptions & { readonly state?: "waiting" },
): Promise<void> {
  const path = withQuery(actionPathOf(queue, `jobs/${queueSegment(jobId)}`), {
    state: options.state,
  });
  const cancelled = await clientOf(io, options).json(path, { method: "DELETE" });
  if (options.output === "json") return await printJson(io, cancelled);
  await io.write(`cancelled a ${cancelled.state} job\n`);
}

/** Deletes the jobs of one state, page by page. */
export async function runPurge(io: CliIo, queue: string, options: PurgeOptions): Promise<void> {
  const { state, limit = Infinity } = options;
  requireYesInScript(io, options, `the ${state} jobs of ${visible(queue)}`);
  const client = clientOf(io, options);
  if (options.yes !== true) {
    const { ready, delayed, dead } = await client.json(`${pathOf(queue)}?fresh`);
    const count = state === "dead" ? Number(dead) : Number(ready) + Number(delayed);
    const jobs = `${counted(Math.min(count, limit), `${state} job`)} of ${visible(queue)}`;
    confirmDeletion(io, jobs, "Purge");
  }
  let purged = 0;
  let before: string | undefined;
  while (purged < limit) {
    const pageLimit = String(Math.min(limit - purged, queueItemCountMax));
    const query = queryOf({ state, limit: pageLimit, before });
    const page = await client.json(`${actionPathOf(queue, "purge")}${query}`, { method: "POST" });
    purged += Number(page.purged);
    if (page.more !== true) break;
    before = String(page.before);
  }
  await (options.output === "json" ? printJson(io, { purged }) : io.write(`purged: ${purged}\n`));
}

/** Takes over the jobs of another cluster, page by page. */
export async function runAdopt(io: CliIo, queue: string, options: AdoptOptions): Promise<void> {
  const client = clientOf(io, options);
  let adopted = 0;
  let after: string | undefined;
  for (;;) {
    const query = queryOf({ from: options.from, force: options.force?.toString(), after });
    const page = await client.json(`${actionPathOf(queue, "adopt")}${query}`, { method: "POST" });
    adopted += Number(page.adopted);
    if (page.more !== true) break;
    after = String(page.after);
  }
  await (options.output === "json"
    ? printJson(io, { adopted })
    : io.write(`adopted: ${adopted}\n`));
}

/**
 * Starts a job of the server, and polls it until it ends.
 *
 * The job goes on if the verb is stopped.
 *
 * @module
 */
import { type Clock, SystemClock } from "../../../storage/env/definitions.ts";
import { backoffMs } from "./backoff.ts";
import { CliError } from "./cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { Progress } from "./progress.ts";
import type { ServerCalls } from "./server_calls.ts";
import { type PathFor, segment } from "./api_paths.ts";

/** A job to start. */
export type JobRequest =
  & JobOptions
  & (
    | { readonly method?: undefined; readonly path: PathFor<"POST"> }
    // A `PUT` that has nothing to do answers with the result itself.
    | { readonly method: "PUT"; readonly path: PathFor<"PUT"> }
  );

interface JobOptions {
  /** The name in error texts. */
  readonly name: string;
  readonly body?: object;
  /** Set if the job is returned as it has begun, in place of its result. */
  readonly isLeft?: boolean;
  /** Times the polls. The system clock by default. */
  readonly clock?: PollClock;
}

type PollClock = Pick<Clock, "monotonicMs" | "sleep">;

interface JobProgress {
  readonly doneBytes?: number;
  readonly totalBytes?: number;
}

const pollMs = 200;
/** Time for which consecutive polls may fail with a temporary status. */
const unavailableMsMax = 60_000;
const temporaryStatuses: readonly unknown[] = [502, 503, 504];

/**
 * Runs a job, draws its progress and returns its result.
 *
 * @throws {CliError} `<name>_failed` if the job fails, and as {@linkcode ServerCalls.send}.
 */
export async function runJob<Result = Record<string, unknown>>(
  io: CliIo,
  client: ServerCalls,
  request: JobRequest,
): Promise<NoInfer<Result>> {
  const { path, name, method, body, clock = new SystemClock() } = request;
  let job: Record<string, unknown> = method === "PUT"
    ? await client.json(path, { method, json: body })
    : await client.json(path, { method: "POST", json: body });
  if (request.isLeft === true || (method === "PUT" && job.id === undefined)) return job as Result;
  // After a failed poll, the next URL may be that of a standby, which does not know the job.
  const isOnPrimary = path.startsWith("/v1/admin/backups") && client.urls.length > 1;
  const headers = isOnPrimary ? { prefer: "role=primary" } : undefined;
  client.retryOverload(io);
  using progress = new Progress(io, { unit: "bytes", total: 0 });
  while (job.state === "running") {
    await clock.sleep(pollMs);
    const source: PathFor<"GET"> = `/v1/admin/jobs/${segment(String(job.id))}`;
    job = await poll(() => client.json(source, { headers }), {
      source,
      clock,
      onError: (reason) => progress.setWaiting(reason),
    });
    progress.setWaiting(typeof job.waiting === "string" ? job.waiting : undefined);
    const { doneBytes = 0, totalBytes = 0 } = (job.progress ?? {}) as JobProgress;
    if (doneBytes > 0 || totalBytes > 0) progress.update(doneBytes, totalBytes);
  }
  if (job.state === "done") return (job.result ?? {}) as Result;
  throw new CliError(`${name}_failed`, `The ${name} job failed: ${job.reason}`);
}

/**
 * Reads the state of a job. A failed poll says nothing about the job, so temporary errors are retried.
 *
 * @param options.source Where the user can look for that state.
 */
export async function poll<State>(
  read: () => Promise<State>,
  { source, clock = new SystemClock(), onError }: {
    readonly source: string;
    readonly clock?: PollClock;
    onError?(reason: string): void;
  },
): Promise<State> {
  const deadlineMs = clock.monotonicMs() + unavailableMsMax;
  for (let failureCount = 1;; failureCount++) {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const { code, message, cause } = error;
      const isUnreachable = code === "unreachable";
      if (!isUnreachable && !temporaryStatuses.includes(Object(cause).status)) throw error;
      if (isUnreachable || clock.monotonicMs() >= deadlineMs) {
        throw new CliError(code, `${message}; the job may still be running, see ${source}`, {
          cause,
        });
      }
      // A single failure is usually an election.
      if (failureCount > 1) onError?.(message);
      await clock.sleep(backoffMs(failureCount));
    }
  }
}

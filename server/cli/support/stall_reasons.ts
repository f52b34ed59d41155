/**
 * Finds out why a command waits if the server reports no job for it.
 *
 * @module
 */
import { CliError } from "./cli_error.ts";
import type { Progress } from "./progress.ts";
import type { ServerCalls } from "./server_calls.ts";

/** The used part of a problem of `/v1/overview`. */
interface Problem {
  readonly code: string;
  readonly severity: string;
  readonly detail: string;
  readonly job?: string;
}

const pollMs = 5_000;

/**
 * Shows the cluster's worst relevant problem as the reason for waiting, until it is disposed of.
 *
 * @param isCause Selects the problems that can delay the command. Critical ones always count.
 */
export function showProblems(
  progress: Progress,
  client: ServerCalls,
  isCause: (problem: Problem) => boolean,
): Disposable {
  let isAsking = false;
  const timer = setInterval(async () => {
    if (isAsking) return;
    isAsking = true;
    try {
      const { problems } = await client.json<{ problems: readonly Problem[] }>("/v1/overview");
      progress.setWaiting(
        problems.find((one) => one.severity === "critical" || isCause(one))?.detail,
      );
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      progress.setWaiting(error.message);
    } finally {
      isAsking = false;
    }
  }, pollMs);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

/** Tells whether a problem can delay a split, a merge or the move of a replica. */
export function delaysShards({ code, job = "" }: Problem): boolean {
  const jobs = [
    "resharding",
    "replica_move",
    "replica_setup",
    "snapshot_fetch",
    "membership",
    "flush",
  ];
  return code === "node_silent" || code === "peer_link_down" || jobs.includes(job);
}

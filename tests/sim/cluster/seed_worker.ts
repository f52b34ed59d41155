/**
 * Runs seeds of the cluster simulator on a thread of its own, one after the other, as they are sent.
 *
 * @module
 */
import type { ClusterReport } from "./cluster_report.ts";
import { simulateCluster } from "./simulate_cluster.ts";

/** Result of a seed. */
export type SeedOutcome =
  | { readonly seed: number; readonly report: ClusterReport }
  | { readonly seed: number; readonly failure: string };

/** The global scope of a worker, which the types of a page lack. */
interface WorkerScope {
  onmessage: ((event: MessageEvent<number>) => void) | null;
  postMessage(outcome: SeedOutcome): void;
}

const scope = globalThis as unknown as WorkerScope;

scope.onmessage = ({ data: seed }) => {
  simulateCluster(seed).then(
    (report) => scope.postMessage({ seed, report }),
    (error) => scope.postMessage({ seed, failure: textOf(error) }),
  );
};

function textOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const cause = error.cause === undefined ? "" : `\ncaused by ${textOf(error.cause)}`;
  return `${error.stack ?? error.message}${cause}`;
}

/**
 * The one line that tells an operator which thread is full, and what helps.
 *
 * @module
 */
import type { ThreadLoad } from "./thread_meter.ts";

/** A thread of a node. */
export interface ThreadView extends ThreadLoad {
  /** `main`, the name of a further data thread, or `front1` and so on. */
  readonly name: string;
  readonly kind: "data" | "front";
  /** Only of a data thread. */
  readonly ledShardCount?: number;
  /** Set on a data thread that has a shard. */
  readonly sizeBytes?: number;
  /** Only of a front. */
  readonly restartCount?: number;
  /** Only of a front, which runs while the load needs it. */
  readonly isStopped?: boolean;
}

/** The load of a node. */
export interface MachineLoad {
  readonly threads: readonly Pick<
    ThreadView,
    "name" | "kind" | "busyRatio" | "waitRatio" | "ledShardCount" | "isStopped"
  >[];
  /** Cores that the process may use, and those that it has used lately. */
  readonly cores: { readonly count: number; readonly busy: number };
  readonly holdsData: boolean;
  /** Part of the requests that is about the key that is asked for most. */
  readonly hotRatio: number;
}

/** From here on requests wait: a thread also pauses for the disk, and for its garbage collector. */
export const fullRatio = 0.8;
/** From this ratio, waiting counts as the cause of a saturation. */
const throttledRatio = 0.2;

/** Returns the part of the time in which a thread ran or waited to run. */
export function occupancyOf(
  { busyRatio, waitRatio = 0 }: Pick<ThreadLoad, "busyRatio" | "waitRatio">,
): number {
  return busyRatio + waitRatio;
}

/** Returns the advice; undefined while nothing is full. */
export function adviceOf({ threads, cores, holdsData, hotRatio }: MachineLoad): string | undefined {
  const busiestFirst = threads.toSorted((left, right) => occupancyOf(right) - occupancyOf(left));
  const fronts = busiestFirst.filter(({ kind }) => kind === "front");
  const data = busiestFirst.filter(({ kind }) => kind === "data");
  const full = data.find((thread) => occupancyOf(thread) >= fullRatio);
  if (full !== undefined && fronts.length > 0 && hotRatio >= 0.5) {
    return `${full.name} is saturated by one hot key, so more threads will not help: see ankylo hot`;
  }
  if (cores.busy >= fullRatio * cores.count) return "all cores are saturated: add nodes or cores";
  const [{ name, busyRatio, waitRatio = 0 } = { name: "", busyRatio: 0 }] = busiestFirst;
  if (busyRatio + waitRatio < fullRatio) return undefined;
  if (waitRatio >= throttledRatio) {
    return `${name} is saturated, and waits to run ${Math.round(100 * waitRatio)}% of the time: ` +
      "raise the node's CPU limit, or look for other programs or a slow disk on its machine";
  }
  // On two cores a further thread costs as much as it brings.
  if (cores.count <= 2) return `${name} is saturated: add nodes or cores`;
  if (full === undefined) {
    const mean = fronts.reduce((sum, { busyRatio }) => sum + busyRatio, 0) / fronts.length;
    return mean < 0.75 * fullRatio
      ? `${name} is saturated, but other HTTP workers are not: use more client connections`
      : `the HTTP workers are saturated: start with --http-workers ${fronts.length + 1} or more`;
  }
  if (!holdsData) return `${full.name} is saturated: add nodes, or connect clients to data nodes`;
  if (fronts.length === 0) {
    return `${full.name} is saturated, but cores are idle: start with --http-workers 2`;
  }
  if (fronts.every(({ isStopped }) => isStopped)) {
    return `${full.name} is saturated, and the HTTP workers are stopped: they need requests on ` +
      "several connections, and free memory";
  }
  const more = `start with --data-threads ${data.length + 1}`;
  if (full.ledShardCount !== 1) return `${full.name} is saturated: ${more}`;
  const hasRoom = data.some(({ busyRatio }) => busyRatio < fullRatio / 2);
  return `${full.name} is saturated by one shard: run ankylo split${
    hasRoom ? "" : `, and ${more}`
  }`;
}

/** The part of a thread's statistics that tells the size of its data. */
export interface TreeSize {
  readonly levels: readonly { readonly sizeBytes: number }[];
  readonly memtableBytes: number;
}

/** Returns the bytes in tables and memtables. */
export function sizeOf({ levels, memtableBytes }: TreeSize): number {
  return levels.reduce((sum, { sizeBytes }) => sum + sizeBytes, memtableBytes);
}

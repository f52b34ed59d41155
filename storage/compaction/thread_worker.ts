/**
 * The entry of the compaction thread: takes a job, merges over the host's disk, answers.
 *
 * `executor_worker.ts` is the other end and sends one job at a time. While a job runs it sends at most
 * `lift` and `hurry`, which the thread hears between two steps.
 *
 * @module
 */
import {
  collectGarbage,
  DenoDisk,
  garbageChecks,
  KeyRing,
  onBrokenInvariant,
  secureRandom,
  SystemClock,
} from "../env/mod.ts";
import { StorageError, type StorageErrorCode } from "../model/errors.ts";
import {
  compact,
  type CompactionJob,
  type CompactionOutcome,
  IoPacer,
} from "../merge/compaction.ts";

/** A job, or a call of the executor's `lift` or `hurry`. A call that comes too late is harmless. */
export type CompactionMessage = CompactionJob | "lift" | "hurry";

/** The answer to a job. */
export type CompactionReply =
  | { readonly ok: true; readonly outcome: CompactionOutcome }
  | {
    readonly ok: false;
    /** Undefined for an error that is a bug. */
    readonly code: StorageErrorCode | undefined;
    readonly message: string;
  };

/** The part of a Worker's own scope that is used here. */
interface WorkerScope {
  onmessage: ((event: MessageEvent<CompactionMessage>) => void) | null;
  postMessage(reply: CompactionReply): void;
}

/** The heap of this thread is small, so a collection takes only a few milliseconds. */
const garbageBytesMax = 12 * 1_048_576;

const scope = globalThis as unknown as WorkerScope;
const clock = new SystemClock();
let pacer: IoPacer | undefined;
let failJob: ((error: Error) => void) | undefined;

// The executor reports the reply in the thread of the node.
onBrokenInvariant((error) => failJob?.(error));

scope.onmessage = ({ data }) => {
  if (data === "lift") return pacer?.lift();
  if (data === "hurry") {
    if (pacer !== undefined) pacer.isStallNear = true;
    return;
  }
  pacer = new IoPacer(clock, data.ioBytesPerSecond);
  const disk = new DenoDisk(
    undefined,
    data.keys && new KeyRing(data.keys, { random: secureRandom }),
  );
  const merging = Promise.withResolvers<CompactionOutcome>();
  failJob = merging.reject;
  compact(data, { disk, pacer }).then(merging.resolve, merging.reject);
  merging.promise.then(
    (outcome) => scope.postMessage({ ok: true, outcome }),
    (error: unknown) => scope.postMessage(replyOf(error)),
  );
};

let liveBytes = 0;
garbageChecks.add(() => {
  const { external } = Deno.memoryUsage();
  if (external > liveBytes + garbageBytesMax) collectGarbage();
  else if (external > liveBytes) return;
  liveBytes = external;
});

function replyOf(error: unknown): CompactionReply {
  if (error instanceof StorageError) {
    return { ok: false, code: error.code, message: error.message };
  }
  const message = error instanceof Error ? error.stack ?? error.message : String(error);
  return { ok: false, code: undefined, message };
}

/**
 * Work on "this node" that each of its data threads must do: check, VACUUM, health. The first thread asks
 * all at once, and makes one answer. Questions between peers need none of this: each thread is a member.
 *
 * @module
 */
import { joinedChecks, type NodeCheckReport } from "../../node/lifecycle.ts";
import {
  joinedIndexChecks,
  joinedReports,
  ShardError,
  sumOf,
  type VacuumRequest,
} from "../../node/mod.ts";
import { ignore, sumByKeyId, withTimeLimit } from "../../../storage/env/mod.ts";
import type { AppContext } from "./context.ts";
import {
  adviceOf,
  fullRatio,
  occupancyOf,
  sizeOf,
  type ThreadView,
  type TreeSize,
} from "../../telemetry/advice.ts";
import type { Port } from "../../transport/thread_channels/port.ts";

/** The part of the request server from which the load of a node's threads is read. */
interface LoadSource {
  readonly context: AppContext;
  /** The HTTP workers, if any. */
  readonly fronts?: {
    readonly threads: readonly ThreadView[];
    gather(): Promise<void>;
    hotRatios(): Promise<readonly number[]>;
  };
}

type Progress = Parameters<NonNullable<VacuumRequest["onProgress"]>>[0];
type Tell = (progress: Progress) => void;
type Context = Pick<
  AppContext,
  "node" | "cluster" | "database" | "clock" | "config" | "threads" | "meter"
>;
type Work = typeof threadWork;
type Answer<Name extends keyof Work> = Awaited<ReturnType<Work[Name]>>;

/** The part of one thread. Questions and answers are plain data. */
const threadWork = {
  state: ({ node, cluster: { lagMs, damage, removal, slowSyncMs } }: Context, _: undefined) => (
    {
      lagMs,
      damage,
      removal,
      slowSyncMs,
      shortage: node.shortage,
      encryption: node.encryption(),
      jobs: node.jobs?.troubles ?? [],
    }
  ),
  joining: ({ cluster: { whyJoining, cannotStore, damage, removal } }: Context, _: undefined) => (
    { whyJoining, loss: cannotStore === true ? damage : undefined, removal }
  ),
  figures: ({ node, meter }: Context, _: undefined) => (
    { load: meter?.load(), statistics: node.statistics() }
  ),
  check: ({ node }: Context, _: undefined, tell: Tell) =>
    node.check(({ checkedBytes: doneBytes, totalBytes }) => tell({ doneBytes, totalBytes })),
  checkIndexes: ({ node }: Context, _: undefined, tell: Tell) =>
    node.checkIndexes(({ checkedBytes: doneBytes, totalBytes }) => tell({ doneBytes, totalBytes })),
  vacuum: ({ node }: Context, request: VacuumRequest, onProgress: Tell) =>
    node.vacuum({ ...request, onProgress }).catch(ignore(ShardError, "no_shard")),
  vacuumReport: ({ node }: Context, request: VacuumRequest, onProgress: Tell) =>
    node.vacuumReport({ ...request, onProgress }).catch(ignore(ShardError, "no_shard")),
};

/** Time for which a probe waits for a busy thread. */
const stateMsMax = 500;

/** Has a further thread answer the first one. */
export function serveMachine(port: Port, context: Context): void {
  for (const [name, work] of Object.entries(threadWork)) {
    const tell: Tell = (progress) => port.note(`${name}_progress`, progress);
    port.handle(name, (data: never) => work(context, data, tell));
  }
}

/** Returns the answers of the open threads by their names, that of this one first. */
async function askThreads<Name extends keyof Work>(
  context: Context,
  name: Name,
  { data, onProgress, msMax }: {
    readonly data?: Parameters<Work[Name]>[1];
    /** Only one call of a name may have it at a time. */
    readonly onProgress?: Tell;
    /** Further threads that take longer are left out. */
    readonly msMax?: number;
  } = {},
): Promise<Map<string, Answer<Name>>> {
  const open = context.threads?.filter(({ waiting }) => waiting === undefined) ?? [];
  const progresses = new Map<string, Progress>();
  const tellOf = (thread: string): Tell => (progress) =>
    onProgress?.(sumOf([...progresses.set(thread, progress).values()]));
  const { nodeName } = context.config;
  const own = async () => [nodeName, await threadWork[name](context, data as never, tellOf(""))];
  const asked = open.map(({ name: thread, port }) => {
    port.handle(`${name}_progress`, tellOf(thread));
    const answer = port.call(name, data, { isRead: true }).then((answer) => [thread, answer]);
    return msMax ? withTimeLimit(answer, { clock: context.clock, limitMs: msMax }) : answer;
  });
  const answers = await Promise.all([own(), ...asked]);
  return new Map(answers.filter((entry) => entry !== undefined) as [string, Answer<Name>][]);
}

/** Returns the health of the machine: that of its worst thread. `absence` tells of those that take no part. */
export async function machineState(context: Context) {
  const told = await askThreads(context, "state", { msMax: stateMsMax });
  const [own, ...others] = told.values();
  const states = [own, ...others.filter(({ removal }) => removal === undefined)];
  const absent = context.threads?.filter(({ name }) => !told.has(name)) ?? [];
  const isSilent = absent.some(({ waiting }) => waiting === undefined);
  const lagMs = isSilent ? Infinity : Math.max(...states.map(({ lagMs = Infinity }) => lagMs));
  const sizes = [...told.values()].flatMap((one) => Object.entries(one.encryption.bytesByKeyId));
  return {
    lagMs: lagMs === Infinity ? undefined : lagMs,
    damage: states.find(({ damage }) => damage)?.damage,
    shortage: states.find(({ shortage }) => shortage)?.shortage,
    jobs: states.flatMap(({ jobs }) => jobs),
    slowSyncMs: states.find(({ slowSyncMs }) => slowSyncMs)?.slowSyncMs,
    encryption: { keyId: own.encryption.keyId, bytesByKeyId: sumByKeyId(sizes) },
    absence: absent.map(({ name, waiting = "it does not respond" }) => `${name}: ${waiting}`)
      .join("; "),
  };
}

/** Returns why a replica on one of the machine's threads has not voted yet, and why one cannot store. */
export async function machineVotes(context: Context) {
  const told = await askThreads(context, "joining", { msMax: stateMsMax });
  const states = [...told.values()].filter(({ removal }) => removal === undefined);
  const absent = context.threads?.find(({ name }) => !told.has(name));
  return {
    whyJoining: states.find(({ whyJoining }) => whyJoining)?.whyJoining ??
      (absent && `${absent.name}: ${absent.waiting ?? "it does not respond"}`),
    loss: states.find(({ loss }) => loss)?.loss,
  };
}

/** Returns the load of all threads, and the statistics of the data threads by their names, those of this one first. */
export async function machineLoad({ context, fronts }: LoadSource) {
  const asked = askThreads(context, "figures", { msMax: stateMsMax });
  const [told] = await Promise.all([asked, fronts?.gather()]);
  const data = [...told].flatMap(([name, { load, statistics }], at): ThreadView[] => {
    const { shards, tree } = statistics as { shards?: { ledCount: number }; tree?: TreeSize };
    const held = { ledShardCount: shards?.ledCount ?? 0, ...tree && { sizeBytes: sizeOf(tree) } };
    return load ? [{ name: at === 0 ? "main" : name, kind: "data", ...load, ...held }] : [];
  });
  return {
    threads: [...data, ...fronts?.threads ?? []],
    cores: { count: navigator.hardwareConcurrency, busy: context.meter?.busyCores() ?? 0 },
    statistics: [...told].map(([name, { statistics }]) => [name, statistics] as const),
  };
}

/** Returns what helps if a thread is full. */
export async function machineAdvice(
  { context, fronts }: LoadSource,
  { threads, cores }: Awaited<ReturnType<typeof machineLoad>>,
): Promise<string | undefined> {
  const isFull = threads.some((thread) => occupancyOf(thread) >= fullRatio);
  const hotRatio = Math.max(0, ...isFull ? await fronts?.hotRatios() ?? [] : []);
  return adviceOf({ threads, cores, hotRatio, holdsData: context.cluster.holdsData });
}

/** Reads every byte of all threads. */
export function checkMachine(context: Context, onProgress: Tell): Promise<object> {
  const { threads } = context;
  if (threads === undefined) return threadWork.check(context, undefined, onProgress);
  const numberOf = (thread: string) => threads.find(({ name }) => name === thread)?.number ?? 1;
  return askThreads(context, "check", { onProgress }).then((told) =>
    joinedChecks([...told].map(([thread, report]) => [numberOf(thread), report as NodeCheckReport]))
  );
}

/** Compares indexes and keys in all threads. */
export async function checkMachineIndexes(context: Context, onProgress?: Tell) {
  return joinedIndexChecks([
    ...(await askThreads(context, "checkIndexes", { onProgress })).values(),
  ]);
}

/** Vacuums all threads, which share the speed. @throws {ShardError} `no_shard`. */
export function vacuumMachine(context: Context, request: VacuumRequest): Promise<object> {
  if (context.threads === undefined) return context.node.vacuum(request);
  const { prefix, ioBytesPerSecond: speed, onProgress } = request;
  const data = {
    prefix,
    ioBytesPerSecond: speed && Math.ceil(speed / (1 + context.threads.length)),
  };
  return askThreads(context, "vacuum", { data, onProgress }).then(withShards).then(sumOf);
}

/** Reports what a vacuum of all threads would drop. @throws {ShardError} `no_shard`. */
export function reportMachine(context: Context, { prefix, onProgress }: VacuumRequest) {
  if (context.threads === undefined) return context.node.vacuumReport({ prefix, onProgress });
  return askThreads(context, "vacuumReport", { data: { prefix }, onProgress })
    .then(withShards).then(joinedReports);
}

function withShards<Result>(told: ReadonlyMap<string, Result | undefined>): Result[] {
  const results = [...told.values()].filter((result) => result !== undefined);
  if (results.length > 0) return results;
  throw new ShardError("no_shard", "Cannot vacuum: this node holds no shard; use a node that does");
}

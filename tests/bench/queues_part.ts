/**
 * Jobs per second of a queue with a small and a large backlog, and on four shards, beside BullMQ on Redis with a sync
 * per write.
 *
 * The handlers do nothing, and a producer replaces each job, so the backlog stays constant while deleted items pile
 * up before it. The systems take turns on the same data, so that other work on the machine hits all alike.
 *
 * @module
 */
import process from "node:process";
import { connect } from "../../client/mod.ts";
import { inPieces } from "../datasets/api.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { isInstalled, startPeer } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import { valueText } from "./protocols.ts";
import { type RunSettings, type Samples, shardedBacklog, smallBacklog } from "./samples.ts";

const handlerCount = 32;
const smallBacklogCount = 10_000;
const refillCount = 500;
const value = { text: valueText(100) };

/** A queue under load. */
interface System {
  readonly name: string;
  readonly pid: number;
  add(count: number): Promise<unknown>;
  /** Starts a worker, and returns what stops it. */
  work(concurrency: number, onJob: () => void): () => Promise<void>;
}

interface Place {
  readonly directory: string;
  readonly stack: AsyncDisposableStack;
}

/** Measures one worker with 32 handlers, and 32 workers with one each. */
export async function runQueuesPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, manyKeyCount, loadMs, warmUpMs, repetitionCount } = settings;
  await using stack = new AsyncDisposableStack();
  const place = { directory, stack };
  settings.onStep(`enqueuing ${manyKeyCount} items`);
  const large = await ankylo(place, { name: "ankylo", backlogCount: manyKeyCount });
  const small = await ankylo(place, { name: smallBacklog, backlogCount: smallBacklogCount });
  const sharded = await ankylo(place, {
    name: shardedBacklog,
    backlogCount: smallBacklogCount,
    shardCount: 4,
  });
  const systems = [large, small, sharded, ...isInstalled("redis") ? [await bullMq(place)] : []];
  for (const workerCount of [1, handlerCount]) {
    const subject = `${workerCount} x ${handlerCount / workerCount} handlers`;
    settings.onStep(subject);
    for (const system of systems) await load(system, { workerCount, loadMs: warmUpMs });
    for (let repetition = 0; repetition < repetitionCount; repetition++) {
      const rates = new Map<System, number>();
      for (const system of systems) {
        for (const [figure, value, unit] of await load(system, { workerCount, loadMs })) {
          samples.add({ metric: `queue, ${subject}: ${figure}`, system: system.name, value, unit });
          if (figure === "rate") rates.set(system, value);
        }
      }
      const value = Number(rates.get(sharded)) / Number(rates.get(small));
      samples.add({
        metric: `queue, ${subject}: 4 shards by 1`,
        system: "ankylo",
        value,
        unit: "x",
      });
    }
  }
  for (const { name: system, queue } of [large, small, sharded]) {
    for (const fresh of [true, false]) {
      const startMs = performance.now();
      await queue.stats({ fresh });
      const metric = `queue depth, ${fresh ? "counted" : "asked again"}`;
      samples.add({ metric, system, value: performance.now() - startMs, unit: "ms" });
    }
  }
}

async function ankylo(
  { directory, stack }: Place,
  { name, backlogCount, shardCount = 1 }: {
    readonly name: string;
    readonly backlogCount: number;
    readonly shardCount?: number;
  },
) {
  const node = await AnkyloNode.start(`${directory}/queue_${backlogCount}_${shardCount}`, [
    "--shards",
    `${shardCount}`,
  ]);
  stack.defer(() => node.remove());
  const db = stack.use(connect(`http://127.0.0.1:${node.peer.port}`, { timeout: "2m" }));
  const queue = db.queue("jobs");
  const system: System = {
    name,
    pid: node.peer.pid,
    add(count) {
      const commit = db.atomic();
      for (let at = 0; at < count; at++) commit.enqueue(queue, value);
      return commit.commit();
    },
    work: (concurrency, onJob) => queue.work(onJob, { concurrency }).stop,
  };
  await fill(system, backlogCount);
  await node.settle();
  return { ...system, queue };
}

async function bullMq({ directory, stack }: Place): Promise<System> {
  const { Redis } = await import("npm:ioredis@6.2.0");
  const { Queue, Worker } = await import("npm:bullmq@6.9.14" as string);
  const peer = await startPeer("redis", `${directory}/queue_redis`);
  stack.defer(() => peer.kill());
  const connection = new Redis(peer.port, "127.0.0.1", { maxRetriesPerRequest: null });
  stack.defer(() => connection.disconnect());
  const queue = new Queue("jobs", { connection });
  stack.defer(() => queue.close());
  const job = { name: "job", data: value, opts: { removeOnComplete: true } };
  const system: System = {
    name: "BullMQ",
    pid: peer.pid,
    add: (count) => queue.addBulk(Array(count).fill(job)),
    work(concurrency, onJob) {
      const handle = () => Promise.resolve(onJob());
      const worker = new Worker("jobs", handle, { connection, concurrency });
      return () => worker.close();
    },
  };
  await fill(system, smallBacklogCount);
  return system;
}

function fill(system: System, count: number): Promise<void> {
  return inPieces(Array(count).fill(0), {
    sizeOfPiece: 1_000,
    workerCount: 2,
    work: async ({ length }) => void await system.add(length),
  });
}

async function load(
  system: System,
  { workerCount, loadMs }: { readonly workerCount: number; readonly loadMs: number },
): Promise<[figure: string, value: number, unit: string][]> {
  const refills: Promise<unknown>[] = [];
  let jobCount = 0;
  const onJob = () => {
    if (++jobCount % refillCount === 0) refills.push(system.add(refillCount));
  };
  const serverBefore = cpuSeconds(system.pid);
  const before = process.cpuUsage();
  const startMs = performance.now();
  const stops = Array.from(
    { length: workerCount },
    () => system.work(handlerCount / workerCount, onJob),
  );
  await new Promise((resolve) => setTimeout(resolve, loadMs));
  const { user, system: kernel } = process.cpuUsage(before);
  const figures: Awaited<ReturnType<typeof load>> = [
    ["rate", jobCount / (performance.now() - startMs) * 1_000, "1/s"],
    ["client's CPU a job", (user + kernel) / jobCount, "µs"],
    ["server's CPU a job", (cpuSeconds(system.pid) - serverBefore) * 1e6 / jobCount, "µs"],
  ];
  await Promise.all(stops.map((stop) => stop()));
  await Promise.all([...refills, system.add(jobCount % refillCount || 1)]);
  return figures;
}

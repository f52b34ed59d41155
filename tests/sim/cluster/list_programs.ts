/**
 * Programs that read lists and append to them through the real client. They make concurrent calls, which the client
 * batches and retries while responses are lost. Their history joins that of `list_clients.ts`, so it must be strictly
 * serializable, no append may apply twice, and none that failed with `unavailable` may apply at all.
 *
 * @module
 */
import type { Client } from "../../../client/mod.ts";
import { drawOne, drawSize, drawSubset } from "../configuration/configuration.ts";
import type { Lists } from "../shards/list_append.ts";
import { ClientProcess, failedOutcome } from "./client_process.ts";
import { type ClusterStage, think } from "./cluster_clients.ts";
import { drawLists, listsOf, roundOf } from "./list_clients.ts";
import { forkStage } from "./workload_tools.ts";

/** The arguments of one call. */
interface Plan {
  readonly stage: ClusterStage;
  readonly read: readonly string[];
  readonly written: readonly string[];
  readonly element: string;
  readonly options: { readonly timeout: "300ms" | "3s" };
}

/** A kind of call. It resolves with the lists that it has read. */
interface Call {
  readonly writtenCountMax: number;
  send(db: Client, plan: Plan): Promise<Lists>;
}

const firstClientId = 8_000;

const calls: Readonly<Record<string, Call>> = {
  get: {
    writtenCountMax: 0,
    send: async (db, { read: [key], options }) => textsOf([key], [await db.get(key, options)]),
  },
  list: {
    writtenCountMax: 0,
    send: async (db, { stage, options }) => {
      const prefix = roundOf(stage);
      const reverse = stage.random.below(2) === 0;
      const entries = await Array.fromAsync(db.list({ prefix }, { ...options, reverse }));
      const keys = listsOf(stage, prefix);
      return textsOf(keys, keys.map((key) => entries.find((entry) => entry.key === key)?.value));
    },
  },
  append: {
    writtenCountMax: 1,
    send: (db, { written: [key], element, options }) =>
      db.append(key, element, options).then(() => ({})),
  },
  atomic: {
    writtenCountMax: Infinity,
    send: async (db, { read, written, element, options }) => {
      const atomic = db.atomic();
      for (const key of read) atomic.read(key);
      for (const key of written) atomic.append(key, element);
      return textsOf(read, (await atomic.execute(options)).reads.map((entry) => entry?.value));
    },
  },
  transaction: {
    writtenCountMax: Infinity,
    send: (db, { read, written, element, options }) =>
      db.transaction(async (tx) => {
        const values = await Promise.all(read.map((key) => tx.get(key)));
        for (const key of written) tx.append(key, element);
        return textsOf(read, values);
      }, options),
  },
};

/** Runs one program until the stage is over. */
export async function runListProgram(shared: ClusterStage, number: number): Promise<void> {
  const stage = forkStage(shared, `list program ${number}`);
  const { random, kind, scheduler, notes } = stage;
  const client = firstClientId + number;
  const process = new ClientProcess(stage, { lossRate: drawOne(random, [0, 0.2]) });
  const names = drawSubset(random.fork("calls"), Object.keys(calls), { countMin: 3 });
  let count = 0;
  const call = async (db: Client, options: Plan["options"]): Promise<void> => {
    const { writtenCountMax, send } = calls[drawOne(random, names)];
    const [read, written] = [drawLists(stage), drawLists(stage).slice(0, writtenCountMax)];
    const element = `${client}.${++count} `;
    const appends = Object.fromEntries(written.map((key) => [key, element]));
    const startMs = scheduler.nowMs;
    const result = await send(db, { stage, read, written, element, options }).then(
      (reads) => ({ reads, outcome: "done" as const, endMs: scheduler.nowMs }),
      (error) => ({ reads: {}, outcome: failedOutcome(stage, error), endMs: Infinity }),
    );
    notes.appends.push({ client, appends, startMs, ...result });
  };
  while (!stage.isOver) {
    const length = drawSize(random, 1, kind.batchSizeMax);
    const options = { timeout: drawOne(random, ["300ms", "3s"] as const) };
    await process.run((db) => Promise.all(Array.from({ length }, () => call(db, options))));
    await think(stage, 1 + random.below(3 * length * kind.thinkMsMax));
  }
  process.kill();
}

function textsOf(keys: readonly string[], values: readonly unknown[]): Lists {
  return Object.fromEntries(keys.map((key, at) => [key, String(values[at] ?? "")]));
}

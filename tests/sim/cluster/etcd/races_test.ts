import { deepEqual, equal, ok } from "node:assert/strict";
import { combinations } from "../../../support/share.ts";
import { HeldCommands } from "../held_commands.ts";
import { LeaseCluster } from "../leases/lease_cluster.ts";
import { plainStage } from "../plain_stage.ts";
import { etcdAnomalies, positionOf, type WatchLog } from "./history.ts";
import { type Operation, type Txn, under } from "./model.ts";
import { EtcdRecorder, type WatchStream } from "./recorder.ts";

const [key, range] = ["r/in/1", under("r/in/")];
const put = (key: string, value: string): Operation => ({ requestPut: { key, value } });
const branches = { success: [put("r/out", "success")], failure: [put("r/out", "failure")] };
const isFirstVersion = { target: 0, result: 0, version: 1 };

/** Every way in which a write or its response depends on the stored keys. */
const dependents: readonly Txn[] = [
  ...[{ key }, range].flatMap((span) => [
    { compare: [{ ...span, ...isFirstVersion }], ...branches },
    { compare: [{ ...span, target: 3, result: 0, value: "rival" }], ...branches },
    {
      success: [{ requestTxn: { compare: [{ ...span, ...isFirstVersion }], ...branches } }],
      compare: [],
    },
    { success: [{ requestDeleteRange: { ...span, prevKv: true } }] },
    { success: [{ requestDeleteRange: { ...span, prevKv: true } }, put("r/out", "own")] },
    { success: [put(key, "own"), { requestRange: span }] },
  ]),
  { success: [{ requestPut: { key, value: "own", prevKv: true } }] },
];

const rivals: readonly Operation[] = [put(key, "rival"), put("r/in/2", "rival"), {
  requestDeleteRange: { key },
}];

/** One client with one stream, whose history is checked against the model. */
class Script {
  readonly recorder: EtcdRecorder;
  readonly stream: WatchStream;
  readonly watches: WatchLog[] = [];
  readonly #cluster: LeaseCluster;
  readonly #wrongs: readonly string[];

  constructor(cluster: LeaseCluster) {
    this.#cluster = cluster;
    const stage = plainStage(cluster, 1);
    this.#wrongs = stage.notes.wrongs;
    this.recorder = new EtcdRecorder(stage, this.watches);
    const stream = this.recorder.openStream();
    ok(stream !== undefined);
    this.stream = stream;
  }

  async watch(from?: number): Promise<void> {
    const watch = { request: { ...under("r/"), prevKv: true }, from, messages: [] };
    this.watches.push(watch);
    this.stream.add(watch);
    await this.#cluster.scheduler.run(20);
  }

  async run(...success: Operation[]): Promise<number> {
    const revision = await this.#cluster.scheduler.until(this.recorder.transact({ success }));
    ok(revision !== undefined);
    return revision;
  }

  /** Deletes the keys, and checks the history up to a last progress report. */
  async finish(): Promise<void> {
    const revision = await this.run({ requestDeleteRange: under("r/") });
    this.stream.requestProgress();
    await this.#cluster.scheduler.run(1_000);
    this.stream.cancel();
    deepEqual([...this.#wrongs, ...etcdAnomalies(this.recorder.history)], []);
    deepEqual(this.recorder.history.inDoubt, []);
    for (const watch of this.watches) {
      ok(
        positionOf(watch) >= revision && watch.messages.at(-1)?.events.length === 0,
        "Progress is reported",
      );
    }
  }
}

Deno.test("an etcd transaction sees a write that commits between its reads and its commit", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const script = new Script(cluster);
  await script.watch();
  const keeping = [{ key, ignoreValue: true }, { key, value: "own", ignoreLease: true }]
    .map((requestPut): Txn => ({ success: [{ requestPut }] }));
  const cases = [
    ...combinations({ txn: dependents, exists: [false], rival: rivals.slice(0, 1) }),
    ...combinations({ txn: [...dependents, ...keeping], exists: [true], rival: rivals }),
  ];
  for (const { txn, exists, rival } of cases) {
    await script.run({ requestDeleteRange: range });
    if (exists) await script.run(put(key, "first"));
    using held = new HeldCommands(cluster.scheduler);
    const running = script.recorder.transact(txn);
    await held.untilHeld();
    await script.run(rival);
    await held.release();
    const isRefused = await cluster.scheduler.until(running) === undefined;
    equal(isRefused, keeping.includes(txn) && "requestDeleteRange" in rival);
  }
  await script.finish();
});

Deno.test("an etcd progress report neither trails nor overtakes the events of its stream", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 2 });
  const { scheduler, members: [{ node }] } = cluster;
  ok(node !== undefined);
  const { database } = node;
  // `fresh` gives a report or a new watch its revision. `watch` starts the events of a watch.
  const cases = combinations({
    late: ["fresh", "watch"] as const,
    steps: [
      "report put",
      "report put resume put",
      "resume put report put",
      "resume report resume put",
      "start put report",
    ],
  });
  for (const { late, steps } of cases) {
    const script = new Script(cluster);
    await script.watch();
    const first = await script.run(put(key, "first"));
    await script.run(put(key, "second"));
    const released = Promise.withResolvers<void>();
    const original = database[late];
    const restore = (): void => void Object.assign(database, { [late]: original });
    Object.assign(database, {
      async [late](...given: unknown[]): Promise<unknown> {
        restore();
        const result = await Reflect.apply(original, database, given);
        await released.promise;
        return result;
      },
    });
    for (const step of steps.split(" ")) {
      if (step === "report") script.stream.requestProgress();
      else if (step === "put") await script.run(put(key, "later"), put("r/out", "later"));
      else await script.watch(step === "resume" ? first : undefined);
      await scheduler.run(50);
    }
    restore();
    released.resolve();
    await scheduler.run(500);
    await script.finish();
  }
});

import { deepEqual, equal, ok } from "node:assert/strict";
import { combinations } from "../../../support/share.ts";
import { HeldCommands } from "../held_commands.ts";
import { keysOf, LeaseCluster } from "../leases/lease_cluster.ts";
import { plainStage } from "../plain_stage.ts";
import { etcdAnomalies, positionOf, ttlSeconds, type WatchLog } from "./history.ts";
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
    // The checker takes calls of the same instant as concurrent.
    await this.#cluster.scheduler.run(0.01);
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
  const checking = [...dependents.filter(({ compare }) => compare !== undefined), ...keeping];
  const cases = [
    ...combinations({ txn: dependents, before: ["absent"], rival: rivals.slice(0, 1) }),
    ...combinations({ txn: [...dependents, ...keeping], before: ["present"], rival: rivals }),
    ...combinations({ txn: checking, before: ["retried"], rival: rivals }),
  ];
  for (const { txn, before, rival } of cases) {
    const prepare = async (): Promise<void> => {
      await script.run({ requestDeleteRange: range });
      if (before !== "absent") await script.run(put(key, "first"));
    };
    await prepare();
    using holds = new DisposableStack();
    let held = holds.use(new HeldCommands(cluster.scheduler));
    const running = script.recorder.transact(txn);
    await held.untilHeld();
    if (before === "retried") {
      // The first attempt fails, and the rival meets the second.
      await prepare();
      const first = held;
      held = holds.use(new HeldCommands(cluster.scheduler));
      await first.release();
      await held.untilHeld();
    }
    await script.run(rival);
    await held.release();
    const isRefused = await cluster.scheduler.until(running) === undefined;
    equal(isRefused, keeping.includes(txn) && "requestDeleteRange" in rival);
  }
  await script.finish();
});

Deno.test("an etcd read of one key has the revision of the last write to any shard", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 3 });
  const script = new Script(cluster);
  const keys = keysOf("r/", 6);
  const from = await script.run({ requestRange: under("r/") });
  for (const written of [...keys, ...keys]) {
    await script.run(put(written, "value"));
    for (const key of keys) await script.run({ requestRange: { key } });
  }
  // An earlier watch would keep the versions of idle shards current.
  await script.watch(from);
  await script.finish();
});

Deno.test("only a keep-alive extends an etcd lease", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const { scheduler } = cluster;
  const script = new Script(cluster);
  await script.watch();
  const kinds = ["KeepAlive", "TimeToLive"] as const;
  for (const [at, kind] of kinds.entries()) {
    await scheduler.until(script.recorder.lease("Grant", at + 1));
    await script.run({ requestPut: { key: `r/${kind}`, value: kind, lease: at + 1 } });
  }
  for (let count = 0; count < 2 * ttlSeconds; count++) {
    await scheduler.run(1_000);
    for (const [at, kind] of kinds.entries()) {
      await scheduler.until(script.recorder.lease(kind, at + 1));
    }
  }
  deepEqual(await cluster.keys(), ["r/KeepAlive"]);
  await script.finish();
});

Deno.test("an etcd progress report neither trails nor overtakes the events of its stream", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 2 });
  const { scheduler, members: [{ node }] } = cluster;
  ok(node !== undefined);
  const { database } = node;
  const [fresh, watch] = [database.fresh.bind(database), database.watch.bind(database)];
  const releases: (() => void)[] = [];
  const feeds: { close(): void }[] = [];
  let late: "revision" | "feed" | undefined;
  const delayed = async <Result>(name: typeof late, result: Result): Promise<Result> => {
    if (late !== name) return result;
    late = undefined;
    await new Promise<void>((resolve) => releases.push(resolve));
    return result;
  };
  Object.assign(database, {
    fresh: async (...given: Parameters<typeof fresh>) => delayed("revision", await fresh(...given)),
    async watch(...given: Parameters<typeof watch>) {
      const feed = await watch(...given);
      feeds.push(feed);
      return delayed("feed", feed);
    },
  });
  // "revision" and "feed" hold up the next current revision or watch of the database, until a "release".
  const schedules = [
    "revision report put release",
    "revision report put resume put release",
    "revision resume put report put release",
    "revision start put report release",
    "feed start put report release",
    "feed resume put report put release",
    "feed resume report feed resume release put release",
    "future report put report",
    "reset put report put",
  ];
  for (const schedule of schedules) {
    const script = new Script(cluster);
    await script.watch();
    const first = await script.run(put(key, "first"));
    await script.run(put(key, "second"));
    const steps: Readonly<Record<string, () => unknown>> = {
      revision: () => late = "revision",
      feed: () => late = "feed",
      release: () => releases.splice(0, 1)[0](),
      report: () => script.stream.requestProgress(),
      put: () => script.run(put(key, "later"), put("r/out", "later")),
      start: () => script.watch(),
      resume: () => script.watch(first - 1),
      future: () => script.watch(first + 500_000),
      reset: () => feeds.splice(0).forEach((feed) => feed.close()),
    };
    for (const step of schedule.split(" ")) {
      await scheduler.run(50);
      await steps[step]();
    }
    await scheduler.run(1_000);
    await script.finish();
  }
});

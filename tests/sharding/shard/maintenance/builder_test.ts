import { deepEqual, equal, ok } from "node:assert/strict";
import { IndexBuilder } from "../../../../sharding/shard/maintenance/builder.ts";
import { indexSpace, StorageError } from "../../../../storage/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { MemberClock } from "../../../sim/cluster/member_clock.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { decodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { createIndex, putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { setAll, text } from "../../resharding/resharded_cluster.ts";
import { keysIn, placedCluster } from "../../router/placed_cluster.ts";
import { createIndexes } from "../../../support/sharding/indexed_cluster.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";

/** A builder over a shard with twenty keys by default, in virtual time. */
class Site {
  readonly shard = new IndexedShard();
  readonly scheduler = new Scheduler();
  readonly met: unknown[] = [];
  readonly reads = { localCount: 0, confirmedCount: 0, askedCount: 0 };
  readonly builder: IndexBuilder;
  /** Runs while a step is on its way. */
  meanwhile: () => void | Promise<void> = () => {};

  constructor(padding?: string, { keyCount = 20, stepKeyCount = 4 } = {}) {
    const { shard } = this;
    for (let at = 10; at < 10 + keyCount; at++) shard.run(putJson(`c/${at}`, { a: at, padding }));
    shard.run(createIndex("c/", "a"));
    const propose = async (encode: (out: ByteWriter) => void) => {
      const out = new ByteWriter();
      encode(out);
      const { command } = decodeCommand(out.view(), 0, out.length);
      ok(command.kind === "build");
      await this.meanwhile();
      return shard.step(command);
    };
    this.builder = new IndexBuilder({
      declare: () => Promise.reject(new Error("No index of these tests fails")),
      replica: shard.replica,
      leader: { proposeWhenUnlocked: ({ encode }) => propose(encode) },
      gate: { counts: this.reads },
      claim: () => Promise.resolve(),
      clock: new MemberClock(this.scheduler, { rate: 1, jumpMicros: 0, yieldMs: () => 1 }),
      logger: { log: () => {} },
      stepKeyCount,
      pauseMs: 1_000,
      met: (error) => this.met.push(error),
    });
  }

  async run(durationMs: number): Promise<number> {
    this.builder.wake();
    await this.scheduler.run(durationMs);
    return this.shard.replica.counts.build;
  }
}

Deno.test("A leader builds in steps, without a pause while nobody reads or writes", async () => {
  const site = new Site();
  equal(await site.run(500), 5);
  site.shard.checkEntries();
  equal(await site.run(500), 5);
});

Deno.test("A build reads more bytes in a step while there are no clients", async () => {
  const [idle, busy] = [0, 1].map(() => new Site("x".repeat(33_000)));
  busy.meanwhile = () => void busy.reads.localCount++;
  deepEqual([await idle.run(500), await busy.run(20_000)], [6, 10]);
  idle.shard.checkEntries();
});

Deno.test("A build takes more keys in a step while there are no clients", async () => {
  const options = { keyCount: 1_200, stepKeyCount: 1_024 };
  const [idle, busy] = [0, 1].map(() => new Site(undefined, options));
  busy.meanwhile = () => void busy.reads.localCount++;
  deepEqual([await idle.run(500), await busy.run(20_000)], [2, 5]);
  idle.shard.checkEntries();
});

Deno.test("A build pauses after each step while clients write", async () => {
  const site = new Site();
  site.meanwhile = () => void site.shard.run(putJson("other", {}));
  deepEqual([await site.run(500), await site.run(1_000), await site.run(9_000)], [1, 2, 5]);
  site.shard.checkEntries();
});

Deno.test("A build pauses after each step while clients read", async () => {
  for (const kind of ["localCount", "confirmedCount"] as const) {
    const site = new Site();
    site.meanwhile = () => void site.reads[kind]++;
    deepEqual([await site.run(500), await site.run(1_000), await site.run(9_000)], [1, 2, 5]);
  }
});

Deno.test("A key that comes where the leader has found none has its entry", async () => {
  const site = new Site();
  site.meanwhile = () => void site.shard.run(putJson("c/0", { a: 1 }));
  await site.run(9_000);
  site.shard.checkEntries();
});

Deno.test("A build waits for a lock, and a follower does not build", async () => {
  const site = new Site();
  const { shard } = site;
  shard.prepare("t", transaction({ mutations: [{ op: "delete", key: "c/15" }] }));
  const version = shard.elsewhere();
  await site.run(200);
  equal(shard.declared.position, "kc/15");
  shard.settle("t", version);
  shard.replica.lead(false);
  equal(await site.run(200), await site.run(200));
  equal(shard.declared.wholeVersion, 0);
  shard.replica.lead(true);
  await site.run(200);
  shard.checkEntries();
});

Deno.test("A build rests behind the fence of a switchover", async () => {
  const site = new Site();
  site.shard.run({ kind: "write_fence", id: 1, successor: "http://west" });
  equal(await site.run(500), 0);
  site.shard.run({ kind: "write_fence", id: 1, successor: "" });
  equal(await site.run(500), 5);
});

Deno.test("A step that fails is told and repeated", async () => {
  const site = new Site();
  const damage = new StorageError("corruption", "A block is damaged");
  site.meanwhile = () => site.met.length === 0 ? Promise.reject(damage) : undefined;
  await site.run(2_000);
  deepEqual(site.met, [damage]);
  site.shard.checkEntries();
});

Deno.test("A leader meets damage in the entry of an attached key before it proposes the step", async () => {
  const site = new Site();
  const value = { bytes: Uint8Array.of(0x31), contentType: "a/b", lease: "0".repeat(24) };
  site.shard.run({ kind: "put", key: "c/10", value });
  const { store } = site.shard.replica;
  const get = store.get.bind(store);
  store.get = (key, version) => {
    if (key.startsWith(indexSpace)) throw new StorageError("corruption", "A block is damaged");
    return get(key, version);
  };
  let proposalCount = 0;
  site.meanwhile = () => void proposalCount++;
  await site.run(500);
  deepEqual([proposalCount, site.met.length], [0, 1]);
  store.get = get;
  equal(await site.run(2_000), 5);
});

Deno.test("A builder stops though its step is never answered", async () => {
  const site = new Site();
  site.meanwhile = () => new Promise(() => {});
  await site.run(10);
  await site.scheduler.until(site.builder.stop(), 100);
  equal(await site.run(100), 0);
});

Deno.test("A build takes its turn at keys that transactions over two shards lock all the time", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "old");
  const { node: { database }, clock, scheduler } = cluster.member();
  const mutations = [0, 1].map((shard) => (
    { op: "set", key: keysIn(cluster, shard)[0], value: text("new") } as const
  ));
  let isOver = false;
  const clients = Array.from({ length: 4 }, async () => {
    while (!isOver) {
      await database.run(transaction({ mutations }), { deadlineMs: clock.monotonicMs() + 10_000 });
    }
  });
  try {
    await createIndexes(cluster, "", "a");
  } finally {
    isOver = true;
    await scheduler.until(Promise.all(clients));
  }
});

import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { Command, CommandResult, RequestIdentity } from "../../../server/node/mod.ts";
import { type BuggifyPoint, simulation } from "../../../storage/env/buggify.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { fewOf, isSweep } from "../../support/share.ts";
import { noClusterNotes, text } from "./cluster_clients.ts";
import { ContendedClients } from "./contended_clients.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { withoutRounds } from "./without_rounds.ts";
import { drawRunKind } from "./run_kind.ts";

type Transaction = Extract<Command, { kind: "transaction" }>;
type Mutation = Transaction["mutations"][number];

const clientCount = 18;
const perClientCount = 6;
const add = (key: string, operand = 1): Mutation => ({ op: "add", key, operand });
const transaction = (mutations: Mutation[], checks: Transaction["checks"] = []): Transaction => ({
  kind: "transaction",
  checks,
  mutations,
  reads: [],
});

/** Six shards, with a round trip of 10 ms between the nodes. */
class Shop extends PlainCluster {
  #keyCount = 0;

  static async open(layout: Partial<PlainLayout> = {}): Promise<Shop> {
    const shop = new Shop(1, { roles: ["data", "data", "data"], shardCount: 6, ...layout });
    shop.network.remembersProtocols = true;
    // Random pauses of the simulated processes would drown the round trips.
    for (const { clock } of shop.members) {
      if (clock !== undefined) clock.yield = () => clock.sleep(0);
    }
    Object.assign(shop.network.weather, { delayMs: 5, spreadMs: 0 });
    await shop.settle();
    return shop;
  }

  /** Returns a new key, in a given shard or in any. */
  key(shard?: number): string {
    for (;;) {
      const key = `key/${this.#keyCount++}`;
      if (shard === undefined || this.#node(0).cluster.shardMap.shardOf(key) === shard) return key;
    }
  }

  insert(): Mutation {
    return { op: "set", key: this.key(), value: text("order") };
  }

  /** Reads a counter, and returns a transaction that increments it and inserts a record in one of the shards 0 to 2. */
  async increment(client: number, key: string): Promise<Transaction> {
    const { number, version } = await this.read(client, key);
    return transaction(
      [
        { op: "set", key: this.key(client % 3), value: text("order") },
        { op: "set", key, value: text(String(version === null ? 1 : number + 1)) },
      ],
      [{ key, version }],
    );
  }

  run(client: number, command: Command, request?: RequestIdentity): Promise<CommandResult> {
    return this.#node(client).database.run(command, {
      ...this.#member(client).deadline(10_000),
      request,
    });
  }

  async read(client: number, key: string) {
    const { value } = await this.#node(client).database.get(
      key,
      this.#member(client).deadline(10_000),
    );
    return {
      number: Number(new TextDecoder().decode(value?.bytes)),
      version: value?.version ?? null,
    };
  }

  /** Returns the simulated time that closed-loop clients take. */
  async time(
    operation: (client: number) => Promise<unknown>,
    count = clientCount,
    each = perClientCount,
  ) {
    const startMs = this.scheduler.nowMs;
    await this.scheduler.until(Promise.all(Array.from({ length: count }, async (_, client) => {
      for (let done = 0; done < each; done++) await operation(client + done);
    })));
    return this.scheduler.nowMs - startMs;
  }

  timeCommits(draw: (client: number) => Command): Promise<number> {
    return this.time(async (client) =>
      equal((await this.run(client, draw(client))).outcome, "committed")
    );
  }

  /** Returns the throughput of transactions on shared keys, relative to the same on keys of their own. */
  async ratio(shards: number[], draw: (keys: string[], client: number) => Command) {
    const fresh = () => shards.map((shard) => this.key(shard));
    const freeMs = await this.timeCommits((client) => draw(fresh(), client));
    const keys = fresh();
    // The nodes find out which keys are hot.
    await this.timeCommits((client) => draw(keys, client));
    return { keys, ratio: freeMs / await this.timeCommits((client) => draw(keys, client)) };
  }

  countOf(kind: "prepare" | "prepare_round" | "decide" | "decide_member"): number {
    return this.members.reduce(
      (sum, { node }) => sum + (node?.statistics().commands?.[kind] ?? 0),
      0,
    );
  }

  #member(client: number) {
    return this.members[client % this.members.length];
  }

  #node(client: number) {
    const { node } = this.#member(client);
    ok(node !== undefined);
    return node;
  }
}

function takingRareWay(isTaken: (point: BuggifyPoint) => boolean): Disposable {
  simulation.takesRareWay = isTaken;
  return { [Symbol.dispose]: () => delete simulation.takesRareWay };
}

const cases: [name: string, run: () => Promise<void>][] = [];
const sampled = (...one: typeof cases[number]) => cases.push(one);

const counterCases: ({ name: string; shards: number[]; least: number } & Partial<PlainLayout>)[] = [
  { name: "one counter", shards: [3], least: 0.7 },
  { name: "two counters", shards: [4, 1], least: 0.4 },
  { name: "four counters", shards: [5, 0, 2, 3], least: 0.4 },
  { name: "one counter of a spread leader", shards: [3], least: 0.7, leaderLayout: "spread" },
  { name: "two counters of spread leaders", shards: [4, 1], least: 0.4, leaderLayout: "spread" },
  { name: "two counters in placed shards", shards: [4, 1], least: 0.4, replicaCount: 1 },
];

for (const { name, shards, least, ...layout } of counterCases) {
  sampled(`Transactions that add to ${name} keep most of their throughput`, async () => {
    using shop = await Shop.open(layout);
    const { keys, ratio } = await shop.ratio(
      shards,
      (keys) => transaction([shop.insert(), ...keys.map((key) => add(key))]),
    );
    ok(ratio >= least, `${ratio}`);
    for (const key of keys) {
      equal(
        (await shop.scheduler.until(shop.read(0, key))).number,
        2 * clientCount * perClientCount,
      );
    }
  });
}

sampled("Transfers among four accounts share their rounds", async () => {
  using shop = await Shop.open();
  const random = new SeededRandom(1);
  const { keys, ratio } = await shop.ratio([0, 2, 3, 5], (keys) => {
    const from = random.below(4);
    return transaction([add(keys[from], -1), add(keys[(from + 1 + random.below(3)) % 4])]);
  });
  ok(ratio >= 0.3, `${ratio}`);
  const balances = await shop.scheduler.until(Promise.all(keys.map((key) => shop.read(0, key))));
  equal(balances.reduce((sum, { number }) => sum + number, 0), 0);
});

sampled("Transactions that only check a shared key do not wait for each other", async () => {
  using shop = await Shop.open();
  const { ratio } = await shop.ratio(
    [3],
    ([key]) => transaction([shop.insert(), shop.insert()], [{ key, version: null }]),
  );
  ok(ratio >= 0.9, `${ratio}`);
});

Deno.test(
  "A hot key takes new values of a unique index without queueing",
  { ignore: !isSweep },
  async () => {
    using shop = await Shop.open();
    const declaration = {
      action: "create_index",
      prefix: "key/",
      fields: "email",
      isUnique: true,
    } as const;
    await shop.scheduler.until(shop.run(0, { kind: "declare", declaration }));
    await shop.scheduler.run(3_000);
    const { ratio } = await shop.ratio([2, 4], ([user, total]) => {
      const value = {
        ...text(JSON.stringify({ email: shop.key() })),
        contentType: "application/json",
      };
      return transaction([add(total), { op: "set", key: user, value }]);
    });
    ok(ratio >= 0.3, `${ratio}`);
  },
);

Deno.test("More buyers of one product do not mean fewer sales", { ignore: !isSweep }, async () => {
  using shop = await Shop.open();
  const [product, revenue] = [shop.key(4), shop.key(1)];
  const salesOf = async (buyerCount: number) => {
    const endMs = shop.scheduler.nowMs + 1_500;
    let saleCount = 0;
    const buy = async (client: number) => {
      while (shop.scheduler.nowMs < endMs) {
        const { version } = await shop.read(client, product);
        const mutations = [shop.insert(), add(product, -1), add(revenue)];
        const { outcome } = await shop.run(
          client,
          transaction(mutations, [{ key: product, version }]),
        );
        if (outcome === "committed") saleCount++;
      }
    };
    await shop.time(buy, buyerCount, 1);
    return saleCount;
  };
  const [few, many] = [await salesOf(3), await salesOf(30)];
  ok(many >= 0.8 * few, `${few} sales by 3 buyers, ${many} by 30`);
  equal((await shop.scheduler.until(shop.read(0, revenue))).number, few + many);
});

sampled(
  "A transaction whose check has failed prepares nothing, and a retry of its winner succeeds",
  async () => {
    using shop = await Shop.open();
    const [product, revenue] = [shop.key(4), shop.key(1)];
    await shop.timeCommits(() => transaction([shop.insert(), add(revenue)]));
    const buy = (number: number) => {
      const command = transaction([add(product), add(revenue)], [{ key: product, version: null }]);
      const request = { id: new Uint8Array(16).fill(number), fingerprint: new Uint8Array(16) };
      return shop.scheduler.until(shop.run(number, command, request));
    };
    const first = await buy(1);
    equal(first.outcome, "committed");
    await shop.scheduler.run(200);
    const preparedCount = shop.countOf("prepare") + shop.countOf("prepare_round");
    deepEqual(await buy(2), { outcome: "check_failed", failedChecks: [0] });
    deepEqual(await buy(1), first);
    equal(shop.countOf("prepare") + shop.countOf("prepare_round"), preparedCount);
  },
);

sampled("The losers of a swap write nothing, unless they have idempotency keys", async () => {
  using shop = await Shop.open({ leaderLayout: "together" });
  const { scheduler } = shop;
  const key = shop.key(4);
  const requestOf = (number: number) => ({
    id: new Uint8Array(16).fill(number),
    fingerprint: new Uint8Array(16),
  });
  const counts = () =>
    (["prepare", "prepare_round", "decide_member", "decide"] as const).map((kind) =>
      shop.countOf(kind) / shop.members.length
    );
  const race = async (hasKeys: boolean) => {
    const commands = await scheduler.until(
      Promise.all(Array.from({ length: 9 }, (_, client) => shop.increment(client, key))),
    );
    const send = () =>
      scheduler.until(
        Promise.all(
          commands.map((one, at) => shop.run(at, one, hasKeys ? requestOf(at) : undefined)),
        ),
      );
    const before = counts();
    const results = await send();
    await scheduler.run(200);
    const added = counts().map((count, at) => count - before[at]);
    deepEqual(
      results.filter(({ outcome }) => outcome !== "committed"),
      Array(8).fill({ outcome: "check_failed", failedChecks: [0] }),
    );
    if (hasKeys) deepEqual(await send(), results);
    return added;
  };
  // The key is created, and the nodes find out that it is hot.
  for (let count = 0; count < 3; count++) await race(false);
  deepEqual(await race(false), [0, 1, 1, 0]);
  deepEqual(await race(true), [0, 1, 1, 8]);
});

for (const leaderLayout of ["together", "spread"] as const) {
  sampled(`A swap that is sent again reports its own commit: leaders ${leaderLayout}`, async () => {
    using shop = await Shop.open({ leaderLayout });
    const { scheduler, network, members } = shop;
    const key = shop.key(4);
    const random = new SeededRandom(1);
    const outcomes = new Map<string, string>();
    Object.assign(network.weather, { doubleShare: 4, spreadMs: 5 });
    await shop.time(
      async (client) => {
        const command = await shop.increment(client, key);
        // Calls in flight lose their responses, and are repeated.
        if (random.below(12) === 0) {
          const from = random.below(3);
          network.reset(members[from].address, members[(from + 1 + random.below(2)) % 3].address);
        }
        const { outcome } = await shop.run(client, command).catch(() => ({ outcome: "unknown" }));
        outcomes.set(command.mutations[0].key, outcome);
      },
      6,
      25,
    );
    network.heal();
    let recordCount = 0;
    for (const [record, outcome] of outcomes) {
      const isStored = (await scheduler.until(shop.read(0, record))).version !== null;
      if (outcome !== "unknown") equal(outcome, isStored ? "committed" : "check_failed");
      if (isStored) recordCount++;
    }
    ok(recordCount > 10);
    equal((await scheduler.until(shop.read(0, key))).number, recordCount);
  });
}

Deno.test(
  "A distant node decides a transaction in its own shard instead of forwarding it",
  { ignore: !isSweep },
  async () => {
    using shop = await Shop.open({ leaderLayout: "spread" });
    shop.network.weather.delayMs = 20;
    // The nodes measure their commits in windows of ten seconds.
    for (let count = 0; count < 5; count++) {
      await shop.write(shop.members[0], 1_000);
      await shop.scheduler.run(5_000);
    }
    const meanMs =
      await shop.timeCommits(() => transaction([1, 2, 3, 4].map(() => shop.insert()))) /
      perClientCount;
    ok(shop.countOf("decide_member") > 0);
    ok(meanMs / 40 <= 5.5, `${meanMs / 40} round trips`);
    const { ratio } = await shop.ratio(
      [3],
      ([key]) => transaction([add(key), shop.insert(), shop.insert()]),
    );
    ok(ratio >= 0.7, `${ratio}`);
  },
);

sampled(
  "A lost shard does not stop the transactions on a hot key that do not need it",
  async () => {
    using shop = await Shop.open({ replicaCount: 1 });
    const { scheduler, members } = shop;
    const keys = [0, 1, 2, 3, 4, 5].map((shard) => shop.key(shard));
    await shop.timeCommits(() => transaction([shop.insert(), shop.insert()]));
    members[2].kill();
    const served: number[] = [];
    await scheduler.until(
      Promise.all(
        keys.map((key, shard) => shop.read(0, key).then(() => served.push(shard), () => {})),
      ),
    );
    const lost = keys.findIndex((_, shard) => !served.includes(shard));
    ok(lost >= 0 && served.length >= 2);
    const order = (...shards: number[]) =>
      shop.run(
        0,
        transaction(
          [served[1], ...shards].map((shard) => add(shop.key(shard))).concat(add(keys[served[0]])),
        ),
      );
    await shop.time(() => order(), 6, 4);
    for (let count = 0; count < 20; count++) {
      order(lost).catch(() => {});
      await scheduler.run(30);
    }
    equal((await scheduler.until(order(), 1_000)).outcome, "committed");
  },
);

for (const hasRounds of [false, true]) {
  const name = `Waiting for a stuck lock fails no other transaction, ${
    hasRounds ? "with" : "without"
  } rounds`;
  sampled(name, async () => {
    using _ = hasRounds ? undefined : withoutRounds();
    using shop = await Shop.open({ replicaCount: 1 });
    const { scheduler, members } = shop;
    const [stuck, hot] = [shop.key(2), shop.key(4)];
    // Its coordinator dies while it holds a key, and no other node has that shard.
    shop.run(2, transaction([add(shop.key(0)), add(stuck)])).catch(() => {});
    while (members[1].node?.statistics().shards?.lockedKeyCount === 0) await scheduler.run(1);
    members[2].kill();
    await scheduler.run(5_000);
    const buy = async (key: string) =>
      (await shop.run(0, transaction([add(shop.key(5)), add(key), add(hot)]))).outcome;
    const sell = async () => equal(await buy(shop.key(2)), "committed");
    await shop.time(sell, 6, 2);
    const waiting = rejects(buy(stuck), { code: "contended" });
    await shop.time(sell, 6, 4);
    await scheduler.until(waiting);
  });
}

const historyCases: { name: string; hasRounds?: boolean; rareWay?: BuggifyPoint }[] = [
  { name: "without rounds", hasRounds: false },
  { name: "with rounds" },
  { name: "although settles are lost", rareWay: "round_settle_lost" },
  { name: "although the receiving nodes decide some", rareWay: "home_nearby" },
];

for (const { name, hasRounds = true, rareWay } of historyCases) {
  sampled(`Contended transactions are serializable ${name}`, async () => {
    using _rounds = hasRounds ? undefined : withoutRounds();
    using shop = await Shop.open();
    using _ = takingRareWay((point) => point === rareWay && random.below(4) === 0);
    const random = new SeededRandom(hasRounds ? 15 : 14);
    const { scheduler, members } = shop;
    const notes = noClusterNotes();
    const stage = { scheduler, random, notes, kind: drawRunKind(random), members: () => members };
    const clients = new ContendedClients({ ...stage, retentionMs: 120_000, isOver: false });
    await shop.time(() => clients.burst(6), 3, hasRounds ? 5 : 1);
    await scheduler.until(clients.judge());
    deepEqual(notes.wrongs, []);
    equal(shop.countOf("decide_member") > 0, hasRounds);
  });
}

// Each starts a cluster, so the default suite runs only a few.
for (const [name, run] of fewOf(2, cases)) Deno.test(name, run);

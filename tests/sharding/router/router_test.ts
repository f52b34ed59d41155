import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type {
  Command,
  CommandResult,
  Mutation,
  Watch,
  WatchEvent,
} from "../../../sharding/shard/api/database.ts";
import { stampedKey } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { identity, putText, transaction } from "../../support/sharding/entry_building.ts";
import { TestCluster } from "../../support/sharding/test_cluster.ts";
import { TestNode } from "../../support/sharding/test_node.ts";
import * as fc from "../../support/fast_check.ts";

const shardCount = 4;
const map = new ShardMap(shardCount, { kind: "tag" });
const keys = Array.from({ length: 40 }, (_, at) => `key${String(at).padStart(2, "0")}`);
const text = (value: string) => ({
  bytes: new TextEncoder().encode(value),
  contentType: "text/plain",
});
const number = (value: number) => ({
  bytes: new TextEncoder().encode(String(value)),
  contentType: "application/json",
});

/** Returns keys of different shards. */
function keysApart(count: number): string[] {
  const found = new Map<number, string>();
  for (const key of keys) if (!found.has(map.shardOf(key))) found.set(map.shardOf(key), key);
  return [...found.values()].slice(0, count);
}

async function committed(node: TestNode, command: Command): Promise<number> {
  const result = await node.run(command);
  if (result.outcome !== "committed") throw new Error(JSON.stringify(result));
  return result.version;
}

Deno.test("Router reads and writes the keys of all shards as one database", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const { database, soon } = node;
  equal(new Set(keys.map((key) => map.shardOf(key))).size, shardCount);
  await Promise.all(keys.map((key) => node.run(putText(key, key))));
  const forward = await database.scan({}, { ...soon, limit: 100 });
  deepEqual(forward.entries.map(({ key }) => key), keys);
  const page = await database.scan({ start: "key1" }, { ...soon, limit: 5, reverse: true });
  deepEqual(page.entries.map(({ key }) => key), keys.slice(-5).reverse());
  equal(page.hasMore, true);
  equal((await database.count({ end: "key20" }, soon)).count, 20);
  const { values, version } = await database.getMany(keys, soon);
  deepEqual(values.map((value) => value && new TextDecoder().decode(value.bytes)), keys);
  await committed(node, { kind: "delete", key: keys[0] });
  equal(await node.text(keys[0]), undefined);
  equal(await node.textAt(keys[0], version), keys[0]);
  await node.restart();
  equal((await node.database.count({}, node.soon)).count, keys.length - 1);
});

// Guarantee: CON-2
Deno.test("Router commits a transaction over several shards at one version, or not at all", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const apart = keysApart(3);
  const write = transaction({
    checks: apart.map((key) => ({ key, version: null })),
    mutations: apart.map((key) => ({ op: "set" as const, key, value: text(`new ${key}`) })),
    reads: [apart[2], apart[0]],
  });
  const version = await committed(node, write);
  const { values } = await node.database.getMany(apart, node.soon);
  deepEqual(values.map((value) => value?.version), [version, version, version]);
  deepEqual(await node.run(write), { outcome: "check_failed", failedChecks: [0, 1, 2] });
  const invalid = transaction({
    mutations: [
      { op: "set", key: apart[0], value: text("never") },
      { op: "add", key: apart[1], operand: 1 },
    ],
  });
  equal((await node.run(invalid)).outcome, "invalid");
  equal(await node.text(apart[0]), `new ${apart[0]}`);
});

Deno.test("Router reverts a key to any version that a client has seen", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const [one, other] = keysApart(2);
  await node.run(putText(one, "old"));
  const toVersion = await committed(node, putText(other, "x"));
  await node.run(putText(one, "new"));
  await committed(node, { kind: "revert", key: one, toVersion });
  equal(await node.text(one), "old");
  const latest = await committed(node, putText(other, "y"));
  await committed(node, { kind: "revert", key: one, toVersion: latest });
  equal(await node.text(one), "old");
});

Deno.test("Router runs a request once, however often it comes", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const [one, other] = keysApart(2);
  const add = transaction({
    mutations: [{ op: "add", key: one, operand: 1 }, { op: "add", key: other, operand: 1 }],
  });
  const request = identity(1, 2);
  const results = await Promise.all(Array.from({ length: 20 }, () => node.run(add, request)));
  for (const result of results) deepEqual(result, results[0]);
  deepEqual([await node.text(one), await node.text(other)], ["1", "1"]);
  equal((await node.run(add, identity(1, 3))).outcome, "request_mismatch");
});

Deno.test("Router deletes a range over all shards, or nothing if it has too many keys", async () => {
  await using node = await TestNode.open({}, { shardCount });
  await Promise.all(keys.map((key) => node.run(putText(key, key))));
  const range = { start: "key10", end: "key30" };
  deepEqual(await node.run({ kind: "delete_range", range, keyCountMax: 19 }), {
    outcome: "too_many_keys",
    limit: 19,
  });
  // The HTTP API asks for as many where it deletes page by page.
  const result = await node.run({ kind: "delete_range", range, keyCountMax: 20_000 });
  equal(result.outcome === "committed" && result.deletedCount, 20);
  equal((await node.database.count({}, node.soon)).count, 20);
});

// Guarantee: CON-2
Deno.test("Transactions that meet in all orders keep a sum, and nobody waits for ever", async () => {
  await using cluster = await TestCluster.open({}, shardCount);
  const accounts = keys.slice(0, 6);
  const { soon } = cluster;
  for (const key of accounts) {
    await cluster.database("a").run({ kind: "put", key, value: number(100) }, soon);
  }
  let isOver = false;
  const watchSums = async (name: string) => {
    let count = 0;
    while (!isOver) {
      const { values } = await cluster.database(name).getMany(accounts, soon);
      const sum = values.map((value) => Number(new TextDecoder().decode(value?.bytes)))
        .reduce((left, right) => left + right, 0);
      equal(sum, 600);
      count++;
    }
    ok(count > 0);
  };
  const move = async (name: string, from: number) => {
    for (let turn = 0; turn < 12; turn++) {
      const [source, target] = [accounts[(from + turn) % 6], accounts[(from + 2 * turn + 1) % 6]];
      if (source === target) continue;
      const command = transaction({
        mutations: [
          { op: "add", key: source, operand: -1 },
          { op: "add", key: target, operand: 1 },
        ],
      });
      equal((await cluster.database(name).run(command, soon)).outcome, "committed");
    }
  };
  const sums = Promise.all(["a", "b", "c"].map(watchSums));
  await Promise.all(["a", "b", "c", "a", "b", "c"].map((name, from) => move(name, from)));
  isOver = true;
  await sums;
});

// Guarantee: REQ-4
Deno.test("A watch over all shards tells whole commits in the order of versions", async () => {
  await using cluster = await TestCluster.open({}, shardCount);
  const { soon } = cluster;
  const first = await cluster.put("a", keys[0], "first");
  await cluster.database("b").reach(first, soon);
  const watch = cluster.database("b").watch({
    range: {},
    withPrevious: false,
    owner: "test",
    from: first,
  });
  const versions: number[] = [];
  for (const [at, key] of keys.slice(0, 12).entries()) {
    versions.push(await cluster.put("abc"[at % 3], key, String(at)));
  }
  const apart = keysApart(3);
  const write = transaction({
    mutations: apart.map((key) => ({ op: "set" as const, key, value: text("all") })),
  });
  const result = await cluster.database("c").run(write, soon);
  if (result.outcome !== "committed") throw new Error(result.outcome);
  const events = await eventsOf(watch, versions.length + apart.length);
  deepEqual(events.slice(0, versions.length).map(({ version }) => version), versions);
  deepEqual(
    events.slice(versions.length).map(({ version, key }) => [version, key]).sort(),
    apart.map((key) => [result.version, key]).sort(),
  );
  watch.close();
});

Deno.test("A watch that reads the trees finds whole commits too, in busy entries", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const first = await committed(node, putText("first", "1"));
  const wanted: string[] = [];
  const write = async (written: readonly string[], command: Command) => {
    const version = await committed(node, command);
    for (const key of written) wanted.push(`${version} ${key}`);
  };
  const transactions = Array.from({ length: 10 }, (_, turn) => {
    const written = [keys[turn], keys[turn + 10], keys[turn + 20]];
    const set = (key: string) => ({ op: "set" as const, key, value: text("all") });
    return write(written, transaction({ mutations: written.map(set) }));
  });
  const putOften = async (key: string) => {
    for (let turn = 0; turn < 10; turn++) await write([key], putText(key, String(turn)));
  };
  await Promise.all([...transactions, ...keys.map((key) => putOften(`other ${key}`))]);
  await node.database.count({}, node.soon);
  const watch = node.database.watch({
    range: {},
    withPrevious: false,
    owner: "test",
    from: first,
  });
  await write(["the end"], putText("the end", ""));
  const events: WatchEvent[] = [];
  while (events.at(-1)?.key !== "the end") events.push(...await eventsOf(watch, 1));
  watch.close();
  const versions = events.map(({ version }) => version);
  deepEqual(versions, versions.toSorted((left, right) => left - right));
  deepEqual(events.map(({ version, key }) => `${version} ${key}`).sort(), wanted.sort());
});

Deno.test("A watch from the version of a list hears of what came between, though nobody writes", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const { version } = await node.database.count({}, node.soon);
  await committed(node, putText(keys[0], "between"));
  const watch = node.database.watch({
    range: {},
    withPrevious: false,
    owner: "test",
    from: version,
  });
  deepEqual((await eventsOf(watch, 1)).map(({ key }) => key), [keys[0]]);
  watch.close();
});

async function eventsOf(watch: Watch, count: number): Promise<WatchEvent[]> {
  const events: WatchEvent[] = [];
  while (events.length < count) {
    const batch = await watch.next();
    if (batch?.kind === "events") events.push(...batch.events);
    if (batch === undefined || batch.kind === "reset") throw new Error("The watch has ended");
  }
  return events;
}

Deno.test("Router reverts to times at which nothing was written, and beside transactions", async () => {
  await using node = await TestNode.open({}, { shardCount });
  await committed(node, putText("reverted", "old"));
  await node.clock.sleep(5);
  const toVersion = node.clock.wallMicros() - 1;
  await committed(node, { kind: "revert", key: "reverted", toVersion });
  equal(await node.text("reverted"), "old");
  let isOver = false;
  const write = async (turn: number) => {
    const set = (key: string) => ({ op: "set" as const, key, value: text("all") });
    const mutations = keys.slice(turn * 10, turn * 10 + 10).map(set);
    while (!isOver) await committed(node, transaction({ mutations }));
  };
  const writing = [0, 1, 2, 3].map(write);
  for (let turn = 0; turn < 20; turn++) {
    const version = await committed(node, putText("reverted", String(turn)));
    await committed(node, { kind: "revert", key: "reverted", toVersion: version });
    equal(await node.text("reverted"), String(turn));
  }
  isOver = true;
  await Promise.all(writing);
});

const someKey = fc.constantFrom("a", "b", "c", "d", "{a}1", "{b}1");
const someMutation: fc.Arbitrary<Mutation> = fc.oneof(
  fc.record({
    op: fc.constantFrom("set", "append"),
    key: someKey,
    value: fc.oneof(fc.nat(9).map(number), fc.constant(text("x"))),
  }),
  fc.record({ op: fc.constant("delete"), key: someKey }),
  fc.record({ op: fc.constantFrom("add", "min", "max"), key: someKey, operand: fc.nat(9) }),
);
/** A command, for each node with its own versions: those of earlier commits, the last one first. */
const someCommand: fc.Arbitrary<(earlier: readonly number[]) => Command> = fc.oneof(
  { weight: 1, arbitrary: fc.record({ start: someKey, end: someKey }).map(rangeDeletion) },
  {
    weight: 9,
    arbitrary: fc.record({
      checks: fc.array(fc.record({ key: someKey, commit: fc.nat(3) }), { maxLength: 2 }),
      mutations: fc.array(someMutation, { maxLength: 5 }),
      reads: fc.array(someKey, { maxLength: 3 }),
    }).map(({ checks, ...rest }) => (earlier: readonly number[]) =>
      transaction({
        ...rest,
        checks: checks.map(({ key, commit }) => ({ key, version: earlier[commit] ?? null })),
      })
    ),
  },
);

function rangeDeletion(range: { start: string; end: string }): () => Command {
  return () => ({ kind: "delete_range", range, keyCountMax: 2 });
}

/** Returns a result without its versions. */
function shown(result: CommandResult): unknown {
  if (result.outcome !== "committed") return result;
  const { deletedCount, numbers, reads } = result;
  const values = reads.map((value) => value && new TextDecoder().decode(value.bytes));
  return { deletedCount, numbers, values };
}

Deno.test("Several shards answer every command as one does", async () => {
  await fc.assert(
    fc.property(fc.array(someCommand, { minLength: 20, maxLength: 60 }), async (commands) => {
      await using one = await TestNode.open();
      await using several = await TestNode.open({}, { shardCount });
      const nodes = [one, several].map((node) => ({ node, earlier: [] as number[] }));
      for (const command of commands) {
        const [expected, answered] = await Promise.all(nodes.map(async ({ node, earlier }) => {
          const result = await node.run(command(earlier));
          if (result.outcome === "committed") earlier.unshift(result.version);
          return shown(result);
        }));
        deepEqual(answered, expected);
      }
      const [expected, found] = await Promise.all(
        nodes.map(async ({ node }) =>
          (await node.all()).map(({ key, bytes }) => [key, new TextDecoder().decode(bytes)])
        ),
      );
      deepEqual(found, expected);
    }),
    { numRuns: 8 },
  );
});

Deno.test("Router refuses versions that are still to come", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const at = node.clock.wallMicros() + 60_000_000;
  await rejects(node.database.count({}, { ...node.soon, at }), { code: "version_to_come" });
  await rejects(node.database.reach(at, node.soon), { code: "version_to_come" });
});

Deno.test("Retention rules hold in all shards, and are shown once", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const rule = { kind: "versions", versionCount: 3 } as const;
  await committed(node, { kind: "retention", prefix: "key", rule });
  deepEqual(node.database.retention().rules.map(({ prefix, term }) => [prefix, term]), [[
    "key",
    rule,
  ]]);
  const gone = await node.run({ kind: "retention", prefix: "key", rule: undefined });
  equal(gone.outcome === "committed" && gone.deletedCount, 1);
  deepEqual(node.database.retention().rules, []);
});

Deno.test("Router finds a stamped key that has another versionstamp before its own", async () => {
  await using node = await TestNode.open({}, { shardCount });
  for (const start of keys.slice(0, 8)) {
    const key = stampedKey(start, 7);
    const mutations = [{ op: "set_stamped", key, value: text("reply") }] as const;
    const version = await committed(node, transaction({ mutations }));
    equal(await node.text(stampedKey(key, version)), "reply");
  }
});

Deno.test("Router answers an eventual read though a horizon has passed what an idle shard has closed", async () => {
  const options = { retentionMs: 0, upkeepMs: 3_600_000 };
  await using node = await TestNode.open(options, { shardCount });
  await node.database.count({}, node.soon);
  for (const value of ["1", "2"]) {
    await node.run(putText(keys[0], value));
    node.clock.pass(5_000_000);
  }
  const freshness = { kind: "eventual" } as const;
  equal((await node.database.count({}, { ...node.soon, freshness })).count, 1);
});

Deno.test("A watch hears of the expiry of a value that came while another shard was behind", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const [one, other] = keysApart(2);
  await node.database.fresh(node.soon);
  const watch = node.database.watch({
    range: {},
    withPrevious: false,
    progressMs: 60_000,
    owner: "",
  });
  const kinds: string[] = [];
  const hear = async (version: number) => {
    for (;;) {
      const batch = await watch.next();
      ok(batch !== undefined && batch.kind !== "reset");
      if (batch.kind !== "events") continue;
      kinds.push(...batch.events.map(({ kind }) => kind));
      if (batch.events.some((event) => event.version === version)) return;
    }
  };
  const value = { ...text("brief"), ttlMicros: 600_000_000 };
  for (const key of [one, other]) {
    await hear(await committed(node, { kind: "put", key, value }));
    await node.passAnHour();
  }
  await hear(await committed(node, putText(one, "last")));
  watch.close();
  deepEqual(kinds, ["set", "expire", "set", "expire", "set"]);
});

Deno.test("A cross-shard transaction counts a key once towards the limit on locks", async () => {
  await using node = await TestNode.open({}, { shardCount });
  const checks = Array.from({ length: 22_001 }, (_, at) => ({ key: keys[at % 8], version: null }));
  await committed(
    node,
    transaction({ checks, mutations: [{ op: "set", key: keys[0], value: text("a") }] }),
  );
  equal(await node.text(keys[0]), "a");
});

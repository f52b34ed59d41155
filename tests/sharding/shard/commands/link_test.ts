import { deepStrictEqual as same, equal } from "node:assert/strict";
import type { Link } from "../../../../sharding/shard/commands/link.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { isBeingBuilt } from "../../../../sharding/shard/model/declarations.ts";
import { entryShareOf } from "../../../../sharding/shard/commands/load.ts";
import { readRecord } from "../../../../sharding/shard/conflicts/record.ts";
import type { ConflictPolicy } from "../../../../sharding/shard/conflicts/settings.ts";
import type { Write } from "../../../../sharding/shard/conflicts/write.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import {
  buildEntry,
  createIndex,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";
import { TestNode } from "../../../support/sharding/test_node.ts";
import { setLinks, settingsOf, textOf, writeOf } from "../conflicts/fixture.ts";

const keys = ["k1", "k2", "k3", "k4", "k5", "k6"];
const eachKey = <Item>(item: Item) => keys.map(() => item);

/** Returns a command that brings one write to each key. */
function join(settingsVersion: number, write: Write, before = 0): Link {
  const offer = { known: [], fresh: [write], seen: new Map(), isTold: false };
  const states = [{ name: "known", before, bytes: Uint8Array.of(1) }];
  return { kind: "link", settingsVersion, states, changes: keys.map((key) => [key, offer]) };
}

async function linked(shardCount: number, policy?: Partial<ConflictPolicy>) {
  const node = await TestNode.open({}, { shardCount });
  const settingsVersion = await node.commit(setLinks(settingsOf(1, policy)));
  return Object.assign(node, {
    settingsVersion,
    texts: () => Promise.all(keys.map((key) => node.text(key))),
  });
}

for (const shardCount of [1, 3]) {
  Deno.test(`link joins all keys or none, by its states and settings, in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount);
    const { settingsVersion } = node;
    const first = await node.commit(join(settingsVersion, writeOf([2, 5], "1")));
    const later = writeOf([2, 6], "2");
    for (const stale of [join(settingsVersion, later), join(settingsVersion - 1, later, first)]) {
      equal((await node.run(stale)).outcome, "condition_failed");
    }
    same(await node.texts(), eachKey("1"));
    await node.commit(join(settingsVersion, later, first));
    await node.restart();
    same(await node.texts(), eachKey("2"));
  });

  Deno.test(`link adds to the additions of a transaction in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount);
    const mutations = keys.flatMap((key) =>
      [1, 2].map((operand) => ({ op: "add", key, operand } as const))
    );
    await node.commit(transaction({ mutations }));
    await node.commit(join(node.settingsVersion, writeOf([2, 5], "10")));
    same(await node.texts(), eachKey("13"));
  });

  Deno.test(`link brings nothing older over deletes of any kind in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount);
    for (const key of keys.slice(0, 4)) await node.commit(putJson(key, 1));
    await node.commit({ kind: "delete", key: "k1" });
    await node.commit({ kind: "delete_range", range: { start: "k2", end: "k4" }, keyCountMax: 9 });
    const touch = { op: "touch", key: "k6", ttlMicros: 1e9 } as const;
    await node.commit(
      transaction({ mutations: [{ op: "delete", key: "k4" }, { op: "delete", key: "k5" }, touch] }),
    );
    await node.commit(join(node.settingsVersion, writeOf([2, 5], "2")));
    // The last two found nothing.
    same(await node.texts(), [undefined, undefined, undefined, undefined, "2", "2"]);
  });

  Deno.test(`link alone writes keys away from their home in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount, { prefix: "k3", kind: "home", home: "c2" });
    await node.commit(join(node.settingsVersion, writeOf([2, 5], "2")));
    const commands: Command[] = [
      putJson("k3", 1),
      { kind: "delete", key: "k3" },
      { kind: "delete_range", range: { start: "k", end: "l" }, keyCountMax: 9 },
      transaction({ mutations: keys.map((key) => ({ op: "add", key, operand: 1 })) }),
    ];
    for (const command of commands) {
      const result = await node.run(command);
      same(result.outcome === "refused" && [result.reason, result.key, result.home], [
        "not_home",
        "k3",
        "c2",
      ]);
    }
    same(await node.texts(), eachKey("2"));
  });

  Deno.test(`Links go with no unique index and no partitions in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount);
    const partitions = (prefix: string): Command => ({
      kind: "declare",
      declaration: { action: "set_partitions", prefix, unit: "day", keepMicros: 0 },
    });
    const drop: Command = {
      kind: "declare",
      declaration: { action: "drop", prefix: "k/" },
    };
    const link = (prefix: string) =>
      setLinks({ ...settingsOf(1), prefixes: [prefix] }, node.settingsVersion);
    for (const command of [createIndex("k", "a"), createIndex("u/", "a", true), partitions("p/")]) {
      await node.commit(command);
    }
    const found = [];
    for (
      const command of [
        createIndex("", "b", true),
        partitions("k/"),
        drop,
        link("u"),
        link("p/1"),
        setLinks(settingsOf(1)),
      ]
    ) {
      const result = await node.run(command);
      found.push(result.outcome === "refused" ? `${result.reason} ${result.key}` : result.outcome);
    }
    same(found, [
      "linked k",
      "linked k",
      "linked k",
      "indexed_unique u/",
      "partitioned p/",
      "condition_failed",
    ]);
  });
}

Deno.test("A lock keeps the way to its number through a restart, and the record has the version of the commit", () => {
  const shard = new IndexedShard();
  const links = settingsOf(1);
  shard.run(setLinks(links));
  shard.run(putJson("k", 10));
  const mutations = [
    { op: "add", key: "k", operand: 0.5 },
    { op: "max", key: "k", operand: 20 },
  ] as const;
  shard.prepare("t", transaction({ mutations }));
  const version = shard.elsewhere();
  shard.replica.locks.reload(shard.engine);
  shard.settle("t", version);
  const { writes } = readRecord("k", { store: shard.replica.store, links, version });
  same(writes.map((one) => [one.kind, textOf(one.envelope), one.version]), [
    ["add", "0.5", version],
    ["max", "20", version],
  ]);
});

for (const shardCount of [1, 3]) {
  Deno.test(`A write away from its home takes no claim in ${shardCount} shards`, async () => {
    await using node = await linked(shardCount, { kind: "home", home: "c2" });
    await node.commit(createIndex("u/", "a", true));
    await node.commit(putJson("u/1", { a: 1 }));
    while (isBeingBuilt((await node.database.catalog(node.soon)).indexes[0])) {
      await node.clock.sleep(2);
    }
    equal((await node.run(putJson("u/3", { a: 1 }))).outcome, "not_unique");
    const set = (key: string, a: number) => {
      const bytes = new TextEncoder().encode(JSON.stringify({ a }));
      return { op: "set", key, value: { bytes, contentType: "application/json" } } as const;
    };
    const mutations = [set("u/1", 2), set("u/2", 1), set("k1", 0)];
    equal((await node.run(transaction({ mutations }))).outcome, "refused");
    equal((await node.run(putJson("u/3", { a: 1 }))).outcome, "not_unique");
  });
}

Deno.test("One entry of the log reads only so many documents under merge", () => {
  const shard = new AppliedStore();
  const many = Array.from({ length: 300 }, (_, at) => `k${at}`);
  const sets = (keys: readonly string[], sizeBytes: number) => {
    const value = { bytes: new Uint8Array(sizeBytes), contentType: "a/b" };
    const command = transaction({ mutations: keys.map((key) => ({ op: "set", key, value })) });
    return { command, valueSizeBytesMax: 65_536 };
  };
  const shareOf = (keys: readonly string[]) =>
    entryShareOf(shard.horizons.catalog ?? emptyCatalog, { reads: [], writes: keys });
  shard.run(1, setLinks(settingsOf(1, { kind: "merge" })));
  const drafts = [many.slice(0, 150), many.slice(150)].map((some) => sets(some, 65_000));
  const entry = buildEntry({ base: 2 }, [...drafts, sets(many, 1), sets(many.slice(100), 1)]);
  same(
    shard.apply(entry).results.map(({ outcome }) => outcome),
    ["committed", "committed", "invalid", "committed"],
  );
  same([shareOf(many) > 1, shareOf(["other"])], [true, 0]);
});

import { deepEqual, equal, rejects } from "node:assert/strict";
import { MergedGate } from "../../../sharding/router/merged_gate.ts";
import type { ReadScope } from "../../../sharding/shard/api/database.ts";
import { prefixRange, treeKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { noHorizons } from "../../../storage/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";

function open(shardCount: number = 3) {
  const map = new ShardMap(shardCount, { kind: "tag" });
  const closed = Array.from({ length: shardCount }, (_, shard) => 10 * (shard % 3 + 1));
  const asked: string[] = [];
  const gates = closed.map((_, shard) => ({
    version: () => {
      asked.push(`version of ${shard}`);
      return closed[shard];
    },
    versionNow: () => closed[shard],
    eventualVersionMin: () => 0,
    reach: (version: number) => {
      asked.push(`${version} in ${shard}`);
      closed[shard] = Math.max(closed[shard], version);
      return Promise.resolve();
    },
  }));
  const oracle = { known: 40, draw: () => Promise.resolve(++oracle.known) };
  const replica = {
    watermark: 0,
    retentionMicros: 600_000_000,
    horizons: noHorizons,
    abandoned: undefined,
    get closedVersion() {
      return Math.min(...closed);
    },
  };
  const clock = new ManualClock();
  const gate = new MergedGate({ map, gates, oracle, replica, clock });
  return { map, gate, gates, asked, oracle, replica, clock };
}

const soon = { deadlineMs: 1_000 };

Deno.test("MergedGate leaves one key to its shard", async () => {
  const { map, gate, asked } = open();
  equal(gate.versionNow("a"), 10 * (map.shardOf("a") + 1));
  await gate.version(soon, "a");
  deepEqual(asked, [`version of ${map.shardOf("a")}`]);
});

// Guarantee: AVL-4
Deno.test("MergedGate has only the shards of a read close its version", async () => {
  const { map, gate, asked } = open();
  const range = prefixRange("{x}/");
  equal(await gate.version({ ...soon, range }), 41);
  equal(await gate.version({ ...soon, keys: ["a", "{a}b"] }), 42);
  await gate.reach(39, { ...soon, range });
  const [x, a] = [map.shardOf("{x}"), map.shardOf("a")];
  deepEqual(asked, [`41 in ${x}`, `42 in ${a}`, `39 in ${x}`]);
});

// Guarantee: CON-3
Deno.test("MergedGate reads several shards at one new version, which reads of a turn share", async () => {
  const { gate, asked, oracle } = open();
  deepEqual(await Promise.all([gate.version(soon), gate.version(soon)]), [41, 41]);
  deepEqual(asked, ["41 in 0", "41 in 1", "41 in 2"]);
  equal(await gate.version(soon), 42);
  equal(oracle.known, 42);
});

Deno.test("MergedGate has reads of many shards share the next closing, never the running one", async () => {
  const { gate, gates } = open(40);
  const [begun, closed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  gates[0].reach = () => {
    begun.resolve();
    return closed.promise;
  };
  const reads = [gate.version(soon)];
  await begun.promise;
  reads.push(gate.version(soon));
  equal(await gate.version({ ...soon, keys: ["a"] }), 42);
  reads.push(gate.version(soon));
  closed.resolve();
  deepEqual(await Promise.all(reads), [41, 43, 43]);
});

Deno.test("MergedGate gives a read of many shards no version that was asked for before it came", async () => {
  const { gate, oracle } = open(40);
  const [asked, answered] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  oracle.draw = async () => {
    const version = ++oracle.known;
    asked.resolve();
    await answered.promise;
    return version;
  };
  const reads = [gate.version(soon)];
  await asked.promise;
  reads.push(gate.version(soon));
  answered.resolve();
  deepEqual(await Promise.all(reads), [41, 42]);
});

Deno.test("MergedGate reads eventually at what all shards have closed, unless a session is ahead", async () => {
  const { gate, asked } = open();
  equal(gate.version({ ...soon, freshness: { kind: "eventual" } }), 10);
  deepEqual(asked, []);
  const version = await gate.version({
    ...soon,
    freshness: { kind: "eventual", sessionVersion: 35 },
  });
  equal(version, 41);
});

for (const shardCount of [3, 40]) {
  Deno.test(`MergedGate closes ${shardCount} shards until the latest deadline, and each read leaves at its own`, async () => {
    const { gate, gates, clock } = open(shardCount);
    const [begun, closed] = [Promise.withResolvers<unknown>(), Promise.withResolvers<void>()];
    gates[0].reach = (_version: number, options?: unknown) => {
      begun.resolve(options);
      return closed.promise;
    };
    const nowMs = clock.monotonicMs();
    const [short, long, medium] = [1, 5_000, 500].map((timeoutMs) =>
      Promise.resolve(gate.version({ deadlineMs: nowMs + timeoutMs }))
    );
    deepEqual(await begun.promise, { deadlineMs: nowMs + 5_000 });
    clock.advance(60);
    await rejects(short, { code: "deadline_exceeded" });
    clock.advance(500);
    await rejects(medium, { code: "no_leader" });
    closed.resolve();
    equal(await long, 41);
    equal(clock.timerCount, 0);
  });
}

Deno.test("MergedGate takes another version if VACUUM has passed the first before all had closed it", async () => {
  const { gate, replica } = open();
  replica.watermark = 43;
  equal(await gate.version(soon), 43);
});

Deno.test("MergedGate takes another version if a retention rule of the read's keys has passed the first", async () => {
  /** Returns how many versions a read draws if its first closings outlast the rule of `m/`. */
  const drawCount = async (scope: ReadScope, slowCount = 1): Promise<number> => {
    const { gate, gates, replica, oracle, clock } = open();
    for (const one of gates) {
      one.reach = (version) => {
        if (version > 40 + slowCount) return Promise.resolve();
        clock.advance(2_000);
        const rule = { prefix: treeKeyOf("m/"), retentionMicros: 0, version: version + 1 };
        replica.horizons = {
          ...noHorizons,
          rules: [{ ...rule, versionCount: 0, isRetired: false }],
        };
        return Promise.resolve();
      };
    }
    equal(await gate.version({ deadlineMs: 60_000, ...scope }), oracle.known);
    return oracle.known - 40;
  };
  equal(await drawCount({ range: prefixRange("a/") }), 1);
  equal(await drawCount({ keys: ["a", "z"] }), 1);
  equal(await drawCount({ range: prefixRange("m/") }), 2);
  equal(await drawCount({ keys: ["a", "m/1"] }), 2);
  equal(await drawCount({}), 2);
  // Its caller may not read the rule's keys, so a shard that is always slow must not fail it.
  equal(await drawCount({}, Infinity), 3);
});

Deno.test("MergedGate takes the version of one call only if all shards of the read have closed it", async () => {
  const { gate, gates, asked } = open();
  const answer = (versions: readonly (number | undefined)[]): void =>
    gates.forEach((one, shard) =>
      Object.assign(one, { canSnapshot: true, snapshot: () => Promise.resolve(versions[shard]) })
    );
  answer([35, 35, 35]);
  deepEqual([await gate.version(soon), asked], [35, []]);
  answer([35, undefined, 35]);
  deepEqual([await gate.version(soon), asked], [41, ["41 in 0", "41 in 1", "41 in 2"]]);
  answer([35, 36, 35]);
  equal(await gate.version(soon), 42);
  answer([35, 35, 35]);
  Object.assign(gates[2], { canSnapshot: false });
  equal(await gate.version(soon), 43);
});

const bounded = (boundMs: number, sessionVersion = 0) => ({
  deadlineMs: 1e9,
  freshness: { kind: "bounded" as const, maxStalenessMicros: boundMs * 1_000, sessionVersion },
});

Deno.test("MergedGate serves bounded reads from a recent version, and only within the bound", async () => {
  const { gate, oracle, clock } = open();
  const { draw } = oracle;
  // The age counts from the request, not from its response.
  oracle.draw = () => {
    clock.advance(30);
    return draw();
  };
  equal(await gate.version(soon), 41);
  oracle.draw = () => Promise.reject(new Error("no leader"));
  equal(await gate.version(bounded(31)), 41);
  await rejects(Promise.resolve(gate.version(bounded(30))), /no leader/);
  await rejects(Promise.resolve(gate.version(bounded(31, 42))), /no leader/);
  gate.stop();
});

Deno.test("MergedGate reuses no version that a shard has not closed, or no longer keeps", async () => {
  const { gate, replica } = open();
  const range = prefixRange("{x}/");
  equal(await gate.version({ ...bounded(50), range }), 41);
  equal(await gate.version({ ...bounded(50), range }), 41);
  equal(await gate.version(bounded(50)), 42);
  equal(await gate.version({ ...soon, range }), 43);
  equal(await gate.version(bounded(50)), 42);
  replica.watermark = 43;
  equal(await gate.version(bounded(50)), 44);
});

Deno.test("MergedGate renews the version in the background only while bounded reads arrive", async () => {
  const { gate, oracle, clock } = open();
  const pass = async (seconds: number) => {
    for (let step = 0; step < seconds * 10; step++) {
      clock.advance(100);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  equal(await gate.version(bounded(3_600_000)), 41);
  await pass(30);
  const renewed = oracle.known;
  equal(renewed >= 49 && renewed <= 52, true, String(renewed));
  await pass(30);
  equal(await gate.version(bounded(3_600_000)), renewed);
  gate.stop();
  await pass(5);
  equal(oracle.known, renewed);
});

/**
 * Transactions with any number of range and key checks race any number of rivals. The rivals use every kind of
 * mutation, with and without a TTL, on keys that are absent, permanent or expiring. Most are prepared across shards.
 *
 * A transaction must not commit after a rival that has changed what it checks, and must commit if no rival does.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import {
  type Check,
  type Command,
  type CommandResult,
  type Mutation,
  prefixRange,
} from "../../../server/node/mod.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { PlainCluster } from "../cluster/plain_cluster.ts";
import { SimClock } from "../time/sim_clock.ts";
import type { Draws } from "./draws.ts";

/** A mutation, and the JSON that it changes. */
interface Change {
  readonly before: string;
  readonly needsValue?: true;
  mutation(key: string, ttlMicros: number | undefined): Mutation;
}

/** The others need a lease or a value in the encoding of Deno KV, or choose their own key. */
type RivalOp = Exclude<Mutation["op"], "lease" | `kv_${string}` | "set_stamped">;

const hourMicros = 3_600_000_000;
const raceCount = 100;

const changes: Readonly<Record<RivalOp, Change>> = {
  set: { before: "1", mutation: (key, ttl) => ({ op: "set", key, value: json("2", ttl) }) },
  append: { before: "1", mutation: (key, ttl) => ({ op: "append", key, value: json("2", ttl) }) },
  overwrite: { before: "1", mutation: (key) => ({ op: "overwrite", key, value: json("2") }) },
  set_counted: { before: "1", mutation: (key) => ({ op: "set_counted", key, value: json("2") }) },
  delete: { before: "1", needsValue: true, mutation: (key) => ({ op: "delete", key }) },
  touch: {
    before: "1",
    needsValue: true,
    mutation: (key) => ({ op: "touch", key, ttlMicros: hourMicros }),
  },
  add: arithmetic("add", 1),
  min: arithmetic("min", 0),
  max: arithmetic("max", 2),
  field_add: fieldArithmetic("field_add", "1"),
  field_min: fieldArithmetic("field_min", "0"),
  field_max: fieldArithmetic("field_max", "2"),
  merge_upsert: patch("merge_upsert", '{"n":2}'),
  merge: { ...patch("merge", '{"n":2}'), needsValue: true },
  patch: { ...patch("patch", '[{"op":"add","path":"/n","value":2}]'), needsValue: true },
};

export async function simulateChecks(draws: Draws): Promise<void> {
  using cluster = new PlainCluster(draws.seed, {
    roles: Array(1 + draws.count("followers", 2)).fill("data"),
    shardCount: draws.one(2, 3),
    leaderLayout: draws.one("spread", undefined),
    isHeadless: true,
    options: {},
  });
  await cluster.settle();
  for (let number = 0; number < raceCount; number++) {
    await cluster.scheduler.until(race(draws, { cluster, root: `${number}/` }));
  }
}

async function race(
  draws: Draws,
  { cluster: { scheduler, members }, root }: {
    readonly cluster: PlainCluster;
    readonly root: string;
  },
): Promise<void> {
  const clock = new SimClock(scheduler);
  const run = async (command: Command, delayMs = 0): Promise<CommandResult> => {
    await clock.sleep(delayMs);
    const member = draws.one(...members);
    ok(member.node !== undefined);
    return await member.node.database.run(command, member.deadline(10_000));
  };
  const outside = (name: string): Mutation => ({
    op: "set",
    key: `${root}out/${name}`,
    value: json("0"),
  });
  const prefixes = draws.list("checked ranges", (at) => `${root}${at}/`);
  const rivals = draws.list("rivals", (at) => {
    // A deletion takes a kind of lock of its own.
    const { before, needsValue, mutation } = draws.random.below(4) === 0
      ? changes.delete
      : draws.one(...Object.values(changes));
    const key = `${draws.one(...prefixes, ...prefixes, ...prefixes, `${root}unchecked/`)}${at}`;
    const value = needsValue || draws.one(true, false)
      ? json(before, draws.one(undefined, hourMicros))
      : undefined;
    return { key, value, mutation: mutation(key, draws.one(undefined, hourMicros)) };
  });
  const initial = rivals.flatMap(({ key, value }): Mutation[] =>
    value ? [{ op: "set", key, value }] : []
  );
  const startMs = scheduler.nowMs;
  const first = await run(transaction({ mutations: [outside("first"), ...initial] }));
  ok(first.outcome === "committed", first.outcome);
  const spreadMs = (scheduler.nowMs - startMs) * draws.one(0.2, 1);
  await clock.sleep(20);

  const since = first.version;
  const isInRange = (key: string): boolean => prefixes.some((prefix) => key.startsWith(prefix));
  const named = draws.some("checked keys", rivals.filter(({ key }) => !isInRange(key)));
  const checks: Check[] = [
    ...prefixes.map((prefix) => ({ range: prefixRange(prefix), since })),
    ...named.map(({ key, value }) => ({ key, version: value ? since : null })),
  ];
  const commands = [
    transaction({ checks, mutations: [outside("own")] }),
    ...rivals.map(({ mutation }, at) => transaction({ mutations: [outside(`${at}`), mutation] })),
  ];
  const [own, ...results] = await Promise.all(
    commands.map((one) => run(one, spreadMs * draws.random.fraction())),
  );
  const conflicting = rivals.filter((rival) => isInRange(rival.key) || named.includes(rival));
  if (own.outcome !== "committed") {
    equal(own.outcome, conflicting.length > 0 ? "check_failed" : "committed");
  }
  for (const [at, result] of results.entries()) {
    const { op, key } = rivals[at].mutation;
    ok(result.outcome === "committed", `${op} of ${key} is ${JSON.stringify(result)}`);
    if (own.outcome !== "committed" || !conflicting.includes(rivals[at])) continue;
    ok(
      own.version < result.version,
      `The checks at ${own.version} miss ${op} of ${key} at ${result.version}`,
    );
  }
  draws.reach("a rival wins", own.outcome === "check_failed");
  draws.reach("a rival loses", own.outcome === "committed" && conflicting.length > 0);
}

function json(text: string, ttlMicros?: number): Extract<Mutation, { op: "set" }>["value"] {
  return { bytes: latin1Bytes(text), contentType: "application/json", ttlMicros };
}

function arithmetic(op: "add" | "min" | "max", operand: number): Change {
  return { before: "1", mutation: (key, ttlMicros) => ({ op, key, operand, ttlMicros }) };
}

function fieldArithmetic(op: Extract<RivalOp, `field_${string}`>, digits: string): Change {
  return {
    before: '{"n":1}',
    mutation: (key, ttlMicros) => ({ op, key, field: ["n"], digits, ttlMicros }),
  };
}

function patch(op: "merge" | "merge_upsert" | "patch", text: string): Change {
  return {
    before: '{"n":1}',
    mutation: (key, ttlMicros) => ({ op, key, patch: latin1Bytes(text), ttlMicros }),
  };
}

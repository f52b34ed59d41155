/**
 * Random operations through `Deno.openKv(url)`, and the same on Deno's own database, which must agree; and mutated
 * messages, for which no answer blames the server.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { appConfig } from "../../server/requests/context/context.ts";
import { type Random, SeededRandom, silentLogger } from "../../storage/env/mod.ts";
import { application } from "../support/server/application.ts";
import { message, textKey, withKv } from "../server/api/kv_connect/kv_client.ts";
import { idleNode } from "../support/server/harness.ts";
import { withNode } from "../support/server/real_node.ts";
import { isLongRun, numbersTo, withShare } from "../support/share.ts";
import "../support/invariants.ts";

type Part = Deno.KvKeyPart;

const parts: readonly Part[] = [
  "a",
  "",
  "a\0b",
  "ä€𝄞",
  0,
  -0,
  1.5,
  -Infinity,
  NaN,
  0n,
  -1n,
  255n,
  2n ** 70n,
  -(2n ** 70n),
  new Uint8Array([0, 255, 0]),
  true,
  false,
];
const values: readonly (() => unknown)[] = [
  () => "text",
  () => "",
  () => 7,
  () => -0.5,
  () => 2n ** 80n,
  () => -3n,
  () => null,
  () => undefined,
  () => new Date(1_234),
  () => new Uint8Array([1, 2, 3]),
  () => new Deno.KvU64(5n),
  () => new Deno.KvU64(2n ** 64n - 1n),
  () => new Map<unknown, unknown>([["a", [1, { b: new Set([1n]) }]]]),
  () => "x".repeat(3_000),
];
const operands = [1, -2.5, 3n, -4n, 2n ** 64n, new Deno.KvU64(2n), new Deno.KvU64(2n ** 63n)];

const pick = <Item>(random: Random, items: readonly Item[]): Item =>
  items[random.below(items.length)];

/** Two databases that are asked the same. The first is the one under test. */
class Pair {
  readonly #databases: readonly [Deno.Kv, Deno.Kv];
  readonly #random: Random;
  /** The second database's versionstamp for each of the first. */
  readonly #versions = new Map<string | null, string | null>([[null, null]]);
  /** Versionstamps of both, newest last. */
  readonly #stamps: [string | null, string | null][] = [[null, null]];

  constructor(databases: readonly [Deno.Kv, Deno.Kv], seed: number) {
    this.#databases = databases;
    this.#random = new SeededRandom(seed);
  }

  #key(): Deno.KvKey {
    const random = this.#random;
    return Array.from({ length: 1 + random.below(2) }, () => pick(random, parts));
  }

  /** Returns an entry of the first database as the second has it. */
  #translated({ key, value, versionstamp }: Deno.KvEntryMaybe<unknown>): unknown {
    const partOf = (part: Part) => (typeof part === "string" && this.#versions.get(part)) || part;
    return { key: key.map(partOf), value, versionstamp: this.#versions.get(versionstamp) };
  }

  async step(): Promise<void> {
    const random = this.#random;
    const kind = random.below(10);
    if (kind < 6) return await this.#commit();
    if (kind < 8) {
      const keys = Array.from({ length: 1 + random.below(4) }, () => this.#key());
      const [own, other] = await Promise.all(this.#databases.map((kv) => kv.getMany(keys)));
      return deepEqual(own.map((entry) => this.#translated(entry)), other);
    }
    await this.compareLists({
      limit: random.below(2) === 0 ? undefined : 1 + random.below(8),
      batchSize: 1 + random.below(5),
      reverse: random.below(2) === 0,
    });
  }

  async compareLists(options: Deno.KvListOptions): Promise<void> {
    const prefix = this.#random.below(3) === 0 ? [pick(this.#random, parts)] : [];
    const [own, other] = await Promise.all(
      this.#databases.map((kv) => Array.fromAsync(kv.list({ prefix }, options))),
    );
    deepEqual(own.map((entry) => this.#translated(entry)), other);
  }

  async #commit(): Promise<void> {
    const random = this.#random;
    const changes = Array.from({ length: random.below(4) }, () => this.#change());
    const check = random.below(3) === 0
      ? { key: this.#key(), stamps: pick(random, this.#stamps.slice(-6)) }
      : undefined;
    const results = await Promise.all(this.#databases.map(async (kv, place) => {
      const operation = kv.atomic();
      if (check) operation.check({ key: check.key, versionstamp: check.stamps[place] });
      for (const { make } of changes) make(operation, kv);
      try {
        const result = await operation.commit();
        return result.ok ? result.versionstamp : "check";
      } catch {
        return "refused";
      }
    }));
    const [own, other] = results;
    if (own.length < 20 || other.length < 20) {
      equal(own, other);
      if (own === "refused") await this.#repair(changes.map(({ key }) => key));
      return;
    }
    this.#note(own, other);
  }

  #note(own: string, other: string): void {
    this.#versions.set(own, other);
    this.#stamps.push([own, other]);
  }

  /** Deno's own database may keep a part of a commit that was refused. */
  async #repair(keys: readonly Deno.KvKey[]): Promise<void> {
    const known = new Set(this.#versions.values());
    for await (const { key, versionstamp } of this.#databases[1].list({ prefix: ["log"] })) {
      if (!known.has(versionstamp)) await this.#databases[1].delete(key);
    }
    for (const key of keys) {
      const { value, versionstamp } = await this.#databases[0].get(key);
      if (versionstamp === null) {
        await this.#databases[1].delete(key);
        continue;
      }
      const [own, other] = await Promise.all(this.#databases.map((kv) => kv.set(key, value)));
      this.#note(own.versionstamp, other.versionstamp);
    }
  }

  #change(): { key: Deno.KvKey; make(operation: Deno.AtomicOperation, kv: Deno.Kv): void } {
    const random = this.#random;
    const key = this.#key();
    const value = pick(random, values)();
    const operand = pick(random, operands) as Deno.KvU64;
    const expireIn = random.below(4) === 0 ? 3_600_000 : undefined;
    switch (random.below(8)) {
      case 0:
        return { key, make: (operation) => operation.delete(key) };
      case 1:
      case 2:
        return { key, make: (operation) => operation.mutate({ type: "sum", key, value: operand }) };
      case 3: {
        const type = pick(random, ["min", "max"] as const);
        return { key, make: (operation) => operation.mutate({ type, key, value: operand }) };
      }
      case 4:
        return {
          key: ["log"],
          make: (operation, kv) => operation.set(["log", kv.commitVersionstamp()], value),
        };
      default:
        return { key, make: (operation) => operation.set(key, value, { expireIn }) };
    }
  }
}

Deno.test(
  "random operations agree with Deno's own database",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(200))) {
      const stepCount = isLongRun && seed <= 20 ? 1_500 : 150;
      await withKv(async (kv) => {
        using own = await Deno.openKv(":memory:");
        const pair = new Pair([kv, own], seed);
        for (let count = 0; count < stepCount; count++) await pair.step();
        await pair.compareLists({});
      }, { flags: { shards: 1 + seed % 3 } });
    }
  }),
);

const value = message([1, "\x01\0\0\0\0\0\0\0"], [2, 2]);
const named = message([1, textKey("a")]);
const calls: readonly [name: string, body: Uint8Array<ArrayBuffer>][] = [
  ["snapshot_read", message([1, message([1, textKey("a")], [2, textKey("b")], [3, 9], [4, 1])])],
  [
    "snapshot_read",
    message(...[1, 2].map(() => [1, message([1, "\0"], [2, "\xff"], [3, 5])] as const)),
  ],
  ["atomic_write", message([1, message([1, textKey("a")], [2, "\0".repeat(10)])])],
  ["atomic_write", message([2, message([1, textKey("a")], [2, value], [3, 1], [4, 2 ** 41])])],
  [
    "atomic_write",
    message([2, message([1, textKey("a")], [2, value], [3, 3], [5, "\xff\x0fI\x02"], [7, 1])]),
  ],
  ["atomic_write", message([2, message([1, textKey("a")], [2, value], [3, 9])], [3, ""])],
  ["watch", message([1, named], [1, named])],
];

function mutated(random: Random, source: Uint8Array): Uint8Array<ArrayBuffer> {
  const bytes = [...source];
  for (let round = random.below(4); round >= 0; round--) {
    const at = random.below(bytes.length + 1);
    const kind = random.below(4);
    if (kind === 0) bytes[at] = random.below(256);
    else if (kind === 1) bytes.splice(at, 1 + random.below(3));
    else if (kind === 2) bytes.splice(at, 0, random.below(256));
    else bytes.splice(at, 0, ...bytes.slice(random.below(bytes.length + 1)).slice(0, 30));
  }
  return Uint8Array.from(bytes);
}

Deno.test(
  "mutated messages are answered, and never as a failure of the server",
  withShare(1, async (share) => {
    const statuses = new Set<number>();
    for (const seed of share.of(numbersTo(60))) {
      const random = new SeededRandom(seed);
      const [closing, fatal] = [new AbortController(), [] as unknown[]];
      await withNode(async ({ node, clock }) => {
        const { database, cluster, peers } = node;
        const { app } = application({
          ...{ database, cluster, peers, clock },
          node: idleNode(),
          logger: silentLogger,
          config: appConfig(),
          closing: closing.signal,
          onFatal: (error) => void fatal.push(error),
        });
        for (let count = 0; count < 350; count++) {
          const [name, body] = pick(random, calls);
          const sent = mutated(random, body);
          const response = await app.request(`/v2/${name}`, { method: "POST", body: sent });
          if (name === "watch") await response.body?.cancel();
          const text = name === "watch" ? "" : await response.text();
          ok(response.status < 500, `${response.status} ${text} for ${name} ${sent.toHex()}`);
          statuses.add(response.status);
        }
        closing.abort();
      });
      deepEqual(fatal, []);
    }
    deepEqual([...statuses].sort(), [200, 400]);
  }),
);

import { deepEqual, equal, rejects } from "node:assert/strict";
import type { ServingShard } from "../../../../sharding/shard/reads/dispatcher.ts";
import { readLocalShards } from "../../../../sharding/shard/reads/local_shards.ts";
import type { Clock } from "../../../../storage/env/mod.ts";

/** Shards that are named by letters. Reading one takes a millisecond. */
class FakeShards {
  isPlaced = false;
  /** The shards that were read, and a `|` for each pause. */
  trace = "";
  #nowMs = 0;
  #shards = new Map<string, ServingShard>();

  constructor(names: string) {
    this.use(names);
  }

  use(names: string): void {
    const known = this.#shards;
    for (const [name, { replica }] of known) replica.isServing = names.includes(name);
    const create = (): ServingShard => ({ replica: { isServing: true } }) as ServingShard;
    this.#shards = new Map([...names].map((name) => [name, known.get(name) ?? create()]));
  }

  localShardsOf(): ServingShard[] {
    return [...this.#shards.values()];
  }

  read(onRead: (name: string) => unknown, concurrency = 1): Promise<string[] | undefined> {
    const pause = (): Promise<void> => {
      this.trace += "|";
      return Promise.resolve();
    };
    const clock = { monotonicMs: () => this.#nowMs, yield: pause } as Clock;
    return readLocalShards(async (shard) => {
      const name = [...this.#shards].find(([, one]) => one === shard)?.[0] ?? "?";
      this.trace += name;
      this.#nowMs++;
      await onRead(name);
      return name;
    }, { range: {}, placed: this, clock, concurrency });
  }
}

Deno.test("readLocalShards() shares one time slice among short reads", async () => {
  const shards = new FakeShards("abcde");
  deepEqual(await shards.read(() => {}), [..."abcde"]);
  equal(shards.trace, "ab|cd|e");
});

Deno.test("readLocalShards() reads the successors of replaced shards, and no shard twice", async () => {
  for (const next of ["xybc", "axyc", "abxy", "xc", "ax"]) {
    for (const concurrency of [1, 2]) {
      const shards = new FakeShards("abc");
      const found = await shards.read((name) => {
        if (name !== "b") return;
        shards.use(next);
        if (!next.includes("b")) throw new Error("closed");
      }, concurrency);
      deepEqual(found, [...next]);
      deepEqual([...shards.trace.replaceAll("|", "")].sort(), [...new Set(`ab${next}`)].sort());
    }
  }
});

Deno.test("readLocalShards() returns nothing if the shards are placed meanwhile", async () => {
  const shards = new FakeShards("ab");
  equal(await shards.read(() => shards.isPlaced = true), undefined);
});

Deno.test("readLocalShards() stops at the failure of a serving shard", async () => {
  const shards = new FakeShards("abc");
  await rejects(shards.read(() => Promise.reject(new RangeError())), RangeError);
  equal(shards.trace, "a");
});

/**
 * Measures the drop of a partition with very many keys, in turns with a transaction that sets one key in each shard.
 * And the first list and count after the drop.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { AnkyloNode } from "./ankylo_node.ts";
import { keyText, randomPlace } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";

const shardCount = 4;
const rule = "/v1/admin/partitions?prefix=events/";
const warmUpCount = 50;
/** The one key that stays. It comes behind all others. */
const lastKey = "events/stays/1";

/** Fills and drops a partition for each repetition. */
export async function runDropPart(settings: RunSettings, samples: Samples): Promise<void> {
  const node = await AnkyloNode.start(`${settings.directory}/drop`, ["--shards", `${shardCount}`]);
  const { api } = node;
  try {
    await api.json("PUT", rule, { body: { by: "segment" } });
    await api.put(lastKey, 1);
    const mutations = (await keyOfEachShard(node)).map((key) => ({ op: "set", key, value: 1 }));
    const transact = () => api.json("POST", "/v1/txn", { body: { mutations } });
    const drop = (name: string) => api.json("POST", rule, { body: { drop: name } });
    const list = (parameter: string) =>
      api.json<{ entries: { key: string }[]; count: number }>(
        "GET",
        `/v1/kv?prefix=events/&${parameter}`,
      );
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      const timed = async <Result>(metric: string, system: string, run: () => Promise<Result>) => {
        const startMs = performance.now();
        const result = await run();
        const value = performance.now() - startMs;
        samples.add({ metric, system, value, unit: "ms" });
        settings.onStep(`${repetition}: ${metric}: ${system} ${value.toFixed(2)} ms`);
        return result;
      };
      await node.fillWith(settings.manyKeyCount, (number) => ({
        key: `events/${repetition}/${keyText(number)}`,
        value: randomPlace(),
      }));
      equal((await list("count_only=true")).count, settings.manyKeyCount + 1);
      for (let count = 0; count < warmUpCount; count++) {
        await transact();
        await drop("empty");
      }
      await timed("drop of a partition", "txn", transact);
      await timed("drop of a partition", "ankylo", () => drop(`${repetition}`));
      const { entries } = await timed("list after a drop", "ankylo", () => list("limit=100"));
      deepEqual(entries.map(({ key }) => key), [lastKey]);
      const { count } = await timed("count after a drop", "ankylo", () => list("count_only=true"));
      equal(count, 1);
    }
  } finally {
    await node.remove();
  }
}

async function keyOfEachShard({ api }: AnkyloNode): Promise<string[]> {
  const keys = new Map<unknown, string>();
  for (let number = 0; keys.size < shardCount; number++) {
    const key = keyText(number);
    keys.set(
      (await api.json<{ shard: unknown }>("GET", `/v1/shards/locate?key=${key}`)).shard,
      key,
    );
  }
  return [...keys.values()];
}

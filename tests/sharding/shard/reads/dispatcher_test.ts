import { deepEqual, equal } from "node:assert/strict";
import { catalogRead } from "../../../../sharding/shard/reads/catalog.ts";
import { type DatabaseContext, dispatch } from "../../../../sharding/shard/reads/dispatcher.ts";
import { remembersRead } from "../../../../sharding/shard/reads/key.ts";
import { rangeReads, readCalls } from "../../../../sharding/shard/reads/registry.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";

/** Returns a context with two placed shards that record their calls. */
function twoShards(respond: () => Promise<unknown>) {
  const sent: string[] = [];
  const shard = {
    ask({ name }: { name: string }, payload: unknown) {
      sent.push(`${name} ${JSON.stringify(payload)}`);
      return respond();
    },
  };
  const placed = {
    isPlaced: true,
    shardOf: () => shard,
    shardsOf: () => [shard, shard],
    retry: (_: unknown, attempt: () => unknown) => attempt(),
  };
  const gate = { version: () => Promise.resolve(7) };
  const context: DatabaseContext = {
    placed,
    gate,
    clock: { monotonicMs: () => 0 },
    replica: { horizons: {}, store: { get() {} } },
  } as never;
  return { sent, placed, context };
}

const page = { range: {}, limit: 5, sizeBytesMax: 100, at: 7 };

Deno.test("dispatch() returns a local result synchronously", () => {
  const { sent, placed, context } = twoShards(() => Promise.resolve());
  placed.isPlaced = false;
  equal(dispatch(catalogRead, { at: 7 }, context), emptyCatalog);
  deepEqual(sent, []);
});

Deno.test("dispatch() divides a size limit among placed shards", async () => {
  const empty = { conflicts: [], hasMore: false, version: 7 };
  const { sent, context } = twoShards(() => Promise.resolve(empty));
  deepEqual(await dispatch(rangeReads.conflicts, page, context), empty);
  deepEqual(
    sent,
    Array(2).fill('conflicts {"range":{},"limit":5,"sizeBytesMax":50,"at":7,"mayDefer":true}'),
  );
});

Deno.test("A key read goes to a replica if shards are placed while it waits for its version", async () => {
  const { sent, placed, context } = twoShards(() => Promise.resolve(true));
  placed.isPlaced = false;
  const reading = dispatch(remembersRead, { key: "k", id: new Uint8Array(0) }, context);
  placed.isPlaced = true;
  equal(await reading, true);
  deepEqual(sent, ['remembers {"key":"k","id":{}}']);
});

Deno.test("The calls that released peers send are each served once", () => {
  for (const released of "get history remembers scan count values catalog conflicts".split(" ")) {
    equal(readCalls.filter(({ name }) => name === released).length, 1, released);
  }
});

import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import {
  HolderCalls,
  type HolderCallsConfig,
  type HolderKind,
} from "../../../sharding/router/holder_calls.ts";
import type { RoutedShard } from "../../../sharding/router/routed_shard.ts";
import type { AbandonedSpan } from "../../../sharding/shard/model/abandoned_span.ts";
import { PeerBudget } from "../../../sharding/shard/rpc/peer_budget.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { SetView } from "../shard/rpc/call_fixture.ts";
import { commit, eventsThrough, placedCluster, textOf, watchAt } from "./placed_cluster.ts";

const mebibyte = 1_048_576;
const bytesOf = (sizeBytes: number) => new Uint8Array(sizeBytes).map((_, at) => at % 251);
const bytesKind: HolderKind<number, Uint8Array> = {
  name: "bytes",
  returnsValues: true,
  answer: bytesOf,
};

/** Node 1, which asks, and node 2, which holds group 2 and has closed version 7. */
function pair(
  { abandoned, isSmall }: {
    abandoned?: AbandonedSpan;
    isSmall?: boolean;
  } = {},
) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const handlers = new Map<string, (body: Uint8Array) => Promise<Uint8Array>>();
  const wire = { sizes: [] as number[], heard: [] as number[], delayMs: 0 };
  const options = { deadlineMs: Infinity };
  const open = (nodeId: number) => {
    const calls: HolderCallsConfig["calls"] = {
      budget: isSmall
        ? new PeerBudget({ poolSizeBytes: 1, clock, isConnected: () => true })
        : undefined,
      handle: (kind, _, handler) =>
        void handlers.set(`${nodeId} ${kind.name}`, async (body) => {
          return kind.answer.encode(await handler(kind.question.decode(body), options, 3 - nodeId));
        }),
      async atNode(to, { kind, question }) {
        await clock.sleep(wire.delayMs);
        const bytes = await handlers.get(`${to} ${kind.name}`)?.(kind.question.encode(question));
        ok(bytes !== undefined);
        wire.sizes.push(bytes.length);
        return kind.answer.decode(bytes);
      },
    };
    const shard = { replica: { lifecycle: {}, closedVersion: 7, abandoned } } as RoutedShard;
    const holders = new HolderCalls({
      ...{ nodeId, calls, clock, metaGroup: new SetView(1) },
      oracle: { known: 100 * nodeId, heard: (version) => wire.heard.push(version) },
      shardOf: (groupId) => nodeId === 2 && groupId === 2 ? shard : undefined,
    });
    holders.serve(bytesKind);
    return holders;
  };
  const nodes = [open(1), open(2)];
  const ask = (question: number, { from = 1, groupId = 2 } = {}) =>
    nodes[from - 1].ask(2, { kind: bytesKind, groupId, question }, options);
  return { scheduler, wire, ask };
}

Deno.test("HolderCalls tells discarded versions with an answer", async () => {
  const abandoned = { after: 1, before: 5 };
  const { scheduler, ask } = pair({ abandoned });
  deepEqual(await scheduler.until(ask(5)), { closedVersion: 7, abandoned, answer: bytesOf(5) });
});

Deno.test("HolderCalls.ask() tells the newest given version, and brings back the closed one", async () => {
  const { scheduler, wire, ask } = pair();
  const expected = { closedVersion: 7, answer: bytesOf(5) };
  deepEqual(await ask(5, { from: 2 }), expected);
  deepEqual(wire.sizes, []);
  deepEqual(await scheduler.until(ask(5)), expected);
  deepEqual(wire.heard, [100]);
  await rejects(scheduler.until(ask(5, { groupId: 3 })), { code: "not_leader" });
});

Deno.test("HolderCalls.ask() fetches large answers side by side, each in small pieces", async () => {
  const { scheduler, wire, ask } = pair();
  const sizes = [mebibyte, 2 * mebibyte + 1];
  const told = await scheduler.until(Promise.all(sizes.map((sizeBytes) => ask(sizeBytes))));
  deepEqual(told.map(({ answer }) => answer), sizes.map(bytesOf));
  ok(Math.max(...wire.sizes) < mebibyte + 16);
});

Deno.test("HolderCalls forgets a large answer that is not fetched, and the asker may begin again", async () => {
  const { scheduler, wire, ask } = pair();
  wire.delayMs = 9_000;
  equal((await scheduler.until(ask(2 * mebibyte), 60_000)).answer.length, 2 * mebibyte);
  wire.delayMs = 11_000;
  await rejects(scheduler.until(ask(mebibyte), 60_000), { code: "not_leader" });
});

Deno.test("A small holder reads a large value once the last is fetched, or its asker seems lost", async () => {
  for (const [delayMs, expected] of [[100, "-+-+-+"], [9_000, "---+++"]] as const) {
    const { scheduler, wire, ask } = pair({ isSmall: true });
    wire.delayMs = delayMs;
    await scheduler.until(Promise.all([1, 2, 3].map(() => ask(70_000))), 60_000);
    equal(wire.sizes.map((sizeBytes) => sizeBytes > 70_000 ? "+" : "-").join(""), expected);
  }
});

Deno.test("A node without shards lists and watches more than fits into a frame", async () => {
  await using cluster = await placedCluster();
  const { node: { database }, scheduler } = cluster.member();
  const watch = await watchAt(cluster, "a");
  // All in one shard, and more than a mebibyte.
  const written = Array.from({ length: 75 }, (_, at) => `{one}${100 + at}`);
  const large = (key: string) => key.repeat(1_900);
  let version = 0;
  for (const key of written) version = await commit(cluster, putText(key, large(key)));
  const scanning = database.scan({}, { ...cluster.member().soon, limit: 1_000 });
  const { entries } = await scheduler.until(scanning);
  const events = await eventsThrough(cluster, watch, version);
  for (const found of [entries, events.map(({ key, value }) => value && { ...value, key })]) {
    deepEqual(found.map((one) => one && textOf(one) === large(one.key) && one.key), written);
  }
  watch.close();
});

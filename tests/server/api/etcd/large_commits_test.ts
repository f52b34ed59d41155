import { MemoryPool, SystemClock } from "../../../../storage/env/mod.ts";
import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { DeletedKeys } from "../../../../server/api/etcd/deleted_keys.ts";
import { LargeWatchResponse } from "../../../../server/api/etcd/large_watch_response.ts";
import { encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { grpcResponse } from "../../../../server/api/etcd/watch_events.ts";
import type { WatchEvent } from "../../../../server/node/mod.ts";
import type { Json } from "../../../conformance/caller.ts";
import { text } from "../../../sharding/resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  keysIn,
  placedCluster,
  unplacedCluster,
  watchAt,
} from "../../../sharding/router/placed_cluster.ts";
import { transaction } from "../../../support/sharding/entry_building.ts";
import { numbersTo } from "../../../support/share.ts";
import { prefix, Responses, toJson } from "./gateway_client.ts";
import { SimPort } from "./sim_port.ts";

const valueSizeBytes = 400_000;

for (const isPlaced of [false, true]) {
  Deno.test(`watches that wait longer than the retention get all previous values of ${isPlaced ? "an expiry in placed shards" : "a deletion"}`, async () => {
    const options = { retentionMs: 1_000, segmentSizeBytes: 1_048_576 };
    await using cluster = await (isPlaced ? placedCluster : unplacedCluster)(options);
    const { scheduler } = cluster.world;
    const port = new SimPort(cluster.member(), { memoryLimitBytes: 2 ** (isPlaced ? 33 : 29) });
    const keys = keysIn(cluster, 0).slice(0, 13);
    for (const key of keys) {
      await commit(cluster, { kind: "put", key, value: text(key.padEnd(valueSizeBytes)) });
    }
    if (isPlaced) {
      const mutations = keys.map((key) => ({ op: "touch" as const, key, ttlMicros: 2_000_000 }));
      await commit(cluster, transaction({ mutations }));
    }
    const ranges = [prefix("key"), { key: "unread" }];
    const body = ranges.map((range) =>
      toJson({ create_request: { ...range, prev_kv: true, fragment: true } })
    ).join("\n");
    const responses = new Responses(await scheduler.until(port.post("/v3/watch", body)));
    for (const _ of ranges) await scheduler.until(responses.next());
    await port.put("unread", "v".repeat(70_000));
    await cluster.run(200);
    const inner = await watchAt(cluster, "a", { range: { end: "l" }, withPrevious: true });
    const innerStart = inner.version;
    if (!isPlaced) await port.call("kv/deleterange", prefix("key"));
    const events = await eventsThrough(cluster, inner, innerStart + 1);
    inner.close();
    equal(events.filter(({ isPreviousDeferred }) => isPreviousDeferred).length, 2);
    for (const count of numbersTo(10)) {
      await port.put(`other${count}`);
      await cluster.run(500);
    }
    await scheduler.until(responses.next());
    const seen: string[] = [];
    while (seen.length < keys.length) {
      const response = await scheduler.until(responses.next());
      ok(response.events, toJson(response));
      seen.push(...response.events.map(({ prev_kv }: Json) => prev_kv.value.trim()));
    }
    deepEqual(seen.sort(), keys);
    await responses[Symbol.asyncDispose]();
    await cluster.run(200);
    deepEqual(port.member.node.database.holders().filter(({ kind }) => kind === "watch"), []);
  });
}

Deno.test("responses share the keys of a deletion, and count those that do not fit", async () => {
  const deletedKeys = new DeletedKeys(
    new MemoryPool({ clock: new SystemClock(), capacityBytes: () => 1_200_000 }),
  );
  const eventsOf = (filler: string): WatchEvent[] =>
    numbersTo(1_000).map((at) => ({
      kind: at < 300 ? "expire" : "delete",
      key: `${at}`.padEnd(1_000, filler),
      version: at < 500 ? 1 : 2,
      value: undefined,
      previous: undefined,
    }));
  const fields = { watchId: 1n };
  const options = {
    fields,
    deletedKeys,
    isJson: false,
    fragment: false,
    previousValues: undefined,
  };
  const open = (filler: string) =>
    new LargeWatchResponse(eventsOf(filler), { ...options, pace: () => Promise.resolve() });
  const fillers = [..."\x80\x80\x80b"];
  const responses = fillers.map(open);
  deepEqual(responses.map(({ length }) => length > 100_000), [false, false, false, true]);
  for (const [at, response] of responses.entries()) {
    const pieces = await Array.fromAsync({ [Symbol.asyncIterator]: () => response.pieces });
    ok(
      Buffer.concat(pieces).equals(
        grpcResponse([encodeMessage("WatchResponse", fields)], eventsOf(fillers[at])),
      ),
    );
    response.release();
  }
  ok(open("c").length < 100_000);
});

import { deepEqual, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { framed, frameHeadSizeBytes, frameSizeOf } from "../../../../server/api/etcd/call.ts";
import { decodeMessage, encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { keyOf } from "../../../../server/api/etcd/snapshot.ts";
import type { Json } from "../../../conformance/caller.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { isSweep } from "../../../support/share.ts";
import { prefix } from "./gateway_client.ts";
import { openPorts, type Settings, type SimPort } from "./sim_port.ts";

const all = prefix("k/");

async function filledPort(count: number, settings: Settings): Promise<SimPort> {
  const [port] = await openPorts(simWorld(), 1, {
    segmentSizeBytes: 8_388_608,
    ...settings,
  });
  const { member } = port;
  const value = { bytes: Uint8Array.of(48), contentType: "text/plain" };
  for (let from = 0; from < count; from += 1_000) {
    const mutations = Array.from(
      { length: 1_000 },
      (_, at) => ({ op: "set", key: `k/${from + at}`, value } as const),
    );
    const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
    await member.scheduler.until(member.node.database.run(command, member.soon));
  }
  return port;
}

async function countAt(port: SimPort, revision: number): Promise<number> {
  const { count = 0, message } = await port.call("kv/range", {
    ...all,
    count_only: true,
    revision,
  });
  equal(message, undefined);
  return Number(count);
}

for (const [count, shardCount] of [[13_000, 2], [100_000, 1], [100_000, 3]]) {
  for (const path of ["kv/deleterange", "kv/txn"]) {
    const name = `etcd: ${path} deletes ${count} keys of ${shardCount} shards at one revision`;
    Deno.test(name, { ignore: count > 13_000 && !isSweep }, async () => {
      const port = await filledPort(count, { shardCount });
      const txn = { success: [{ request_delete_range: all }] };
      const response = await port.call(path, path === "kv/txn" ? txn : all);
      const { header, deleted, message } = response.responses?.[0].response_delete_range ??
        response;
      equal(deleted, String(count), message);
      const revision = Number(header.revision);
      deepEqual([await countAt(port, revision - 1), await countAt(port, revision)], [count, 0]);
    });
  }
}

Deno.test("etcd: a range that is too large to delete keeps all its keys", async () => {
  const port = await filledPort(16_000, { api: { memoryLimitBytes: 200 * 1_048_576 } });
  match((await port.call("kv/deleterange", all)).message, /select fewer keys/);
  const txn = { success: [{ request_delete_range: all }] };
  match((await port.call("kv/txn", txn)).message, /select fewer keys/);
  equal(await countAt(port, 0), 16_000);
});

Deno.test("etcd: a watch gets a large deletion in one response", async () => {
  const port = await filledPort(5_000, {});
  const startRevision = BigInt((await port.call("kv/deleterange", all)).header.revision);
  const createRequest = { key: Buffer.from("k/"), rangeEnd: Buffer.from("k0"), startRevision };
  const firstEvents = async (): Promise<Json[]> => {
    const request = framed([encodeMessage("WatchRequest", { createRequest })]);
    let bytes = Buffer.alloc(0);
    for await (const chunk of (await port.post("/etcdserverpb.Watch/Watch", request)).body ?? []) {
      bytes = Buffer.concat([bytes, chunk]);
      const second = bytes.subarray(frameSizeOf(bytes));
      if (frameSizeOf(second) !== second.length) continue;
      return decodeMessage<Json>("WatchResponse", second.subarray(frameHeadSizeBytes), false)
        .events;
    }
    return [];
  };
  const keys = Array.from({ length: 5_000 }, (_, at) => `k/${at}`).sort();
  for (
    const events of await port.member.scheduler.until(Promise.all([firstEvents(), firstEvents()]))
  ) {
    deepEqual(events.map(({ kv }) => keyOf(kv.key)), keys);
  }
});

Deno.test("etcd: a deletion reserves more memory in a transaction than alone", async () => {
  const port = await filledPort(4_000, { api: { memoryLimitBytes: 200 * 1_048_576 } });
  const txn = { success: [{ request_delete_range: all }] };
  match((await port.call("kv/txn", txn)).message, /select fewer keys/);
  equal((await port.call("kv/deleterange", all)).deleted, "4000");
});

import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { framed, frameHeadSizeBytes, frameSizeOf } from "../../../../server/api/etcd/call.ts";
import { encodeInSteps } from "../../../../server/api/etcd/large_response.ts";
import { decodeMessage, encodeMessage, messageJson } from "../../../../server/api/etcd/messages.ts";
import { finishSteps, latin1Bytes } from "../../../../storage/env/mod.ts";
import type { Json } from "../../../conformance/caller.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { prefix } from "./gateway_client.ts";
import { openPorts, type SimPort } from "./sim_port.ts";

/** Returns a node with 40 values of 100 kB. It has memory for one result of 3 MiB. */
async function filledPort(): Promise<SimPort> {
  const [port] = await openPorts(simWorld(), 1, {
    segmentSizeBytes: 1_048_576,
    api: {
      memoryLimitBytes: 234 * 1_048_576,
      streamIdleMs: 20_000,
      answerSizeBytesInFlightMax: 8_100_000,
    },
  });
  for (let at = 10; at < 50; at++) await port.member.put(`b/${at}`, "x".repeat(100_000));
  return port;
}

function range(port: SimPort, key: string, end = ""): Promise<Response> {
  const request = { key: latin1Bytes(key), rangeEnd: latin1Bytes(end) };
  return port.post("/etcdserverpb.KV/Range", framed([encodeMessage("RangeRequest", request)]));
}

async function countOf(response: Response): Promise<number> {
  const message = (await response.bytes()).subarray(frameHeadSizeBytes);
  return decodeMessage<Json>("RangeResponse", message, false).kvs.length;
}

Deno.test("etcd: a response in pieces equals the whole one, in both encodings", () => {
  const header = { revision: 7n };
  const kvs = Array.from({ length: 700 }, (_, at) => ({
    ...{ key: latin1Bytes(`k${at}`), value: new Uint8Array(at === 1 ? 140_000 : at % 90).fill(at) },
    ...{ createRevision: 1n, modRevision: 2n ** 50n, version: 3n, lease: BigInt(-at) },
  }));
  const responses = [
    { responseRange: { header, kvs, more: true, count: 900n } },
    { responseRange: { header, kvs: [] } },
    { responsePut: { header, prevKv: kvs[1] } },
    { responseDeleteRange: { header, deleted: 2n, prevKvs: kvs.slice(0, 2) } },
    { responseTxn: { header, responses: [] } },
  ];
  const txn = {
    header,
    succeeded: true,
    responses: [...responses, { responseTxn: { header, responses } }],
  };
  const [frame, json] = [false, true].map((isJson) => {
    const pieces = finishSteps(encodeInSteps("TxnResponse", txn, isJson)).toArray();
    const whole = new Uint8Array(Buffer.concat(pieces));
    ok(pieces.every(({ length }) => length < whole.length / 4));
    return whole;
  });
  equal(frameSizeOf(frame), frame.length);
  const expected = messageJson("TxnResponse", txn);
  const decoded = decodeMessage<object>("TxnResponse", frame.subarray(frameHeadSizeBytes), false);
  equal(messageJson("TxnResponse", decoded), expected);
  deepEqual(JSON.parse(new TextDecoder().decode(json)), JSON.parse(expected));
});

Deno.test("etcd: a result beyond the memory limit is refused with advice, and deletes nothing", async () => {
  const port = await filledPort();
  for (
    const [path, request] of [
      ["kv/range", prefix("b/")],
      ["kv/txn", { success: Array(40).fill({ request_range: { key: "b/10" } }) }],
      ["kv/deleterange", { ...prefix("b/"), prev_kv: true }],
    ] as const
  ) {
    const { code, message } = await port.call(path, request);
    equal(code, 8);
    match(message, /in pages with a limit/);
  }
  const newest = { ...prefix("b/"), limit: 1, sort_target: "MOD", sort_order: "DESCEND" };
  const { kvs, count, more } = await port.call("kv/range", newest);
  deepEqual([kvs.map(({ key }: Json) => key), count, more], [["b/49"], "40", true]);
});

Deno.test("etcd: concurrent large reads wait for memory", async () => {
  const port = await filledPort();
  const counts = Array.from({ length: 6 }, () => range(port, "b/", "b/35").then(countOf));
  deepEqual(await port.member.scheduler.until(Promise.all(counts)), Array(6).fill(25));
});

Deno.test("etcd: unread responses keep their memory until they stall", async () => {
  const port = await filledPort();
  const { member: { scheduler }, server: { memory } } = port;
  const unread: Response[] = [];
  for (let at = 0; at < 60; at++) range(port, "b/10").then((one) => unread.push(one));
  await scheduler.run(1_000);
  const count = unread.length;
  ok(count >= 40 && count < 60, String(count));
  await port.put("small");
  equal(await scheduler.until(range(port, "small").then(countOf)), 1);
  await scheduler.run(6_000);
  await rejects(unread[0].bytes(), /Timed out/);
  equal(await scheduler.until(countOf(unread[59])), 1);
  await scheduler.run(21_000);
  deepEqual([memory.responses.usedBytes, memory.work.usedBytes], [0, 0]);
});

Deno.test("etcd: a page that is too large for the node is shortened", async () => {
  const port = await filledPort();
  const request = { ...prefix("b/"), limit: 10_000 };
  const first = await port.call("kv/range", request);
  deepEqual([first.kvs.length, first.more, first.count], [31, true, "40"]);
  const rest = await port.call("kv/range", { ...request, key: `${first.kvs.at(-1).key}\0` });
  deepEqual([rest.kvs.length, rest.more ?? false, rest.count], [9, false, "9"]);
  const reverse = await port.call("kv/range", { ...request, sort_order: "DESCEND" });
  deepEqual([reverse.kvs.at(-1).key, reverse.more], ["b/19", true]);
});

Deno.test("etcd: many small entries take only their encoded size, and keep their order and limit", async () => {
  const port = await filledPort();
  const { member } = port;
  const keys = Array.from({ length: 4_000 }, (_, at) => `k/${1_000 + at}`);
  const value = { bytes: Uint8Array.of(48), contentType: "text/plain" };
  const mutations = keys.map((key) => ({ op: "set", key, value } as const));
  const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
  await member.scheduler.until(member.node.database.run(command, member.soon));
  equal(await member.scheduler.until(range(port, "k/", "k0").then(countOf)), keys.length);
  for (const limit of [511, 512, 513, 1_024, 4_000]) {
    const { kvs, more = false, count } = await port.call("kv/range", { ...prefix("k/"), limit });
    deepEqual(
      [kvs.map(({ key }: Json) => key), more, count],
      [keys.slice(0, limit), limit < 4_000, "4000"],
    );
  }
});

Deno.test("etcd: a page that only its JSON makes too large is shortened too", async () => {
  const port = await filledPort();
  const { member } = port;
  const value = { bytes: new Uint8Array(2_000), contentType: "a/b" };
  for (let part = 0; part < 8; part++) {
    const keys = Array.from({ length: 200 }, (_, at) => `b/9${part}/${at}`);
    const mutations = keys.map((key) => ({ op: "set", key, value } as const));
    const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
    await member.scheduler.until(member.node.database.run(command, member.soon));
  }
  // Each start moves the end of the page by one large value.
  for (let first = 40; first < 50; first++) {
    const request = { ...prefix("b/"), key: `b/${first}`, limit: 10_000 };
    const { more, count } = await port.call("kv/range", request);
    deepEqual([more, count], [true, String(1_650 - first)]);
  }
});

Deno.test("etcd: scans of large values take turns, and a small range passes them", async () => {
  const [port] = await openPorts(simWorld(), 1, { segmentSizeBytes: 1_048_576 });
  const { scheduler, clock, node: { database } } = port.member;
  for (let at = 10; at < 23; at++) await port.member.put(`b/${at}`, "x".repeat(100_000));
  const count = database.count.bind(database);
  const steps: string[] = [];
  database.count = async (span, options) => {
    steps.push("start");
    await clock.sleep(500);
    steps.push("end");
    return await count(span, options);
  };
  const large = [0, 1].map(() => port.send("kv/range", { ...prefix("b/"), limit: 11 }));
  await scheduler.until(clock.sleep(100));
  equal((await port.call("kv/range", prefix("b/2"))).count, "3");
  ok(!steps.includes("end"));
  for (const { kvs } of await scheduler.until(Promise.all(large))) equal(kvs.length, 11);
  deepEqual(steps, ["start", "end", "start", "end"]);
});

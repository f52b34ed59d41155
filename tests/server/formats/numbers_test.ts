import { deepEqual, equal, match, ok } from "node:assert/strict";
import { packMessage, unpackMessage } from "../../../server/formats/message_pack.ts";
import { createIndexes, loneNode } from "../../support/sharding/indexed_cluster.ts";
import { commit, placedCluster } from "../../sharding/router/placed_cluster.ts";
import { ExactClient } from "../../support/server/exact_client.ts";

const json = '{"id":1234567890123456789,"more":[19.90,-0,0.1234567890123456789]}';
const packed = { "content-type": "application/msgpack", accept: "application/msgpack" };

Deno.test("numbers keep their digits in transactions, batches, selections and queues", async () => {
  await using cluster = await loneNode(2);
  const client = new ExactClient(cluster);
  for (const [route, list] of [["txn", "mutations"], ["batch", "operations"]]) {
    // A large body is parsed in steps.
    for (const size of [0, 600_000]) {
      const key = route + size;
      await client.send(
        `POST /v1/${route}`,
        `{"${list}":[{"op":"set","key":"${key}","value":${json}}]${" ".repeat(size)}}`,
      );
      equal(await client.get(`/v1/kv/${key}`), json);
    }
  }
  const many = `[${new Array(200).fill("1.0")}]`;
  const sets = new Array(6).fill(`{"op":"set","key":"many","value":${many}}`);
  await client.send("POST /v1/txn", `{"mutations":[${sets}]}`);
  equal(await client.get("/v1/kv/many"), many);
  await client.send("POST /v1/queue/q", json);
  for (
    const [line, body] of [
      ["GET /v1/kv?prefix=txn&select=id,more"],
      ["POST /v1/txn", '{"reads":["txn0"]}'],
      ["POST /v1/batch", '{"operations":[{"op":"get","key":"txn0"}]}'],
      ["POST /v1/queue/q/take"],
    ]
  ) ok((await client.send(line, body)).text.includes(json), line);
  for (const [value, status] of [[json, 400], ["[1.0]", 200]]) {
    const set = `{"op":"set","key":"v8","contentType":"application/x-deno-v8","value":${value}}`;
    equal((await client.send("POST /v1/txn", `{"mutations":[${set}]}`)).status, status);
  }
  match(await client.get("/v1/kv?prefix=v8"), /"value":\[1\]/);
});

Deno.test("MessagePack carries 64-bit integers, and larger ones as the stored bytes", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const run = async (body: object) =>
    unpackMessage((await client.send("POST /v1/txn", packMessage(body), packed)).bytes) as {
      results: unknown[];
      reads: { value: unknown }[];
    };
  const value = [2n ** 64n - 1n, -(2n ** 63n), 1.5];
  const add = { op: "add", key: "n", value: 2n ** 63n + 1n };
  const { results } = await run({ mutations: [{ op: "set", key: "k", value }, add, add] });
  deepEqual(results, [add.value, "18446744073709551618"]);
  equal(await client.get("/v1/kv/k"), "[18446744073709551615,-9223372036854775808,1.5]");
  const { reads } = await run({ reads: ["k", "n"] });
  deepEqual(reads[0].value, value);
  equal(new TextDecoder().decode(reads[1].value as Uint8Array), results[1]);
});

Deno.test("add, min and max are exact across shards and retries, or are refused", async () => {
  await using cluster = await loneNode(4);
  const client = new ExactClient(cluster);
  const adds = [..."abcdef"].map((key) => `{"op":"add","key":"${key}","value":9007199254740993}`);
  for (const _ of [1, 2]) {
    const { text } = await client.send("POST /v1/txn", `{"mutations":[${adds}]}`, {
      "idempotency-key": "0123456789abcdef",
    });
    match(text, /"results":\[(9007199254740993,?){6}\]/);
  }
  match(
    (await client.send("POST /v1/batch", `{"operations":[${adds}]}`)).text,
    /:18014398509481986,/,
  );
  for (
    const [op, operand, status, result] of [
      ["max", "18014398509481987", 200, "18014398509481987"],
      ["min", "18014398509481985", 200, "18014398509481985"],
      ["add", "0.5", 200, "18014398509481985.5"],
      ["add", "1e-2000", 400, "18014398509481985.5"],
    ] as const
  ) {
    equal((await client.calculate(op, "a", operand)).status, status);
    equal(await client.get("/v1/kv/a"), result);
  }
  const settings = JSON.stringify({
    name: "east",
    pasts: [{ identity: 5, after: 0 }],
    correctionMicros: 0,
    prefixes: ["linked"],
    formerPrefixes: [],
    policies: [],
  });
  await commit(cluster, {
    kind: "declare",
    declaration: { action: "set_links", prefix: "", before: 0, settings },
  });
  equal((await client.calculate("add", "linked", "9007199254740991")).status, 200);
  equal((await client.calculate("add", "linked", "2")).status, 400);
  equal(await client.get("/v1/kv/linked"), "9007199254740991");
});

Deno.test("large integers compare, sort and group exactly on remote shards, under every plan", async () => {
  await using cluster = await placedCluster();
  const client = new ExactClient(cluster);
  const around = (center: bigint) => [center - 1n, center, center + 1n];
  const ids = [
    "-1e200",
    ...around(-(2n ** 63n)),
    "0.5",
    ...[53n, 64n, 128n].flatMap((bits) => around(2n ** bits)),
    "1e200",
  ];
  const keys = ids.map((_, at) => `k/${7 * at % ids.length}`);
  await client.send(
    "POST /v1/txn",
    `{"mutations":[${
      ids.map((id, at) => `{"op":"set","key":"${keys[at]}","value":{"s":"\\"1e30","id":${id}}}`)
    }]}`,
  );
  await createIndexes(cluster, "k/", "id,s");
  for (const index of ["none", "id,s"]) {
    const base = `prefix=k/&index=${index}`;
    deepEqual(await client.keys(`${base}&order=id`), keys);
    deepEqual(await client.keys(`${base}&order=-id`), keys.toReversed());
    deepEqual(
      await client.keys(`${base}&order=id&where=id>${ids[9]}&where=id<=${ids[12]}`),
      keys.slice(10, 13),
    );
    deepEqual(await client.keys(`${base}&order=id&where=id:${ids[1]},9.007199254740993e15`), [
      keys[1],
      keys[7],
    ]);
  }
  const { node, scheduler, soon } = cluster.member();
  const { fields } = await scheduler.until(node.prefixStatistics("k/", soon));
  const statistics = fields.find(({ field }) => field === "id");
  equal(statistics?.distinctCount, ids.length);
  equal(statistics.quantiles[1], ids[1]);
  const groups = await client.get("/v1/kv?prefix=k/&group=id");
  for (const id of ids.slice(1, -1)) ok(groups.includes(`{"value":${id},"count":1}`));
});

Deno.test("JSON with a BOM or a +json type has fields, and explain counts invalid JSON", async () => {
  await using cluster = await loneNode(2);
  const client = new ExactClient(cluster);
  await createIndexes(cluster, "z/", "a");
  await client.put("z/1", '\ufeff{"a":1}\r\n');
  await client.put("z/2", '{"a":1}', "application/vnd.api+JSON; charset=utf-8");
  await client.send(
    "POST /v1/txn",
    '{"mutations":[{"op":"set","key":"z/3","value":{"a":1},"contentType":"application/geo+json"}]}',
  );
  await client.put("z/array", "[1]");
  await client.put("z/text", "{", "text/plain");
  for (const [at, bad] of ['{"a":NaN}', '{"a":1,}', Uint8Array.of(34, 0xe9, 34)].entries()) {
    await client.put(`z/bad${at}`, bad);
  }
  for (const index of ["none", "a"]) {
    const path = `/v1/kv?prefix=z/&where=a=1&index=${index}`;
    equal((await client.get(`${path}&select=a`)).match(/"value":\{"a":1\}/g)?.length, 3);
    const { matched, invalidJson, validated, advice } = JSON.parse(
      await client.get(`${path}&explain`),
    );
    deepEqual([matched, invalidJson, validated], [3, 3, 8]);
    match(advice, /3 of 8/);
  }
});

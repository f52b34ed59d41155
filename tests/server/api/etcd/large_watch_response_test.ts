import { deepEqual, equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { framed } from "../../../../server/api/etcd/call.ts";
import { decodeMessage, encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { CommitBudget } from "../../../../sharding/shard/watch/commit_budget.ts";
import { type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { numbersTo } from "../../../support/share.ts";
import { RawClient } from "../../raw_http2.ts";
import { fromJson, Gateway, prefix, toJson } from "./gateway_client.ts";
import { bytesOf } from "./grpc_calls.ts";

const headers = { authorization: `Bearer ${rootToken}` };
const keys = [..."abcdefg"].map((name) => `k/${name}`);
const summaryOf = (key: unknown, value: string) => `${key} ${value[0]} ${value.length}`;
const expected = keys.map((key) => `${key} ${key[2]} 900000`);

async function readUntilEnd({ body }: Response): Promise<Buffer> {
  const chunks = [];
  for await (const chunk of body ?? []) {
    chunks.push(chunk);
    if (Buffer.concat(chunks.slice(-2)).includes("the end")) break;
  }
  return Buffer.concat(chunks);
}

for (
  const flags of [{ httpWorkers: "0" }, { httpWorkers: "1" }] as const
) {
  Deno.test(`watches get the previous values of a large deletion, with ${flags.httpWorkers} HTTP workers`, async () => {
    await using nodes = new Nodes();
    const node = await nodes.start({
      etcdListen: "127.0.0.1:0",
      shards: "2",
      httpWorkersAlways: "true",
      ...flags,
    });
    const etcd = new Gateway(node.etcdUrl, rootToken);
    for (const key of keys) await etcd.put(key, key[2].repeat(900_000));
    const body = toJson({ create_request: { ...prefix("k/"), prev_kv: true } });
    await using gateway = await RawClient.open(
      Number(new URL(etcd.url).port),
      `POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${rootToken}\r\n` +
        `Content-Length: ${body.length}\r\n\r\n${body}`,
    );
    await gateway.until(() => gateway.received.includes("created"));
    const native = readUntilEnd(
      await fetch(`${node.root.url}/v1/watch?prefix=k/&prev=true`, { headers }),
    );
    const { header } = await etcd.call("kv/deleterange", prefix("k/"));
    await etcd.put("k/a", "the end");

    await gateway.until(() => gateway.received.subarray(-100).includes(btoa("the end")));
    const [, size, chunk] = /\r\n([\da-f]{6})\r\n(.*\n)\r\n/.exec(`${gateway.received}`) ?? [];
    equal(parseInt(size, 16), chunk.length);
    deepEqual(
      fromJson(chunk).result.events.map(({ kv, prev_kv }: Json) => summaryOf(kv.key, prev_kv.value))
        .sort(),
      expected,
    );

    const deletions = [...`${await native}`.matchAll(/event: delete\n(id: .*\n)?data: (.*)/g)];
    deepEqual(deletions.map(([, id]) => id !== undefined), keys.map((key) => key === "k/g"));
    deepEqual(
      deletions.map((match) => JSON.parse(match[2])).map(({ key, prev }) =>
        summaryOf(key, prev.text ?? prev.value)
      ).sort(),
      expected,
    );

    using client = Deno.createHttpClient({ http1: false, http2: true });
    for (const fragment of [false, true]) {
      const range = { key: bytesOf("k/"), rangeEnd: bytesOf("k0") };
      const createRequest = {
        ...range,
        fragment,
        prevKv: true,
        startRevision: BigInt(header.revision),
      };
      const bytes = await readUntilEnd(
        await fetch(`${etcd.url}/etcdserverpb.Watch/Watch`, {
          method: "POST",
          headers: { "content-type": "application/grpc", token: rootToken },
          body: framed([encodeMessage("WatchRequest", { createRequest })]),
          client,
        }),
      );
      const all: Json[] = [];
      for (let at = 0; at < bytes.length;) {
        const message = bytes.subarray(at + 5, at += 5 + bytes.readUint32BE(at + 1));
        all.push(decodeMessage("WatchResponse", message, false));
      }
      const responses = all.slice(1, -1);
      deepEqual(
        responses.map((one) => one.fragment),
        fragment ? keys.map((key) => key !== "k/g") : [false],
      );
      deepEqual(
        responses.flatMap((one) => one.events)
          .map(({ kv, prevKv }) => summaryOf(Buffer.from(kv.key), `${Buffer.from(prevKv.value)}`))
          .sort(),
        expected,
      );
    }
  });
}

Deno.test("watches that take turns at a large commit each get it whole", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start({ etcdListen: "127.0.0.1:0" });
  const etcd = new Gateway(node.etcdUrl, rootToken);
  const limits = { ...CommitBudget.limits };
  using restore = new DisposableStack();
  restore.defer(() => void Object.assign(CommitBudget.limits, limits));
  Object.assign(CommitBudget.limits, {
    referenceCountMax: 8,
    advanceCount: 0,
    fewEventCounts: [3, 3],
    largeChangeCount: 6,
  });
  const ids = numbersTo(4);
  await using stream = await etcd.stream(
    "watch",
    ...ids.map((watch_id) => ({ create_request: { ...prefix("k/"), watch_id } })),
  );
  for (const _ of ids) await stream.next();
  await etcd.call("kv/txn", { success: keys.map((key) => ({ request_put: { key } })) });
  await etcd.put("k/z");
  const seen = ids.map((): string[] => []);
  while (seen.some((one) => one.at(-1) !== "k/z")) {
    const { watch_id, events } = await stream.next();
    seen[watch_id - 1].push(...events.map(({ kv }: Json) => kv.key));
  }
  deepEqual(seen, ids.map(() => [...keys, "k/z"]));
});

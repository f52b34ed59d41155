import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { harness } from "../support/server/harness.ts";

type Ask = (method: string, path: string, body?: unknown) => Promise<Response>;

const json = { "content-type": "application/json" };

/** Requests that a node and `memory()` must answer alike, one after the other. */
const requests: readonly (readonly [method: string, path: string, body?: unknown])[] = [
  ["POST", "/v1/batch", {
    operations: [
      { op: "get", key: "a" },
      { op: "set", key: "a", value: "text" },
      { op: "set", key: "a", value: "other", ifNoneMatch: "*" },
      { op: "set", key: "b", value: { n: [1, null] }, ifNoneMatch: "*" },
      { op: "set", key: "bytes", valueBase64: "AP8=" },
      { op: "set", key: "b", value: 1, ifMatch: "00000000000000000000" },
      { op: "delete", key: "b", ifMatch: "*" },
      { op: "delete", key: "b" },
      { op: "delete", key: "b", ifMatch: "*" },
      { op: "add", key: "n", value: 2 },
      { op: "add", key: "n", value: 0.5 },
      { op: "min", key: "n", value: 1 },
      { op: "max", key: "n", value: 7 },
      { op: "add", key: "a", value: 1 },
      { op: "set", key: "c", value: 1, ttl: "soon" },
      { op: "touch", key: "none", ttl: "1h" },
    ],
  }],
  ["POST", "/v1/batch", {
    operations: ["a", "b", "bytes", "n"].map((key) => ({ op: "get", key })),
  }],
  ["POST", "/v1/txn", {
    checks: [{ key: "b", versionstamp: null }],
    mutations: [
      { op: "set", key: "t/1", value: 1 },
      { op: "add", key: "t/1", value: 4 },
      { op: "add", key: "t/2", value: 1 },
      { op: "delete", key: "a" },
      { op: "touch", key: "a", ttl: "1h" },
    ],
    reads: ["a", "t/1"],
  }],
  ["POST", "/v1/txn", {
    checks: [{ key: "a", versionstamp: null }, { key: "t/1", versionstamp: null }],
    mutations: [{ op: "set", key: "x", value: 1 }],
  }],
  ["POST", "/v1/txn", {
    mutations: [{ op: "set", key: "x", value: 1 }, { op: "add", key: "bytes", value: 1 }],
  }],
  ["POST", "/v1/txn", {
    mutations: ["t/3", "t/\u{1f642}", "t/\uff5e"].map((key) => ({ op: "set", key, value: key })),
  }],
  ["GET", "/v1/kv?prefix=t%2F"],
  ["GET", "/v1/kv?prefix=t%2F&reverse=true"],
  ["GET", "/v1/kv?start=bytes&end=t%2F2"],
  ["GET", "/v1/kv?count_only=true"],
  ["DELETE", "/v1/kv?prefix=t%2F&limit=3"],
  ["DELETE", "/v1/kv"],
  ["DELETE", "/v1/kv?start=n"],
  ["GET", "/v1/kv"],
];

/** Returns an answer with its versions by their order, and of a problem only the kind. */
async function shownBy(ask: Ask, versions: Map<string, string>): Promise<unknown[]> {
  const answers: unknown[] = [];
  for (const [method, path, body] of requests) {
    const response = await ask(method, path, body);
    answers.push(JSON.parse(await response.text(), (name, value) => {
      if (value?.code !== undefined) return `${value.status} ${value.code}`;
      if (name !== "versionstamp" || value === null) return value;
      if (!versions.has(value)) versions.set(value, `version ${versions.size}`);
      // The version of a read is the node's time, and not that of a write.
      return method === "POST" ? versions.get(value) : "a version";
    }));
  }
  return answers;
}

Deno.test("memory() answers as a node does", async () => {
  const node = harness();
  const fetch = memory();
  const ofNode = await shownBy((method, path, body) => {
    node.clock.advance(1);
    return node.send(method, path, { headers: json, body: JSON.stringify(body) });
  }, new Map());
  const ofMemory = await shownBy(
    (method, path, body) =>
      fetch(`http://test${path}`, { method, headers: json, body: JSON.stringify(body) }),
    new Map(),
  );
  requests.forEach((request, at) => deepEqual(ofMemory[at], ofNode[at], JSON.stringify(request)));
});

Deno.test("memory() does a write once, and can lose its answer", async () => {
  const ask = (fetch: typeof globalThis.fetch) =>
    fetch("http://test/v1/batch", {
      method: "POST",
      headers: { ...json, "idempotency-key": "once" },
      body: '{"operations":[{"op":"add","key":"n","value":1}]}',
    });
  const fetch = memory();
  const [first, second] = [await (await ask(fetch)).text(), await (await ask(fetch)).text()];
  equal(first, second);
  ok(first.includes('"value":1'));
  await rejects(ask(memory({ loseAnswers: 1 })), TypeError);
});

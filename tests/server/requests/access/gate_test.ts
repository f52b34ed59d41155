import { deepEqual, equal, match, ok, throws } from "node:assert/strict";
import { admitCommand } from "../../../../server/requests/access/gate.ts";
import { Rights } from "../../../../server/requests/access/rights.ts";
import type { Exchange } from "../../../../server/requests/exchange/exchange.ts";
import { itemName, itemType, withTerms } from "../../../../server/queues/formats/queue_item.ts";
import { type RightLevel, ShardError } from "../../../../server/node/mod.ts";
import { application } from "../../../support/server/application.ts";
import { cli, withNode as withServer } from "../../cli/harness.ts";
import {
  type Harness,
  harness,
  idleNode,
  noArchives,
  noLinks,
  problem,
} from "../../../support/server/harness.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { west } from "../../../support/server/link_view.ts";
import { type RealNode, withNode } from "../../../support/server/real_node.ts";
import { commandOfOperation } from "../../../../sharding/shard/writes/batch.ts";
import { grant } from "./made_tokens.ts";
import { readTree } from "../../../lint/tree.ts";
import { isSweep } from "../../../support/share.ts";

const root = { authorization: "Bearer root" };
const config = { tokens: [{ name: "root", token: "root" }], isMetricsOpen: false };
const shopRights = { "shop/": "write", "news/": "read" } as const;

type Send = (
  method: string,
  path: string,
  body?: unknown,
  headers?: Record<string, string>,
) => Promise<Response>;

/** Returns a function that sends with a token. Text and bytes go as they are, all else as JSON. */
function sender(h: Harness, token: Record<string, string>): Send {
  return (method, path, given, headers) => {
    const isPlain = typeof given === "string" || given instanceof Uint8Array;
    const type = isPlain ? "text/plain" : "application/json";
    const body = isPlain ? given as BodyInit : JSON.stringify(given);
    return h.send(method, path, { body, headers: { "content-type": type, ...token, ...headers } });
  };
}

/** Returns an application with a key under each of three prefixes. */
async function tenancy(rights: Record<string, RightLevel> = shopRights, h = harness(config)) {
  const asRoot = sender(h, root);
  for (const key of ["shop/1", "news/1", "secret/1"]) await asRoot("PUT", `/v1/kv/${key}`, "old");
  const keys = async (): Promise<string[]> =>
    (await (await asRoot("GET", "/v1/kv")).json()).entries.map(({ key }: { key: string }) => key);
  return { h, asRoot, keys, send: sender(h, await grant(h.cluster, { name: "shop" }, rights)) };
}

/** Returns an application over a real database, which remembers batches and stamps keys. */
function harnessOver({ node: { database }, clock }: RealNode): Harness {
  const h = harness(config);
  const { app } = application({ ...h.server.context, database, clock });
  const send: Harness["send"] = async (method, path, init) =>
    await app.fetch(new Request(`http://127.0.0.1${path}`, { ...init, method }));
  return { ...h, send };
}

async function lacks(answer: Promise<Response>, needs: RightLevel, key: string): Promise<void> {
  const body = await problem(await answer, 403, "forbidden");
  deepEqual([body.needs, body.key], [needs, key]);
}

/**
 * The class of each route: `open` needs no token, `token` lets every token in and cuts or checks what it asks
 * for, `admin` needs that right on all keys. All routes below /v1/admin that are not here are `admin`.
 */
const classes: Readonly<Record<string, readonly string[]>> = {
  open: [
    "GET /livez",
    "GET /readyz",
    "GET /readyz/replicas",
    "GET /leader",
    "GET /primary",
    "GET /replica",
    "GET /v1/identity",
    "GET /dashboard/{file}",
  ],
  token: [
    ...["GET", "PUT", "PATCH", "DELETE"].map((method) => `${method} /v1/kv/{key}`),
    ...["GET /v1/kv", "DELETE /v1/kv", "GET /v1/watch", "POST /v1/txn", "POST /v1/batch"],
    ...["GET /v1/history/{key}", "POST /v1/history/{key}"],
    ...["GET /v1/undo/writes", "GET /v1/undo/transactions", "POST /v1/undo/events"],
    "GET /v1/undo/lost",
    "POST /v1/undo/conflicts",
    ...["GET /v1/conflicts", "POST /v1/conflicts/{id}"],
    ...["POST", "PUT", "DELETE"].map((method) => `${method} /v1/queue/{queue}`),
    ...["POST /v1/queue/{queue}/take", "GET /v1/queue/{queue}", "GET /v1/queues"],
    ...["POST /v1/queues/{queue}/release", "POST /v1/queues/{queue}/redrive"],
    ...["POST /v1/queues/{queue}/purge", "POST /v1/queues/{queue}/adopt"],
    ...["GET /v1/queues/{queue}/jobs/{jobId}", "DELETE /v1/queues/{queue}/jobs/{jobId}"],
    ...["POST /v1/leases", "GET /v1/leases"],
    ...["GET", "PUT", "DELETE"].map((method) => `${method} /v1/leases/{id}`),
    "GET /v1/admin/quotas",
    ...["GET /v1/admin/tenant", "DELETE /v1/admin/tenant"],
    ...["POST /", "POST /db/{name}"],
    ...["snapshot_read", "atomic_write", "watch"].flatMap((call) =>
      ["", "/db/{name}"].map((base) => `POST ${base}/v2/${call}`)
    ),
    ...[
      "status",
      "cluster",
      "shards",
      "shards/locate",
      "shards/map",
      "overview",
      "series",
      "nodes",
      "hot",
      "top",
      "running",
    ]
      .map((view) => `GET /v1/${view}`),
    ...["GET /", "GET /docs", "GET /openapi.json", "GET /metrics"],
    ...["GET /v1/token", "GET /v1/admin/tokens", "POST /v1/admin/tokens"],
    ...["POST /v1/admin/tokens/{id}/rotate", "DELETE /v1/admin/tokens/{id}"],
    ...["PUT /v1/admin/tokens/{id}/limit", "DELETE /v1/admin/tokens/{id}/limit"],
  ],
  admin: ["GET /v1/events", "POST /v1/link"],
};

Deno.test("every route has the class that is written down for it", async () => {
  const h = harness(config);
  // All that a token can have short of `admin` on all keys.
  const token = await grant(h.cluster, { name: "strong" }, { "": "write", x: "admin" });
  const routes = h.app.routes.map(({ method, path }) => `${method} ${path}`);
  const wrong: string[] = [];
  for (const route of routes) {
    const [method, path] = route.replace(/\{\w+\}/, "x").split(" ");
    const [stranger, known] = [
      await h.send(method, path),
      await h.send(method, path, { headers: token }),
    ];
    const refusal = known.status === 403 ? await known.text() : await known.body?.cancel();
    const needs = refusal?.includes("admin permission on all keys") ? "admin" : refusal ?? "token";
    const found = stranger.status === 401 ? needs : "open";
    const wanted = Object.keys(classes).find((name) => classes[name].includes(route)) ??
      (path.startsWith("/v1/admin/") ? "admin" : "not written down");
    if (found !== wanted) wrong.push(`${route} is ${found}, and here ${wanted}`);
  }
  deepEqual(wrong, []);
  deepEqual(Object.values(classes).flat().filter((route) => !routes.includes(route)), []);
  await problem(await h.send("GET", "/v1/nothing", { headers: token }), 404, "not_found");
  await problem(await h.send("PUT", "/v1/txn", { headers: token }), 405, "method_not_allowed");
  h.closing.abort();
});

Deno.test("no route runs a command past the gate", () => {
  const found = [...readTree(new URL("../../../../", import.meta.url))]
    .filter(([path]) => /^server\/api\/(routes|kv_connect)\//.test(path))
    .filter(([, source]) => /database\s*\.(run|batch)\(/.test(source ?? ""))
    .map(([path]) => path);
  // It has the gate admit each operation.
  // A batch's numbering is recorded only for keys that the gate has admitted, by a command without mutations.
  // The reclaimer acts for the node, and only on a queue that its consumer may write.
  deepEqual(found.sort(), [
    "server/api/routes/keys/batch.ts",
    "server/api/routes/keys/legacy_records.ts",
    "server/api/routes/queues/queue_reclaimer.ts",
    // `planRemoval` authorizes the whole prefix first.
    "server/api/routes/tenants/removal.ts",
  ]);
});

Deno.test("admitCommand() needs read permission for an edit, whose errors reveal the value", () => {
  const needed: string[] = [];
  const rights = { checkKey: (level: string, key: string) => needed.push(`${level} ${key}`) };
  const exchange = { caller: { rights } } as unknown as Exchange;
  admitCommand(exchange, commandOfOperation({ op: "patch", key: "a", patch: new Uint8Array(0) }));
  deepEqual(needed, ["write a", "read a"]);
});

Deno.test("admitCommand() takes a command that is not about keys for an order", () => {
  const exchange = { caller: { rights: new Rights([{ prefix: "", can: "write" }]) } } as Exchange;
  const command = { kind: "declare", declaration: { action: "drop", prefix: "a/" } } as const;
  throws(() => admitCommand(exchange, command), { details: { prefix: "", needs: "admin" } });
});

// Guarantee: SEC-1
Deno.test("a key outside is refused in the same way whether it exists or not", async () => {
  const { send, keys } = await tenancy();
  const never = `"${"0".repeat(19)}1"`;
  const requests: [RightLevel, string, string, unknown?, Record<string, string>?][] = [
    ["read", "GET", "/v1/kv/KEY"],
    ["read", "GET", "/v1/kv/KEY?wait=1m"],
    ["read", "GET", "/v1/kv/KEY?at=2001-01-01T00:00:00Z"],
    ["read", "GET", "/v1/kv/KEY", undefined, { "if-none-match": "*" }],
    ["read", "GET", "/v1/kv/KEY", undefined, { "if-match": never }],
    ["read", "GET", "/v1/history/KEY"],
    ["write", "PUT", "/v1/kv/KEY", "new", { "if-none-match": "*" }],
    ["write", "DELETE", "/v1/kv/KEY", undefined, { "if-match": never }],
    ["write", "PATCH", "/v1/kv/KEY", [], { "content-type": "application/json-patch+json" }],
    ["write", "POST", "/v1/history/KEY", { revertTo: "2001-01-01T00:00:00Z" }],
  ];
  for (const [needs, method, path, body, given] of requests) {
    const headers = { ...given, "ankylo-explain": "1", "x-request-id": "same" };
    const seen: string[] = [];
    for (const key of ["secret/1", "secret/2"]) {
      const answer = await send(method, path.replace("KEY", key), body, headers);
      equal(answer.headers.get("ankylo-shard"), null);
      seen.push(
        JSON.stringify([...answer.headers, await answer.clone().text()]).replaceAll(key, ""),
      );
      await lacks(Promise.resolve(answer), needs, key);
    }
    equal(seen[0], seen[1]);
  }
  equal((await send("HEAD", "/v1/kv/secret/1")).status, 403);
  deepEqual(await keys(), ["news/1", "secret/1", "shop/1"]);
});

Deno.test("read lets a token see a key and its past, and write change it too", async () => {
  const { send } = await tenancy();
  equal(await (await send("GET", "/v1/kv/news/1")).text(), "old");
  equal((await send("GET", "/v1/history/news/1")).status, 200);
  await lacks(send("PUT", "/v1/kv/news/1", "new"), "write", "news/1");
  await lacks(send("DELETE", "/v1/kv/news/1"), "write", "news/1");
  await lacks(send("PUT", "/v1/kv/shop", "new"), "write", "shop");
  const { versionstamp: revertTo } = await (await send("PUT", "/v1/kv/shop/1", "new")).json();
  equal((await send("DELETE", "/v1/kv/shop/1")).status, 200);
  equal((await send("POST", "/v1/history/shop/1", { revertTo })).status, 200);
  const { versions: [{ value, token }] } = await (await send("GET", "/v1/history/shop/1")).json();
  deepEqual([value, token], ["new", "shop"]);
});

// Guarantee: SEC-1
Deno.test("a transaction with one key outside fails whole, before its checks", async () => {
  const { send, keys } = await tenancy();
  const set = { op: "set", key: "shop/2", value: "new" };
  const run = (given: object) => send("POST", "/v1/txn", { mutations: [set], ...given });
  const failing = { key: "shop/1", versionstamp: null };
  await lacks(run({ checks: [failing, { ...failing, key: "secret/1" }] }), "read", "secret/1");
  await lacks(run({ reads: ["secret/1"] }), "read", "secret/1");
  await lacks(run({ checks: [{ key: "secret/1", where: ["a=1"] }] }), "read", "secret/1");
  const range = { start: "shop/", end: "t", unchangedSince: "0".repeat(20) };
  await lacks(run({ checks: [range] }), "read", "shop0");
  const others = [
    { op: "delete" },
    { op: "add", value: 1 },
    { op: "touch", ttl: "1h" },
    { op: "merge", value: {} },
    { op: "patch", value: [] },
    { op: "max", field: "n", value: 1 },
    { ...set, keepTtl: true },
  ];
  for (const other of others) {
    await lacks(run({ mutations: [set, { ...other, key: "news/1" }] }), "write", "news/1");
  }
  deepEqual(await keys(), ["news/1", "secret/1", "shop/1"]);
  const done = await run({ checks: [{ ...failing, key: "news/2" }], reads: ["news/1"] });
  equal((await done.json()).reads[0].value, "old");
});

// Guarantee: SEC-1
Deno.test("a batch fails by operation, also when it is repeated", () =>
  withNode(async (real) => {
    const { h, send, asRoot, keys } = await tenancy(shopRights, harnessOver(real));
    const operations = [
      { op: "get", key: "secret/1" },
      { op: "set", key: "shop/2", value: "new", ifNoneMatch: "*" },
      { op: "delete", key: "news/1" },
      { op: "get", key: "news/1" },
    ];
    const run = async (by: Send, operations: object[], headers?: Record<string, string>) =>
      (await (await by("POST", "/v1/batch", { operations }, headers)).json()).results
        .map(({ status, needs, key }: Record<string, string>) =>
          needs ? `${needs} ${key}` : status
        );
    const named = { "idempotency-key": "once" };
    const wanted = ["read secret/1", 200, "write news/1", 200];
    deepEqual(await run(send, operations, named), wanted);
    deepEqual(await run(send, operations, named), wanted);
    deepEqual(await keys(), ["news/1", "secret/1", "shop/1", "shop/2"]);
    // The answer that another token has got is not repeated for this one.
    const lone = operations.slice(0, 1);
    deepEqual(await run(asRoot, lone, named), [200]);
    deepEqual(await run(send, lone, named), ["read secret/1"]);
    deepEqual(await run(send, lone), ["read secret/1"]);
    h.closing.abort();
  }));

// Guarantee: SEC-1
Deno.test("a range delete needs write on the whole range, wherever its keys are", async () => {
  const { send, keys } = await tenancy();
  await send("PUT", "/v1/kv/shop/2", "new");
  await lacks(send("DELETE", "/v1/kv?prefix=news/"), "write", "news/");
  await lacks(send("DELETE", "/v1/kv?prefix=shop"), "write", "shop");
  await lacks(send("DELETE", "/v1/kv?start=shop/&limit=1"), "write", "shop0");
  equal((await (await send("DELETE", "/v1/kv?prefix=shop/&limit=1")).json()).more, true);
  equal((await (await send("DELETE", "/v1/kv?prefix=shop/")).json()).deleted, 1);
  deepEqual(await keys(), ["news/1", "secret/1"]);
});

Deno.test("a conflict is not decided by a token that may only read its key", async () => {
  const { send } = await tenancy();
  const decide = (key: string) =>
    send("POST", `/v1/conflicts/1-1.${btoa(key).replaceAll("=", "")}`, { take: "lost" });
  await lacks(decide("news/1"), "write", "news/1");
});

Deno.test("not_unique names the other key only to a token that may read it", async () => {
  const { h, send } = await tenancy();
  const set = { op: "set", key: "shop/2", value: "new" };
  for (const [other, shown] of [["secret/1", undefined], ["news/1", "news/1"]] as const) {
    const result = { outcome: "not_unique", key: other, field: "mail" } as const;
    h.database.run = () => Promise.resolve(result);
    h.database.batch = () => Promise.resolve([{ kind: "write", result }]);
    for (
      const body of [
        await (await send("PUT", "/v1/kv/shop/2", "new")).json(),
        await (await send("POST", "/v1/txn", { mutations: [set] })).json(),
        (await (await send("POST", "/v1/batch", { operations: [set] })).json()).results[0],
      ]
    ) {
      deepEqual([body.code, body.key, body.field], ["not_unique", shown, "mail"]);
      ok(!JSON.stringify(body).includes("secret"));
    }
  }
});

Deno.test("not_unique names no key of others to the token of one database", async () => {
  const h = harness({ tokens: [{ name: "db.shop", token: "shop" }] });
  h.database.run = () => Promise.resolve({ outcome: "not_unique", key: "secret/1", field: "mail" });
  const set = message([1, textKey("a")], [2, message([1, "x"], [2, 3])], [3, 1]);
  const send = sender(h, { authorization: "Bearer shop" });
  const answer = await send("POST", "/db/shop/v2/atomic_write", message([2, set]));
  equal(await answer.text(), "Cannot write: another key has the same mail, which is unique");
});

Deno.test("a queue needs write, also to learn that it is empty", async () => {
  const { send } = await tenancy();
  const id = itemName({ due: 1, serial: "00000000", tryCount: 0 });
  await lacks(send("POST", "/v1/queue/news", "job"), "write", "news/");
  await lacks(send("POST", "/v1/queue/news/take"), "write", "news/");
  await lacks(send("PUT", `/v1/queue/news/${id}`), "write", `news/${id}`);
  await lacks(send("DELETE", `/v1/queue/news/${id}`), "write", `news/${id}`);
  equal((await send("POST", "/v1/queue/shop/jobs", "job", { "idempotency-key": "k" })).status, 200);
  const taken = await (await send("POST", "/v1/queue/shop/jobs/take")).json();
  const kept = await (await send("PUT", `/v1/queue/shop/jobs/${taken.id}`)).json();
  equal((await (await send("DELETE", `/v1/queue/shop/jobs/${kept.id}`)).json()).deleted, true);
});

// Guarantee: SEC-1
Deno.test("enqueue, release and redrive need write, and the depth of a queue needs read", async () => {
  const { send, asRoot } = await tenancy();
  const enqueue = { op: "enqueue", queue: "news", value: 1 };
  await lacks(send("POST", "/v1/txn", { mutations: [enqueue] }), "write", "news/");
  const operations = [enqueue, { ...enqueue, queue: "shop/jobs" }];
  const { results } = await (await send("POST", "/v1/batch", { operations })).json();
  deepEqual([results[0].code, results[1].status], ["forbidden", 200]);
  await lacks(send("POST", "/v1/queues/news/release", { id: "x" }), "write", "news/");
  await lacks(send("POST", "/v1/queues/news/redrive"), "write", "news/");
  await lacks(send("GET", "/v1/queue/secret"), "read", "secret/");
  for (const name of ["news", "secret"]) await asRoot("POST", `/v1/queue/${name}`, "job");
  await asRoot("POST", "/v1/queue/secret/take");
  const { queues } = await (await send("GET", "/v1/queues")).json();
  deepEqual(queues.map(({ name }: { name: string }) => name), ["news", "shop/jobs"]);
});

const job = { bytes: new Uint8Array([1]), contentType: "text/plain" };
const asItem = { "content-type": itemType };

// Guarantee: SEC-1
Deno.test("an item cannot have a worker write a key that its sender may not", async () => {
  const { send } = await tenancy();
  const forged = withTerms(job, { pausesMs: [], undelivered: ["shop/2", "secret/1"] });
  const set = { key: "shop/2", valueBase64: forged.bytes.toBase64(), contentType: itemType };
  await lacks(send("POST", "/v1/queue/shop/jobs", forged.bytes, asItem), "write", "secret/1");
  const mutations = [{ op: "append", ...set }];
  await lacks(send("POST", "/v1/txn", { mutations }), "write", "secret/1");
  const batch = await send("POST", "/v1/batch", { operations: [{ op: "set", ...set }] });
  equal((await batch.json()).results[0].key, "secret/1");
  const enqueue = { op: "enqueue", queue: "shop/jobs", ...set, key: undefined };
  await lacks(send("POST", "/v1/txn", { mutations: [enqueue] }), "write", "secret/1");
  const enqueued = await send("POST", "/v1/batch", { operations: [enqueue] });
  equal((await enqueued.json()).results[0].key, "secret/1");
  const wrapped = withTerms(forged, { pausesMs: [], undelivered: [] });
  for (const hidden of [wrapped.bytes, forged.bytes.subarray(0, 5)]) {
    await problem(await send("PUT", "/v1/kv/shop/2", hidden, asItem), 403, "forbidden");
  }
  const honest = withTerms(job, { pausesMs: [], undelivered: ["shop/2"] });
  equal((await send("POST", "/v1/queue/shop/jobs", honest.bytes, asItem)).status, 200);
});

Deno.test("an item whose keys its worker may not write goes to the dead ones", async () => {
  const { h, send, asRoot, keys } = await tenancy();
  const item = withTerms(job, { pausesMs: [], undelivered: ["secret/2"] });
  await asRoot("POST", "/v1/queue/shop/jobs", item.bytes, asItem);
  const { id } = await (await send("POST", "/v1/queue/shop/jobs/take?for=1s")).json();
  equal((await send("PUT", `/v1/queue/shop/jobs/${id}?for=1s`)).status, 200);
  h.clock.advance(2_000);
  equal((await send("POST", "/v1/queue/shop/jobs/take")).status, 204);
  const found = (await keys()).map((key) => key.slice(0, 17));
  deepEqual(found, ["news/1", "secret/1", "shop/1", "shop/jobs/dead/00", "shop/jobs/dead/0~"]);
});

// Guarantee: SEC-1
Deno.test("a commit of Deno KV is checked by the keys that the cluster has for it", () =>
  withNode(async (real) => {
    const [user, order] = [textKey("user"), textKey("order")];
    const rights = { [`db/shop/${user}`]: "write", "db/shop/": "read" } as const;
    const { h, send } = await tenancy(rights, harnessOver(real));
    const value = message([1, "x"], [2, 3]);
    const set = (key: string) => [2, message([1, key], [2, value], [3, 1])] as const;
    // It expires, so a node that passes it on has it remembered beside another key.
    const stamped = (key: string) =>
      [2, message([1, key], [2, value], [3, 9], [4, 2 ** 44])] as const;
    const check = [1, message([1, order])] as const;
    const enqueue = [3, message([1, "x"])] as const;
    const cases = [
      [200, "/db/shop", check, set(user)],
      [200, "/db/shop", stamped(user)],
      [200, "/db/shop", check],
      [403, "/db/shop", set(user), set(order)],
      [403, "/db/shop", stamped(order)],
      [403, "/db/shop", enqueue],
      [403, "/db/other", check],
      [403, "", set(user)],
    ] as const;
    for (const [place, [status, base, ...fields]] of cases.entries()) {
      for (const headers of [undefined, { "idempotency-key": `commit ${place}` }]) {
        const answer = await send("POST", `${base}/v2/atomic_write`, message(...fields), headers);
        equal(answer.status, status, `${place}: ${await answer.text()}`);
      }
    }
    for (const [path, status] of [["/db/shop", 200], ["/db/other", 403], ["/", 403]] as const) {
      equal((await send("POST", path)).status, status, path);
    }
    h.closing.abort();
  }));

Deno.test("a commit of Deno KV gets 400 if a key that the node derives from it is too long", async () => {
  for (const shardCount of [1, 4]) {
    await withNode(
      async (real) => {
        const user = textKey("user");
        const rights = { [`db/shop/${user}`]: "write", "db/shop/": "read" } as const;
        const { h, send } = await tenancy(rights, harnessOver(real));
        // An expired stamped key is not written, but a longer key anchors the idempotency record.
        const key = user + textKey("x".repeat(2_048 - `db/shop/${user}`.length - 2));
        const expired = message([1, key], [2, message([1, "x"], [2, 3])], [3, 9], [4, 1]);
        const headers = { "idempotency-key": "once" };
        const answer = await send(
          "POST",
          "/db/shop/v2/atomic_write",
          message([2, expired]),
          headers,
        );
        equal(answer.status, 400);
        ok((await answer.text()).includes("2051 bytes"));
        h.closing.abort();
      },
      undefined,
      shardCount,
    );
  }
});

Deno.test("an export of several readable prefixes never turns results into jobs", () =>
  withNode(async (real) => {
    const rights = { "a/": "write", "b/": "write", "c/": "write", "d/": "write" } as const;
    const { h, send } = await tenancy(rights, harnessOver(real));
    const keys = ["a/", "c/"].map((prefix) => `${prefix}0000000000000001-0000abcd-00`);
    for (const key of keys) await send("PUT", `/v1/kv/${key}`, "paid");
    const headers = { accept: "application/x-ndjson", prefer: "plain-types" };
    for (const reverse of [false, true]) {
      const response = await send("GET", `/v1/kv?reverse=${reverse}`, undefined, headers);
      const entries = (await response.text()).trim().split("\n").map((line) => JSON.parse(line));
      deepEqual(
        entries.map(({ key, contentType }) => [key, contentType]),
        (reverse ? keys.toReversed() : keys).map((key) => [key, "text/plain;ankylo-plain"]),
      );
    }
    h.closing.abort();
  }));

Deno.test("GET /v1/hot is cut to the keys and prefixes that may be read", async () => {
  const { send, asRoot } = await tenancy({ "shop/": "read", "news/1": "read" });
  for (const key of ["shop/1", "news/1", "secret/1", "secret/1"]) {
    // A key needs three notes of one front, and up to 19 requests lie between two. There may be three fronts.
    for (let count = 0; count < 3 * 19 * 3; count++) await asRoot("GET", `/v1/kv/${key}`);
  }
  const answer = await send("GET", "/v1/hot?limit=2");
  equal(answer.headers.get("ankylo-cut"), "true");
  const { keys, prefixes } = await answer.json();
  deepEqual(keys.map(({ key }: { key: string }) => key).sort(), ["news/1", "shop/1"]);
  deepEqual(prefixes.map(({ prefix }: { prefix: string }) => prefix), ["shop/"]);
  equal((await asRoot("GET", "/v1/hot")).headers.get("ankylo-cut"), null);
});

Deno.test("GET /v1/overview tells a tenant of trouble, but not the texts of its errors", async () => {
  const link = { ...west, state: "refused", detail: "It has the prefix secret/" } as const;
  const view = { name: "east", links: [link], clusters: [], droppedCount: 0 };
  const archive = { target: "file:///backup", phase: "waiting", waiting: "No drop of secret/" };
  const node = idleNode({
    links: noLinks({ list: () => Promise.resolve(view) }),
    archives: noArchives({ states: () => [archive] as never, status: () => archive as never }),
  });
  const { send, asRoot } = await tenancy(shopRights, harness(config, node));
  // The two verdicts repeat the detail of a problem.
  for (const [by, count] of [[asRoot, 5], [send, 0]] as const) {
    const text = await (await by("GET", "/v1/overview")).text();
    equal(text.split("secret/").length - 1, count);
    const codes = JSON.parse(text).problems.map(({ code }: { code: string }) => code);
    deepEqual(codes, ["archive_late", "link_stopped"]);
  }
});

/** Asks until the answer is 200, and returns its body. */
async function answered(url: string, init: RequestInit) {
  for (;;) {
    const answer = await fetch(url, init);
    if (answer.ok) return await answer.json();
    ok([401, 503].includes(answer.status), await answer.text());
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Has Deno's own client use two databases. It takes the token from the environment, which tests share. */
async function usedByDeno(url: string, token: string): Promise<string> {
  const program = `using kv = await Deno.openKv("${url}/db/shop");
    await kv.set(["a"], "shop");
    console.log((await kv.get(["a"])).value);
    await Deno.openKv("${url}/db/other");`;
  const args = ["eval", "--no-config", "--unstable-kv", program];
  const env = { DENO_KV_ACCESS_TOKEN: token };
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, env }).output();
  return new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
}

Deno.test("a tenant uses the command line and Deno KV through a router, and sees no other's key", {
  ignore: !isSweep,
}, async () => {
  const clusterSecretFile = await Deno.makeTempFile();
  await using removal = new AsyncDisposableStack();
  removal.defer(() => Deno.remove(clusterSecretFile));
  await Deno.writeTextFile(clusterSecretFile, "s".repeat(32));
  const member = { peerListen: "127.0.0.1:0", accessToken: "root", clusterSecretFile };
  await withServer(async (run, node, folder) => {
    const post = (path: string, body: object, method = "POST") => {
      const headers = { ...root, "content-type": "application/json" };
      return answered(node.url + path, { method, headers, body: JSON.stringify(body) });
    };
    const rights = ["shop/", "lock/shop/", "db/shop/"].map((prefix) => ({ prefix, can: "write" }));
    const { token } = await post("/v1/admin/tokens", { name: "shop", rights });
    await post("/v1/kv/secret/1", { mail: "a" }, "PUT");
    await post("/v1/admin/retention?prefix=secret/", { versions: 3 }, "PUT");
    equal((await run(["index", "create", "s", "mail", "--unique", "--token", "root"])).stderr, "");
    const { members: [{ peerAddress: join }] } = await answered(`${node.url}/v1/cluster`, {
      headers: root,
    });
    await withServer(async (_run, { url }) => {
      const headers = { authorization: `Bearer ${token}` };
      await answered(`${url}/v1/kv?prefix=shop/`, { headers });
      const environment = { ANKYLO_URL: url, ANKYLO_TOKEN: token };
      const stdin = [
        "put shop/1 tea",
        "del shop/1",
        "undelete shop/1",
        "get shop/1",
        "history shop/1",
        `export shop/ --file ${folder}/keys`,
        "del --prefix shop/ --yes",
        `import ${folder}/keys`,
        "list shop/",
        "lock shop/nightly -- true",
        "elect shop/leader -- true",
        "status --all",
        "status --compare",
        "members",
        "shards",
        "hot",
        "top",
      ].join("\n");
      const done = await cli(["shell"], { stdin, environment });
      equal(done.exitCode, 0, done.stderr);
      const refusals = [
        ["forbidden", "get", "secret/1"],
        ["forbidden", "del", "--prefix", "s", "--yes"],
        ["forbidden", "retention"],
        ["denied", "elect", "leader"],
        ["not_unique", "put", "shop/2", '{"mail":"a"}', "-t", "application/json"],
      ];
      for (const [code, ...args] of refusals) {
        const { stderr } = await cli(args, { environment });
        match(stderr, new RegExp(`^ankylo: ${code}: `));
        equal(stderr.includes("secret"), args.includes("secret/1"), stderr);
      }
      for (const path of ["/v1/status", "/v1/cluster", "/v1/shards", "/v1/overview", "/metrics"]) {
        const text = await (await fetch(node.url + path, { headers })).text();
        ok(!text.includes("secret/") && !text.includes("mail"), path);
      }
      match(
        await usedByDeno(url, token),
        /^shop\n.*needs read permission on the prefix "db\/other\/"/s,
      );
    }, { ...member, name: "router", role: "router", join });
  }, member);
});

// Guarantee: SEC-1
Deno.test("the routes of jobs need a permission on their queue", async () => {
  const { send, asRoot } = await tenancy({ "shop/": "write", "news/": "read" });
  const statuses = async (queue: string) => {
    await asRoot("POST", `/v1/queue/${queue}?job_id=a`, "job");
    const id = "0006639c134632d2-3c58b014-01";
    const responses = [
      await send("GET", `/v1/queues/${queue}/jobs/a`),
      await send("DELETE", `/v1/queues/${queue}/jobs/a`),
      await send("POST", `/v1/queues/${queue}/purge`),
      await send("POST", "/v1/txn", { mutations: [{ op: "ack", queue, id }] }),
    ];
    return responses.map(({ status }) => status);
  };
  deepEqual(await statuses("shop/jobs"), [200, 200, 200, 409]);
  deepEqual(await statuses("news/jobs"), [200, 403, 403, 403]);
  deepEqual(await statuses("secret/jobs"), [403, 403, 403, 403]);
  for (const queue of ["news/jobs", "secret/jobs"]) {
    equal((await send("POST", `/v1/queues/${queue}/adopt?from=east`)).status, 403);
  }
});

Deno.test("a write to the key of a job does not run if the job cannot be read", async () => {
  const h = harness();
  h.database.getNow = () => undefined;
  h.database.get = () => Promise.reject(new ShardError("no_leader", "Cannot read"));
  const key = `jobs/${itemName({ due: 1, serial: "0".repeat(8), tryCount: 0 })}`;
  await problem(await h.send("PUT", `/v1/kv/${key}`, { body: "x" }), 503, "no_leader");
  deepEqual((await (await h.send("GET", "/v1/kv")).json()).entries, []);
});

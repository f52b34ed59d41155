/**
 * The documents: that they describe every route, and that requests and answers have the shapes that
 * they state.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { z } from "zod";
import { smallArchives } from "../../archive_tasks/archived_node.ts";
import { december } from "../../archive_tasks/archive_fixture.ts";
import { type Harness, harness, idleNode, put } from "../../../../support/server/harness.ts";

async function documentOf(h: Harness) {
  return await (await h.send("GET", "/openapi.json")).json();
}

/** Returns a check for a schema of the document. */
function validator(document: Awaited<ReturnType<typeof documentOf>>, name: string): z.ZodType {
  const text = JSON.stringify({
    $ref: `#/$defs/${name}`,
    $defs: document.components.schemas,
  });
  return z.fromJSONSchema(JSON.parse(text.replaceAll("#/components/schemas/", "#/$defs/")));
}

Deno.test("every route is described, and nothing else", async () => {
  const h = harness();
  const document = await documentOf(h);
  const described = Object.entries(document.paths as Record<string, object>)
    .flatMap(([path, methods]) => Object.keys(methods).map((method) => `${method} ${path}`));
  const routed: string[] = [];
  for (const { method, path } of h.app.routes) {
    // KV Connect is a protocol of its own.
    if (method === "POST" && /^\/($|v2\/|db\/)/.test(path)) continue;
    const concrete = path.replace("{verb}", "drain").replace(/\{\w+\}/, "1");
    const response = await h.send(method, concrete, method === "PUT" ? { body: "1" } : {});
    if (response.status !== 501) routed.push(`${method.toLowerCase()} ${path}`);
    await response.body?.cancel();
  }
  for (const { method, alias } of h.server.routes) {
    if (alias) routed.push(`${method.toLowerCase()} ${alias.path}`);
  }
  deepEqual(described.sort(), routed.sort());
});

Deno.test("every reference of the document leads to a schema, and operations have their own ids", async () => {
  const document = await documentOf(harness());
  for (const [, name] of JSON.stringify(document).matchAll(/#\/components\/schemas\/(\w+)/g)) {
    equal(name in document.components.schemas, true, name);
  }
  const ids = Object.values<Record<string, { operationId: string }>>(document.paths)
    .flatMap((methods) => Object.values(methods).map(({ operationId }) => operationId));
  equal(new Set(ids).size, ids.length);
});

const answers: [string, string, string, unknown?][] = [
  ["Written", "PUT", "/v1/kv/x"],
  ["Deleted", "DELETE", "/v1/kv/a"],
  ["Page", "GET", "/v1/kv"],
  ["Page", "GET", "/v1/kv?keys_only&limit=1"],
  ["Count", "GET", "/v1/kv?count_only"],
  ["RangeDeleted", "DELETE", "/v1/kv?prefix=a"],
  ["Problem", "GET", "/v1/kv/none"],
  ["Problem", "POST", "/v1/txn", { checks: [{ key: "a", versionstamp: null }] }],
  ["Committed", "POST", "/v1/txn", { reads: ["a", "none"] }],
  ["BatchResults", "POST", "/v1/batch", {
    operations: [
      { op: "get", key: "a" },
      { op: "get", key: "none" },
      { op: "set", key: "c", value: 1 },
      { op: "delete", key: "c" },
    ],
  }],
  ["History", "GET", "/v1/history/a"],
  ["History", "GET", "/v1/history/b%ff"],
  ["Written", "POST", "/v1/history/a", { revertTo: "2026-09-21T14:13:21.000001Z" }],
  ["Retention", "GET", "/v1/admin/retention"],
  ["Deleted", "DELETE", "/v1/admin/retention?prefix=a"],
  ["Holders", "GET", "/v1/admin/holders"],
  ["Job", "POST", "/v1/admin/vacuum", { prefix: "a" }],
  ["Job", "POST", "/v1/admin/vacuum", { report: true }],
  ["Job", "POST", "/v1/admin/analyze", { prefix: "a" }],
  ["Statistics", "GET", "/v1/admin/statistics?prefix=a"],
  ["Status", "GET", "/v1/status"],
  ["Cluster", "GET", "/v1/cluster"],
  ["Overview", "GET", "/v1/overview"],
  ["Nodes", "GET", "/v1/nodes"],
  ["Series", "GET", "/v1/series"],
  ["Requests", "GET", "/v1/admin/requests"],
  ["Top", "GET", "/v1/top"],
  ["Events", "GET", "/v1/events"],
  ["ClusterDone", "POST", "/v1/admin/cluster/drain", { name: "node1" }],
  ["Job", "POST", "/v1/admin/check"],
  ["Indexes", "GET", "/v1/admin/indexes"],
  ["Job", "POST", "/v1/admin/indexes/check"],
  ["Jobs", "GET", "/v1/admin/jobs"],
  ["Archives", "GET", "/v1/admin/archive"],
  ["Backups", "GET", "/v1/admin/backups"],
  ["Job", "POST", "/v1/admin/backups?type=verify"],
  ["RestorePoint", "POST", "/v1/admin/restore-points?name=a"],
  ["Conflicts", "GET", "/v1/conflicts"],
  ["Policies", "GET", "/v1/admin/conflicts"],
  ["RestorePoints", "GET", "/v1/admin/restore-points"],
  ["RestorePointDeleted", "DELETE", "/v1/admin/restore-points?name=a"],
  ["Links", "GET", "/v1/admin/links"],
  ["Live", "GET", "/livez"],
  ["Ready", "GET", "/readyz"],
  ["Leader", "GET", "/leader"],
  ["Replica", "GET", "/replica"],
];
for (const [name, method, path, body] of answers) {
  Deno.test(`${method} ${path} answers a ${name}`, async () => {
    const archives = await smallArchives({ archived: () => Promise.resolve(december(6)) });
    const h = harness({}, idleNode({ archives }));
    await put(h, "a", "1");
    await put(h, "b%ff", "2", "image/png");
    const response = body === undefined ? await h.send(method, path) : await h.post(path, body);
    const result = validator(await documentOf(h), name).safeParse(await response.json());
    equal(result.success, true, JSON.stringify(result.error?.issues));
  });
}

Deno.test("requests that the schemas allow are taken, and others are refused", async () => {
  const h = harness();
  const document = await documentOf(h);
  const bodies: [string, string, unknown, boolean][] = [
    ["Transaction", "/v1/txn", { mutations: [{ op: "set", key: "a", value: "1" }] }, true],
    ["Transaction", "/v1/txn", { reads: ["a", { keyBase64: "YQ==" }] }, true],
    ["Transaction", "/v1/txn", { mutations: [{ op: "put", key: "a", value: "1" }] }, false],
    ["Transaction", "/v1/txn", { reads: [1] }, false],
    ["Transaction", "/v1/txn", { more: [] }, false],
    ["Batch", "/v1/batch", { operations: [{ op: "get", key: "a" }] }, true],
    [
      "Transaction",
      "/v1/txn",
      { mutations: [{ op: "set", key: "a", value: "1", ttl: "1s" }] },
      true,
    ],
    [
      "Transaction",
      "/v1/txn",
      { mutations: [{ op: "set", key: "a", value: "1", ttl: true }] },
      false,
    ],
    ["Vacuum", "/v1/admin/vacuum", { prefix: "a", ioBytesPerSecond: 65_536 }, true],
    ["Vacuum", "/v1/admin/vacuum", { ioBytesPerSecond: 1 }, false],
    ["Revert", "/v1/history/a", { revertTo: 1 }, false],
    ["Revert", "/v1/history/a", {}, false],
    ["Batch", "/v1/batch", {}, false],
    ["Batch", "/v1/batch", { operations: [{ op: "get", key: 1 }] }, false],
  ];
  for (const [name, path, body, isTaken] of bodies) {
    equal(validator(document, name).safeParse(body).success, isTaken, JSON.stringify(body));
    const response = await h.post(path, body);
    const { results } = await response.json();
    // A batch is taken whole, and what is wrong in it refused in its place.
    const status = results === undefined ? response.status : results[0].status;
    equal(status === 400, !isTaken, JSON.stringify(body));
  }
});

for (const path of ["/docs", "/"]) {
  Deno.test(`GET ${path} is a page that needs nothing from elsewhere`, async () => {
    const response = await harness().send("GET", path);
    equal(response.status, 200);
    equal(response.headers.get("content-type"), "text/html; charset=utf-8");
    equal(response.headers.get("content-security-policy")?.startsWith("default-src 'none'"), true);
    const html = await response.text();
    // Examples contain URLs as plain text.
    equal(/https?:\/\/|<script|src=/.test(html.replaceAll(/<pre><code>[^<]*/g, "")), false);
  });
}

Deno.test("the docs page has every error code and every path", async () => {
  const html = await (await harness().send("GET", "/docs")).text();
  for (const text of ["idempotency_mismatch", "/v1/kv/{key}", "/v1/batch", "cursor_expired"]) {
    equal(html.includes(text), true, text);
  }
});

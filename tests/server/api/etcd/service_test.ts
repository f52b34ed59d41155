import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { framed } from "../../../../server/api/etcd/call.ts";
import { decodeMessage, encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { type Json, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { Gateway, prefix } from "./gateway_client.ts";
import { isSweep } from "../../../support/share.ts";

const compacted = { code: 11, message: "etcdserver: mvcc: required revision has been compacted" };
const denied = { code: 7, message: "etcdserver: permission denied" };
const noSpace = { code: 8, message: "etcdserver: mvcc: database space exceeded" };

async function start(nodes: Nodes, flags = {}) {
  const node = await nodes.start({ etcdListen: "127.0.0.1:0", shards: "2", ...flags });
  return { node, root: node.root, etcd: new Gateway(node.etcdUrl, rootToken) };
}

Deno.test("etcd: both APIs share keys, and queries see JSON values", async () => {
  await using nodes = new Nodes();
  const { root, etcd } = await start(nodes);
  const created = await etcd.put("doc/1", '{"n":1}');
  await etcd.put("doc/1", '{"n":2}');
  await etcd.put("doc/2", "{not json");
  deepEqual(await etcd.counters("doc/1"), [created, 2]);
  const { entries } = await root.http("GET /v1/kv?prefix=doc/&where=n=2");
  deepEqual(entries.map(({ key, value }: Json) => [key, value]), [["doc/1", { n: 2 }]]);
  equal((await root.http("GET /v1/history/doc/1")).versions.length, 2);

  await root.http("PUT /v1/kv/doc/1", { body: { n: 3 } });
  const [kv] = (await etcd.call("kv/range", { key: "doc/1" })).kvs;
  deepEqual([kv.value, kv.version, kv.create_revision], ['{"n":3}', "3", String(created)]);
  const metrics = await (await fetch(`${root.url}/metrics`, {
    headers: { authorization: `Bearer ${rootToken}` },
  })).text();
  match(metrics, /operation="etcdPut"/);
});

Deno.test("etcd: every kind of HTTP write counts, so a swap on version cannot overwrite it", async () => {
  await using nodes = new Nodes();
  const { root, etcd } = await start(nodes);
  const others = Array.from(
    { length: 8 },
    (_, at) => ({ op: "set", key: `other/${at}`, value: 0 }),
  );
  const inTransaction = (mutation: object) => (key: string) =>
    root.http("POST /v1/txn", { body: { mutations: [{ key, ...mutation }] } });
  const writes: Record<string, (key: string, versionstamp: string) => Promise<unknown>> = {
    put: (key) => root.http(`PUT /v1/kv/${key}`, { body: { n: 2 } }),
    batch: (key) =>
      root.http("POST /v1/batch", {
        body: { operations: [{ op: "set", key, value: 2 }, ...others] },
      }),
    crossShard: (key) =>
      root.http("POST /v1/txn", { body: { mutations: [...others, { op: "set", key, value: 2 }] } }),
    merge: inTransaction({ op: "merge", value: { m: 1 } }),
    add: inTransaction({ op: "add", field: "n", value: 1 }),
    touch: inTransaction({ op: "touch", ttl: "1h" }),
    revert: (key, revertTo) => root.http(`POST /v1/history/${key}`, { body: { revertTo } }),
  };
  for (const [key, write] of Object.entries(writes)) {
    const { versionstamp } = await root.http(`PUT /v1/kv/${key}`, { body: { n: 1 } });
    const [created, version] = await etcd.counters(key);
    await write(key, versionstamp);
    await write(key, versionstamp);
    deepEqual([version, await etcd.counters(key)], [1, [created, 3]], key);
    const swap = (version: number) =>
      etcd.call("kv/txn", {
        compare: [{ key, target: "VERSION", version }],
        success: [{ request_put: { key } }],
      });
    deepEqual([!(await swap(1)).succeeded, (await swap(3)).succeeded], [true, true], key);
  }
  const revisions = await Promise.all(Array.from({ length: 24 }, async (_, at) => {
    const mutations = ["one", "two", `own/${at}`].map((key) => ({ op: "set", key, value: at }));
    const { versionstamp } = await root.http("POST /v1/txn", { body: { mutations } });
    return parseInt(versionstamp.slice(0, 16), 16);
  }));
  deepEqual(await etcd.counters("two"), [Math.min(...revisions), 24]);
});

Deno.test("etcd: a compaction is hidden, and survives the deletion of all keys", async () => {
  await using nodes = new Nodes();
  const { etcd } = await start(nodes);
  const all = { key: "\0", range_end: "\0" };
  const [first, second] = [await etcd.put("a"), await etcd.put("a")];
  await etcd.call("kv/compaction", { revision: second });
  equal((await etcd.call("kv/range", all)).count, "1");
  equal((await etcd.call("kv/deleterange", all)).deleted, "1");
  deepEqual(await etcd.call("kv/range", { key: "a", revision: first }), compacted);
  equal((await etcd.call("kv/range", { key: "a", revision: second })).count, "1");
  match((await etcd.call("kv/put", { key: "\0" })).message, /reserved/);
});

Deno.test("etcd: long ranges are read in pages", async () => {
  await using nodes = new Nodes();
  const { root, etcd } = await start(nodes);
  const keys = Array.from({ length: 10_001 }, (_, at) => `k/${String(at).padStart(5, "0")}`);
  const mutations = keys.slice(1).map((key) => ({ op: "set", key, value: 0 }));
  await root.http("POST /v1/txn", { body: { mutations } });
  const newest = await etcd.put(keys[0]);
  const keysOf = async (fields: object) => {
    const { kvs, count, more } = await etcd.call("kv/range", {
      ...prefix("k/"),
      keys_only: true,
      ...fields,
    });
    equal(count, "10001");
    return [kvs.map(({ key }: Json) => key), more];
  };
  deepEqual(await keysOf({ limit: 4_500 }), [keys.slice(0, 4_500), true]);
  deepEqual(await keysOf({ sort_order: "DESCEND", min_mod_revision: newest }), [
    [keys[0]],
    undefined,
  ]);
  deepEqual(await keysOf({ limit: 1 }), [[keys[0]], true]);
});

Deno.test("etcd: concurrent puts across shards all count, and keep the creation", async () => {
  await using nodes = new Nodes();
  const { etcd } = await start(nodes);
  const revisions = await Promise.all(Array.from({ length: 24 }, async (_, at) => {
    const success = ["one", "two", `own/${at}`].map((key) => ({ request_put: { key } }));
    return Number((await etcd.call("kv/txn", { success })).header.revision);
  }));
  for (const key of ["one", "two"]) {
    deepEqual(await etcd.counters(key), [Math.min(...revisions), 24]);
  }
});

Deno.test("etcd: a malformed or oversized message gets its status, and disturbs no other call", async () => {
  await using nodes = new Nodes();
  const { node, etcd } = await start(nodes);
  using client = Deno.createHttpClient({ http1: false, http2: true });
  const grpc = async (method: string, body: Uint8Array<ArrayBuffer>) => {
    const headers = { "content-type": "application/grpc", token: rootToken };
    const response = await fetch(`${node.etcdUrl}/etcdserverpb.${method}`, {
      method: "POST",
      body,
      headers,
      client,
    });
    const bytes = await response.bytes();
    equal(response.status, 200);
    return {
      status: response.headers.get("grpc-status"),
      message: response.headers.get("grpc-message"),
      bytes,
    };
  };
  const key = Uint8Array.of(107);
  const put = (sizeBytes: number) =>
    framed([encodeMessage("PutRequest", { key, value: new Uint8Array(sizeBytes) })]);
  let nested: Uint8Array = new Uint8Array(0);
  for (let depth = 0; depth < 1_100; depth++) {
    const wrap = (tag: number, inner: Uint8Array) =>
      Uint8Array.of(
        tag,
        inner.length & 127 | 128,
        inner.length >> 7 & 127 | 128,
        inner.length >> 14,
        ...inner,
      );
    nested = wrap(0x12, wrap(0x22, nested));
  }
  const cases = [
    ["KV/Put", new Uint8Array(0), "13"],
    ["KV/Put", put(1).slice(0, -1), "13"],
    ["KV/Put", Uint8Array.of(...put(1), ...put(1)), "13"],
    ["KV/Put", framed([Uint8Array.of(0x0a, 0x7f)]), "13"],
    ["KV/Put", Uint8Array.of(1, 0, 0, 0, 0), "12"],
    ["KV/Put", put(1_572_865), "3"],
    ["KV/Put", put(2_200_000), "8"],
    ["KV/Put", framed([encodeMessage("PutRequest", { key: new Uint8Array(2_049) })]), "3"],
    ["KV/Range", framed([encodeMessage("RangeRequest", { key, sortTarget: 9 })]), "3"],
    ["Maintenance/Snapshot", framed([]), "12"],
    ["KV/Put", put(1_572_864), null],
  ] as const;
  const results = await Promise.all(cases.map(([method, body]) => grpc(method, body)));
  deepEqual(results.map(({ status }) => status), cases.map(([, , status]) => status));
  match(results[9].message ?? "", /ankylo backup/);
  ok(["3", "13"].includes((await grpc("KV/Txn", framed([nested]))).status ?? ""));
  const { bytes } = await grpc("KV/Range", framed([encodeMessage("RangeRequest", { key })]));
  equal(
    decodeMessage<Json>("RangeResponse", bytes.subarray(5), false).kvs[0].value.length,
    1_572_864,
  );

  for (const body of ["{", "[]", '{"key":"!"}', '{"key":"aw==","sort_order":"UP"}']) {
    equal((await etcd.call("kv/range", body)).code, 3, body);
  }
  equal((await etcd.call("kv/txn", { success: [{}] })).code, 3);
  // These are refused before they are decoded: the last compare of each is malformed.
  const compares = new Uint8Array(1_000_001).map((_, at) => at % 2 === 0 ? 0x0a : 0);
  match((await grpc("KV/Txn", framed([compares]))).message ?? "", /too many operations/);
  match(
    (await etcd.call("kv/txn", `{"compare":[${"{},".repeat(300_000)}`)).message,
    /too many operations/,
  );
  const many = Array.from({ length: 1_025 }, () => ({ request_range: { key: "k" } }));
  match((await etcd.call("kv/txn", { success: many })).message, /too many operations/);
});

Deno.test("etcd: a token is limited to its prefixes and leases, and revocation ends its watch", async () => {
  await using nodes = new Nodes();
  const { node, root, etcd } = await start(nodes);
  const body = { name: "app", rights: [{ prefix: "app/", can: "write" }] };
  const { token: password, id } = await root.http("POST /v1/admin/tokens", { body });
  const stranger = new Gateway(node.etcdUrl);
  match((await stranger.call("kv/range", { key: "app/a" })).message, /user name is empty/);
  match(
    (await stranger.call("auth/authenticate", { password: "wrong" })).message,
    /authentication failed/,
  );
  deepEqual((await stranger.call("cluster/member/list")).members[0].clientURLs, [node.etcdUrl]);
  const app = new Gateway(
    node.etcdUrl,
    (await stranger.call("auth/authenticate", { password })).token,
  );
  const revision = await app.put("app/a");
  const { ID } = await etcd.call("lease/grant", { TTL: 60 });
  for (
    const [path, request] of [
      ["kv/range", { key: "app/", range_end: "\0" }],
      ["kv/deleterange", prefix("a")],
      ["kv/txn", { compare: [{ key: "other" }] }],
      ["kv/txn", { failure: [{ request_txn: { failure: [{ request_put: { key: "other" } }] } }] }],
      ["kv/compaction", { revision }],
      ["kv/put", { key: "app/b", lease: ID }],
      ["lease/revoke", { ID }],
    ] as const
  ) deepEqual(await app.call(path, request), denied, path);
  equal((await app.call("lease/leases")).leases, undefined);
  const own = await app.call("lease/grant", { TTL: 60 });
  await using renewals = await app.stream("lease/keepalive", { ID }, { ID: own.ID });
  deepEqual([(await renewals.next()).TTL, (await renewals.next()).TTL].sort(), ["60", undefined]);

  await using watch = await app.stream(
    "watch",
    { create_request: { key: "other" } },
    { create_request: prefix("app/") },
  );
  match((await watch.next()).cancel_reason, /permission denied/);
  equal((await watch.next()).created, true);
  await root.http(`DELETE /v1/admin/tokens/${id}`);
  await rejects(watch.next());
  equal((await app.call("kv/range", { key: "app/a" })).code, 16);
});

Deno.test("etcd: over a quota or on a full disk, puts fail, while deletes and leases can end", async () => {
  await using nodes = new Nodes();
  const { node, root, etcd } = await start(nodes, { shards: "1" });
  const { ID } = await etcd.call("lease/grant", { TTL: 60 });
  for (const key of ["q/a", "q/b"]) await etcd.put(key);
  await etcd.put("leased", "v", { lease: ID });
  const untilRefused = (key: string) =>
    until(async () => (await etcd.call("kv/put", { key })).message === noSpace.message);
  await root.http("PUT /v1/admin/quotas?prefix=q/", { body: { bytes: "1B" } });
  await untilRefused("q/a");
  equal((await etcd.call("kv/deleterange", { key: "q/a" })).deleted, "1");

  node.disk.isFull = true;
  await untilRefused("other");
  deepEqual(await etcd.call("lease/grant", { TTL: 60 }), noSpace);
  await using renewal = await etcd.stream("lease/keepalive", { ID });
  equal((await renewal.next()).TTL, "60");
  const txn = {
    compare: [{ key: "q/b", target: "VALUE", value: "v" }],
    success: [{ request_delete_range: { key: "q/b" } }],
  };
  equal((await etcd.call("kv/txn", txn)).succeeded, true);
  ok((await etcd.call("lease/revoke", { ID })).header);
  deepEqual([await etcd.counters("leased"), await etcd.counters("q/b")], [[], []]);
});

Deno.test("etcd: a watch sees expiries and prefix deletes, and must list again after a drop", async () => {
  await using nodes = new Nodes();
  const { root, etcd } = await start(nodes);
  await root.cli(["partition", "set", "p/", "--by", "segment"]);
  await using watch = await etcd.stream("watch", { create_request: prefix("p/") });
  await watch.next();
  const events: string[] = [];
  const take = async (count: number) => {
    while (events.length < count) {
      for (const { type = "PUT", kv } of (await watch.next()).events) {
        events.push(`${type} ${kv.key}`);
      }
    }
    return events.splice(0);
  };
  await root.http("PUT /v1/kv/p/a/ttl?ttl=50ms", { body: 1 });
  deepEqual(await take(2), ["PUT p/a/ttl", "DELETE p/a/ttl"]);
  await etcd.put("p/a/1");
  await root.cli(["del", "--prefix", "p/a/", "--yes"]);
  await etcd.put("p/b/1");
  deepEqual(await take(3), ["PUT p/a/1", "DELETE p/a/1", "PUT p/b/1"]);
  await root.cli(["partition", "drop", "p/", "b", "--yes"]);
  const { canceled, compact_revision } = await watch.next();
  deepEqual([canceled, await watch.next()], [true, undefined]);

  await using again = await etcd.stream("watch", {
    create_request: { ...prefix("p/"), start_revision: compact_revision },
  });
  await again.next();
  await etcd.put("p/c/1");
  equal((await again.next()).events[0].kv.key, "p/c/1");
});

Deno.test("etcd: a progress report follows all earlier events of the stream's watches", async () => {
  await using nodes = new Nodes();
  const { etcd } = await start(nodes);
  const start_revision = await etcd.put("w/0");
  for (let at = 1; at < 5; at++) await etcd.put(`w/${at}`);
  const last = await etcd.put("elsewhere");
  const watches = [{ ...prefix("w/"), start_revision }, { key: "quiet" }].map((create_request) => ({
    create_request,
  }));
  await using stream = await etcd.stream("watch", ...watches, { progress_request: {} });
  let [count, response] = [0, await stream.next()];
  for (; response.watch_id !== "-1"; response = await stream.next()) {
    count += response.events?.length ?? 0;
  }
  ok(Number(response.header.revision) >= last);
  equal(count, 5);
});

Deno.test("etcd: a lease can be granted again, and the native API shows and grants it", async () => {
  await using nodes = new Nodes();
  const { root, etcd } = await start(nodes);
  const grant = () => root.http("POST /v1/leases", { body: { ttl: "48h", etcdId: "-5" } });
  const { id } = await grant();
  await rejects(grant(), /lease_exists/);
  await rejects(root.http("POST /v1/leases", { body: { ttl: "48h" } }), /invalid_request/);
  await rejects(
    root.http("POST /v1/leases", { body: { ttl: "1h", etcdId: "9223372036854775808" } }),
    /invalid_request/,
  );
  await etcd.put("old", "v", { lease: "-5" });
  const { etcdId, keys, grantedAt } = await root.http(`GET /v1/leases/${id}`);
  deepEqual([etcdId, keys, grantedAt], ["-5", ["old"], undefined]);
  await etcd.call("lease/revoke", { ID: "-5" });
  equal((await etcd.call("lease/grant", { ID: "-5", TTL: 1 })).ID, "-5");
  deepEqual(await etcd.counters("old"), []);
  await until(async () => (await etcd.call("lease/timetolive", { ID: "-5" })).TTL === "-1");
});

Deno.test("etcd: a restore keeps counters and leases, raises revisions, and cancels later watches", async () => {
  await using nodes = new Nodes();
  const archive = `file://${nodes.newPath()}`;
  const { root, etcd } = await start(nodes, { archive });
  await etcd.call("lease/grant", { ID: 7, TTL: 60 });
  const created = await etcd.put("a");
  await etcd.put("a", "v", { lease: 7 });
  await root.cli(["restore-point", "create", "kept"]);
  const lost = await etcd.put("a");
  const dataDir = nodes.newPath();
  await root.cli(["restore", "--from", archive, "--to", "kept", "--data-dir", dataDir]);

  const { etcd: restored } = await start(nodes, { dataDir });
  deepEqual(await restored.counters("a"), [created, 2]);
  ok(Number((await restored.call("kv/range", { key: "a" })).header.revision) > lost);
  deepEqual(await restored.call("kv/range", { key: "a", revision: lost }), compacted);
  await using watch = await restored.stream("watch", {
    create_request: { key: "a", start_revision: lost + 1 },
  });
  await watch.next();
  ok(Number((await watch.next()).compact_revision) > lost + 1);
  await restored.call("lease/revoke", { ID: 7 });
  deepEqual(await restored.counters("a"), []);
  ok(await restored.put("a") > lost);
});

Deno.test("etcd: a promotion raises revisions, and cancels a watch that saw lost writes", {
  ignore: !isSweep,
}, async () => {
  await using nodes = new Nodes();
  const archive = `file://${nodes.newPath()}`;
  const { root, etcd } = await start(nodes, { archive });
  const created = await etcd.put("a");
  await root.cli(["restore-point", "create", "kept"]);
  const standby = await start(nodes, { follow: archive });
  await until(async () =>
    (await standby.etcd.call("kv/range", { key: "a", serializable: true })).count === "1"
  );
  await standby.root.cli(["standby", "pause"]);
  const lost = await etcd.put("a");
  ok((await standby.etcd.call("kv/put", { key: "a" })).code > 0);
  await standby.root.cli(["promote-standby", "--force"]);

  deepEqual(await standby.etcd.counters("a"), [created, 1]);
  ok(await standby.etcd.put("b") > lost);
  await using watch = await standby.etcd.stream("watch", {
    create_request: { key: "a", start_revision: lost + 1 },
  });
  await watch.next();
  ok(Number((await watch.next()).compact_revision) > lost + 1);
});

Deno.test("etcd: a link carries values without their counters, and refuses leases", async () => {
  await using nodes = new Nodes();
  const [east, west] = [await start(nodes, { shards: "1" }), await start(nodes, { shards: "1" })];
  const created = await east.etcd.put("l/a", "1");
  await east.etcd.put("l/a", "2");
  const body = { url: west.root.url, as: "east", token: rootToken, prefixes: ["l/"] };
  await east.root.http("PUT /v1/admin/links/west", { body });
  for (const value of ["2", "3"]) {
    await until(async () =>
      (await west.etcd.call("kv/range", { key: "l/a" })).kvs?.[0].value === value
    );
    equal((await west.etcd.counters("l/a"))[1], 1);
    await east.etcd.put("l/a", "3");
  }
  deepEqual(await east.etcd.counters("l/a"), [created, 4]);
  const txn = (key: string, result: string, version: number) => ({
    compare: [{ key, target: "VERSION", result, version }],
    success: [{ request_put: { key: "won" } }],
  });
  for (
    const swap of [txn("l/a", "EQUAL", 1), { success: [{ request_txn: txn("l/a", "LESS", 2) }] }]
  ) {
    match((await west.etcd.call("kv/txn", swap)).message, /compare mod_revision/);
  }
  for (const test of [txn("l/a", "GREATER", 0), txn("l/new", "LESS", 1), txn("won", "EQUAL", 2)]) {
    equal((await west.etcd.call("kv/txn", test)).succeeded, true);
  }
  const { ID } = await east.etcd.call("lease/grant", { TTL: 60 });
  match((await east.etcd.call("kv/put", { key: "l/b", lease: ID })).message, /do not cross links/);
});

Deno.test("etcd: the member list has a node as soon as it serves, and omits one without the port", {
  ignore: !isSweep,
}, async () => {
  await using nodes = new Nodes();
  const clusterSecretFile = nodes.newPath();
  await Deno.writeTextFile(clusterSecretFile, "the-cluster-secret-of-the-test", { mode: 0o600 });
  const flags = { clusterSecretFile, peerListen: "127.0.0.1:0" };
  const first = await start(nodes, flags);
  const [{ peerAddress: join }] = (await first.root.http("GET /v1/cluster")).members;
  const urls = async () =>
    (await first.etcd.call("cluster/member/list")).members.flatMap((one: Json) => one.clientURLs);
  const second = await start(nodes, { ...flags, name: "second", join });
  deepEqual(await urls(), [first.node.etcdUrl, second.node.etcdUrl]);
  await nodes.start({ ...flags, name: "third", join });
  deepEqual(await urls(), [first.node.etcdUrl, second.node.etcdUrl]);
});

Deno.test("etcd: a watch can follow the list of a new, empty database", async () => {
  await using nodes = new Nodes();
  const { etcd } = await start(nodes, { shards: "1" });
  const revision = Number((await etcd.call("kv/range", prefix("k/"))).header.revision);
  await etcd.put("k/1");
  const create_request = { ...prefix("k/"), start_revision: revision + 1 };
  await using watch = await etcd.stream("watch", { create_request });
  await watch.next();
  equal((await watch.next()).events[0].kv.key, "k/1");
});

import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { keyRoutes } from "../../../../server/api/routes/keys/key.ts";
import { emptyAccess, withAccess } from "../../../../sharding/cluster/state/access_state.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { Audited } from "./audit_fixture.ts";
import { grant } from "./made_tokens.ts";

const tokens = [{ name: "root", token: "root-secret" }];
const root = { authorization: "Bearer root-secret" };
const address = "10.0.0.7";

for (
  const [auditLevel, want] of [
    ["off", ""],
    ["admin", "setRetention getKey"],
    ["writes", "putKey setRetention getKey"],
    ["all", "putKey getKey runBatch getOverview setRetention getKey"],
  ] as const
) {
  Deno.test(`Audit at the level ${auditLevel} has lines for: ${want}`, async () => {
    const audited = new Audited({ tokens, auditLevel });
    const { send, post } = audited.app;
    await send("PUT", "/v1/kv/a", { headers: root, body: "1" });
    await send("GET", "/v1/kv/none", { headers: root });
    await post("/v1/batch", { operations: [{ op: "get", key: "a" }] }, root);
    await send("GET", "/v1/overview", { headers: root });
    await send("GET", "/livez");
    await send("PUT", "/v1/admin/retention?prefix=a", { headers: root, body: '{"versions":2}' });
    await send("GET", "/v1/kv/a");
    await audited.close();
    equal(audited.lines().map(({ operation }) => operation).join(" "), want);
  });
}

// Guarantee: SEC-4
Deno.test("Audit names keys, ranges and terms, and no value or secret", async () => {
  const audited = new Audited({ tokens, auditLevel: "all" });
  const { send, post, cluster } = audited.app;
  const shop = await grant(cluster, { name: "shop" }, { "a/": "write" });
  const set = (key: string) => ({ op: "set", key, value: "SECRET" });
  await send("PUT", "/v1/kv/a/%0A%22%E2%80%A8", { headers: shop, body: "SECRET" });
  await send("PUT", "/v1/kv/%FF", { headers: { ...shop, "x-request-id": '"}' }, body: "SECRET" });
  await send("GET", "/v1/kv/b?token=SECRET", { headers: { authorization: "Bearer SECRET" } });
  await send("GET", "/v1/kv?prefix=a/&where=pin=SECRET", { headers: shop });
  await send("DELETE", "/v1/kv?start=a/1&end=a/2", { headers: shop });
  await post("/v1/txn", { mutations: [set("a/1")], reads: [{ key: "a/2" }] }, shop);
  await post("/v1/batch", { operations: [set("a/1"), set("b"), { op: "get", key: "a/2" }] }, shop);
  await send("POST", "/v1/queue/a/jobs", { headers: shop, body: "SECRET" });
  await post("/v1/admin/cluster/remove", { name: "n2", force: true }, root);
  await post("/v1/admin/standby", { from: "s3://key:SECRET@bucket?SECRET" }, root);
  const link = JSON.stringify({ url: "https://peer:1", token: "SECRET", prefixes: ["a/"] });
  await send("PUT", "/v1/admin/links/west", { headers: root, body: link });
  await send("DELETE", "/v1/admin/tokens/ank_1_SECRET", { headers: root });
  const rights = [{ prefix: "a/", can: "read" }];
  const made = await (await post("/v1/admin/tokens", { name: "new", rights }, root)).json();
  await audited.close();
  const text = audited.text(audited.paths[0]);
  doesNotMatch(text, new RegExp(`SECRET|secret|\u2028|${made.token.slice(-20)}`));
  match(text, /^\{"time":"2026-[^"]+Z","token":"shop","address":"10.0.0.7","operation":"putKey",/);
  match(text, /"status":403,"requestId":"\\"\}"\}\n/);
  const lines = audited.lines().map(({ address: _, operation: __, ...rest }) => rest);
  const [token, status] = ["shop", 200];
  deepEqual(lines.slice(0, 9), [
    { token, key: 'a/\n"\u2028', status },
    { token, keyBase64: "/w==", code: "forbidden", needs: "write", status: 403 },
    { token: null, key: "b", code: "unauthorized", status: 401 },
    { token, prefix: "a/", status },
    { token, start: "a/1", end: "a/2", status },
    { token, keys: ["a/1"], reads: ["a/2"], status },
    { token, keys: ["a/1"], reads: ["a/2"], refused: [{ key: "b", status: 403 }], status },
    { token, queue: "a/jobs", status },
    { token: "root", about: { verb: "remove", name: "n2", force: true }, status },
  ]);
  deepEqual(lines.at(-1), { token: "root", about: { name: "new", rights, id: made.id }, status });
  equal(lines.length, 13);
});

Deno.test("Audit names the items that a take acknowledges, which needs the right to write", async () => {
  const audited = new Audited({ tokens, auditLevel: "writes" });
  const headers = await grant(
    audited.app.cluster,
    { name: "shop" },
    { "a/": "write", "b/": "read" },
  );
  const id = "0006639c134632d0-3c58b014-01";
  for (const queue of "ab") {
    await audited.app.send("POST", `/v1/queue/${queue}/take?ack=${id}`, { headers });
  }
  await audited.app.send("POST", "/v1/queue/a/take?ack=SECRET");
  await audited.close();
  deepEqual(audited.lines().map(({ status, about }) => [status, about]), [
    [200, { ack: [id] }],
    [403, { ack: [id] }],
    [401, { ack: [] }],
  ]);
});

Deno.test("Audit asks for the address of a write once, at its beginning, and not for that of a read", async () => {
  const audited = new Audited({ auditLevel: "writes" });
  // The request statistics ask for the address of the requests that they sample.
  audited.app.server.hotKeys.weightOf = () => 0;
  let askedCount = 0;
  const connection = {
    get remoteAddr() {
      askedCount++;
      return { hostname: address };
    },
  };
  for (const method of ["GET", "DELETE"]) {
    const [route] = keyRoutes.filter((route) => route.method === method);
    const request = new Request("http://localhost/v1/kv/a", { method });
    const answering = audited.app.server.serve(route, request, connection);
    equal(askedCount, method === "GET" ? 0 : 1);
    await (await answering).bytes();
  }
  await audited.close();
  deepEqual([askedCount, audited.lines().map((line) => line.address)], [1, [address]]);
});

Deno.test("Audit tells of the refused part of a batch at the level admin, and bounds its lists", async () => {
  const audited = new Audited({ tokens });
  const shop = await grant(audited.app.cluster, { name: "shop" }, { "a/": "write" });
  const allowed = Array.from(
    { length: 20 },
    (_, n) => ({ op: "delete", key: `a/${n}`.padEnd(2_000) }),
  );
  await audited.app.post("/v1/batch", { operations: allowed }, shop);
  await audited.app.post("/v1/batch", { operations: [...allowed, { op: "get", key: "b" }] }, shop);
  await audited.close();
  deepEqual(
    audited.lines().map(({ refused, keysLeftOut }) => ({ refused, keysLeftOut })),
    [{ refused: [{ key: "b", status: 403 }], keysLeftOut: 11 }],
  );
});

Deno.test("Audit has the true status of a call of Deno KV whose answer begins before its work", async () => {
  const audited = new Audited({ tokens, auditLevel: "writes" });
  const reader = await grant(audited.app.cluster, { name: "reader" }, { "": "read" });
  const value = message([1, new Uint8Array(2_000)], [2, 3]);
  const body = message([2, message([1, textKey("a")], [2, value], [3, 1])]);
  for (const token of [root, reader]) {
    const headers = { ...token, "content-length": String(body.length) };
    const response = await audited.app.send("POST", "/v2/atomic_write", { headers, body });
    equal(response.status, 200);
    await response.bytes();
  }
  await audited.close();
  const lines = audited.lines().map((
    line,
  ) => [line.address, line.status, Object(line.keys).length]);
  deepEqual(lines, [[address, 200, 1], [address, 403, 1]]);
});

// Guarantee: SEC-4
Deno.test("Audit counts a flood of refusals in one line, and goes on hearing others", async () => {
  const audited = new Audited({ tokens, auditSizeBytesMax: 262_144 });
  const { send, post, cluster } = audited.app;
  const shop = await grant(cluster, { name: "shop" }, { "a/": "admin" });
  for (let count = 0; count < 100; count++) {
    await send("GET", "/v1/kv/a");
    await post("/v1/admin/tokens", {}, shop);
  }
  await send("GET", "/v1/kv/b", { headers: shop });
  for (let count = 0; count < 20; count++) await post("/v1/admin/tokens", {}, root);
  await audited.pass(11_000);
  const lines = audited.lines();
  for (const [tenant, status] of [[null, 401], ["shop", 400]]) {
    const told = lines.filter((line) => line.token === tenant && line.status === status).length;
    ok(told > 0 && told < 10);
    deepEqual(lines.filter((line) => line.tenant === tenant), [
      { event: "flood", tenant, status, count: 100 - told, addresses: [address] },
    ]);
  }
  equal(lines.filter(({ status }) => status === 403).length, 1);
  equal(lines.filter(({ token }) => token === "root").length, 20);
  audited.app.closing.abort();
  audited.app.clock.advance(86_400_000);
  await send("GET", "/v1/kv/again");
  await audited.close();
  equal(audited.lines().at(-1)?.key, "again");
});

Deno.test("Audit seals within a second, has the cluster keep that within a minute, and then rests", async () => {
  const audited = new Audited();
  const { clock, cluster } = audited.app;
  await audited.pass(100);
  const idleCount = clock.timerCount;
  ok(!audited.disk.exists("/data/audit"));
  await audited.order(2);
  await audited.pass(100);
  equal((await audited.verify()).unsealedCount, 2);
  await audited.pass(900);
  equal((await audited.verify()).sealedCount, 3);
  equal(cluster.access.seals.length, 0);
  await audited.pass(60_000);
  equal((await audited.verify()).vouchedLine, 3);
  equal(clock.timerCount, idleCount);
  const commandCount = cluster.commands.length;
  await audited.close();
  equal(cluster.commands.length, commandCount);
  equal(audited.disk.openFileCount, 0);
});

/** Returns a closed trail: the lines 1 to 3 and 5 to 7 are orders, 4 and 8 are seals. */
async function eightLines(): Promise<Audited> {
  const audited = new Audited();
  await audited.order(3);
  await audited.pass(1_000);
  await audited.order(3, 5);
  await audited.close();
  return audited;
}

const edits: Record<string, readonly [(lines: string[]) => unknown, string | undefined]> = {
  "nothing": [() => {}, undefined],
  "a changed line": [(lines) => lines[5] = lines[5].replace("n6", "n9"), "1:6"],
  "a line less": [(lines) => lines.splice(1, 1), "1:2"],
  "a line more": [(lines) => lines.splice(7, 0, lines[6]), "1:8"],
  "lines in another order": [(lines) => lines.splice(1, 2, lines[2], lines[1]), "1:2"],
  "a seal less": [(lines) => lines.splice(3, 1), "1:4"],
  "a changed seal": [(lines) => lines[7] = lines[7].replace("2026", "2025"), "1:5"],
  "a block less": [(lines) => lines.splice(0, 4), "1:1"],
  "an end that is cut off": [(lines) => lines.splice(4, 4), "1:5"],
  "a last seal less": [(lines) => lines.splice(7, 1), "1:5"],
};
for (const [name, [edit, want]] of Object.entries(edits)) {
  Deno.test(`verifyTrail() finds ${name}`, async () => {
    const audited = await eightLines();
    audited.edit(audited.paths[0], (text) => {
      const lines = text.split("\n");
      edit(lines);
      return lines.join("\n");
    });
    equal(await audited.misfit(), want);
  });
}

Deno.test("verifyTrail() finds a block of another trail, though it has a seal that fits", async () => {
  const [audited, other] = [await eightLines(), await eightLines()];
  const firstHalf = other.text(other.paths[0]).split("\n").slice(0, 4);
  audited.edit(audited.paths[0], (text) => [...firstHalf, ...text.split("\n").slice(4)].join("\n"));
  equal(await audited.misfit(), "1:5");
});

// Guarantee: SEC-4
Deno.test("SealKeeper does not let new seals cover up a trail that was written anew", async () => {
  const first = await eightLines();
  first.disk.remove(first.paths[0]);
  equal(await first.misfit(), "0:1");
  for (let round = 0; round < 2; round++) {
    const again = new Audited({}, first);
    await again.order(10);
    await again.close();
    equal(await again.misfit(), "1:1");
  }
  const seals = first.app.cluster.access.seals.map(({ line, isBroken }) => [line, isBroken]);
  deepEqual(seals, [[8, true], [22, undefined]]);
});

Deno.test("verifyTrail() tells a new folder from an old trail that a new member has cut", async () => {
  const first = await eightLines();
  first.edit(first.paths[0], (text) => text.split("\n").slice(0, 4).join("\n") + "\n");
  equal(await new Audited({}, first, 2).misfit(), "1:5");
  first.disk.remove(first.paths[0]);
  const fresh = new Audited({}, first, 2);
  await fresh.order(1);
  await fresh.close();
  const { problem, formerTrails } = await fresh.verify();
  deepEqual([problem, formerTrails], [null, [{ nodeId: 1, lineCount: 8 }]]);
});

Deno.test("withAccess() takes no seal from a node that is behind, and lets ended ones go", () => {
  const dayMicros = 86_400_000_000;
  let state = emptyAccess;
  const seal = (nodeId: number, day: number, after?: string) => {
    const seal = { node: "n", nodeId, trail: "t", line: 1, digest: "d" };
    const change = { step: "seal", seal, after, isBroken: false } as const;
    const next = withAccess(state, change, day * dayMicros, [1, nodeId]);
    if ("code" in next) return next.code;
    return (state = next).seals.map(({ nodeId }) => nodeId);
  };
  deepEqual([seal(1, 0), seal(1, 0), seal(2, 0)], [[1], "changing", [1, 2]]);
  deepEqual([seal(3, 50), seal(3, 79, "d"), seal(3, 80, "d")], [[1, 2, 3], [1, 2, 3], [1, 3]]);
  for (let nodeId = 4; nodeId < 300; nodeId++) seal(nodeId, 80);
  equal(state.seals.length, 258);
});

// Guarantee: SEC-4
Deno.test("AuditTrail seals what a crash has left, marks it, and covers a torn line", async () => {
  const first = new Audited();
  await first.order(1);
  await first.pass(1_000);
  await first.order(2, 2);
  await first.pass(100);
  first.edit(first.paths[0], (text) => `${text}{"time":"${"torn".repeat(200)}`);
  const { problem, unsealedCount } = await first.verify();
  deepEqual([problem, unsealedCount], [null, 2]);
  const second = new Audited({}, first);
  await second.pass(100);
  deepEqual(second.lines().at(-1), { event: "recovered", unsealed: 2, tornBytes: 809 });
  await second.order(1, 4);
  await second.close();
  equal(second.lines().length, 5);
  deepEqual([await second.misfit(), (await second.verify()).vouchedLine], [undefined, 8]);
});

for (const fault of ["write", "sync"] as const) {
  Deno.test(`AuditTrail counts the lines that it loses while each ${fault} fails, and goes on`, async () => {
    const audited = new Audited();
    audited.disk.fault = fault;
    await audited.order(2);
    await audited.pass(1_000);
    await audited.order(5, 3);
    await audited.pass(3_000);
    match(await (await audited.app.send("GET", "/metrics")).text(), /_audit_lost_lines_total 5\n/);
    audited.disk.fault = undefined;
    await audited.pass(1_100);
    await audited.order(1, 8);
    await audited.close();
    const names = audited.lines().map(({ about, count }) => count ?? Object(about).name);
    deepEqual(names, ["n1", "n2", 5, "n8"]);
    equal(await audited.misfit(), undefined);
    deepEqual(audited.app.lines.map(({ event }) => event), ["audit_failed", "audit_resumed"]);
    deepEqual(audited.app.fatal, []);
  });
}

Deno.test("Audit leaves the last room on a disk to deletes: lines of reads are lost", async () => {
  const audited = new Audited({ auditLevel: "all" });
  Object.assign(audited.node, { shortage: "the log" });
  await audited.app.send("GET", "/v1/kv/a");
  await audited.app.send("DELETE", "/v1/kv/a");
  await audited.close();
  deepEqual(audited.lines().map(({ event, operation }) => event ?? operation), [
    "lost",
    "deleteKey",
  ]);
});

// Guarantee: SEC-4
Deno.test("AuditTrail drops the oldest files, and nobody else can", async () => {
  const auditSizeBytesMax = 65_536;
  let audited = new Audited({ auditSizeBytesMax });
  for (let round = 0; round < 8; round++) {
    if (round === 4) audited = new Audited({ auditSizeBytesMax }, audited);
    await audited.order(100, round * 100);
    await audited.pass(1_000);
    ok(audited.paths.map((path) => audited.text(path)).join("").length <= auditSizeBytesMax);
    equal(await audited.misfit(), undefined);
  }
  const names = audited.lines().map(({ about }) => Object(about).name);
  ok(names.length > 200 && names.length < 500);
  deepEqual(names, names.map((_, place) => `n${800 - names.length + place}`));
  const [oldest, second, third, fourth] = audited.paths;
  const placeOf = (path: string) => `${parseInt(path.slice(-22))}:1`;
  audited.disk.remove(third);
  equal(await audited.misfit(), placeOf(fourth));
  for (const path of [oldest, second]) audited.disk.remove(path);
  await audited.order(30);
  await audited.close();
  equal(await audited.misfit(), placeOf(fourth));
});

/** Returns a node whose trail has several files. */
async function severalFiles(): Promise<Audited> {
  const audited = new Audited({ auditSizeBytesMax: 65_536 });
  await audited.order(100);
  await audited.close();
  equal(await audited.misfit(), undefined);
  return audited;
}

Deno.test("verifyTrail() finds an empty file in the place of the oldest ones", async () => {
  const audited = await severalFiles();
  audited.disk.remove(audited.paths[1]);
  audited.edit(audited.paths[0], () => "");
  equal(await audited.misfit(), "1:1");
});

Deno.test("verifyTrail() tells a link to nowhere from a file that the node drops meanwhile", async () => {
  const audited = await severalFiles();
  const { disk, paths: [oldest] } = audited;
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => open(path === oldest ? "/nowhere" : path, mode);
  equal(await audited.misfit(), "1:1");
  disk.open = (path, mode) => {
    if (path === oldest) disk.remove(path);
    return open(path, mode);
  };
  equal(await audited.misfit(), undefined);
});

Deno.test("SealKeeper sees no break where a smaller size drops the file with the cluster's seal", async () => {
  const first = new Audited();
  await first.order(100);
  await first.close();
  const second = new Audited({ auditSizeBytesMax: 16_384 }, first);
  await second.order(1);
  await second.pass(1_100);
  equal(second.lines().length, 1);
  equal(await second.misfit(), undefined);
  deepEqual(second.app.lines, []);
});

Deno.test("Audit names the token that somebody was not allowed to revoke", async () => {
  const audited = new Audited({ tokens });
  const { send, post, cluster } = audited.app;
  const rights = [{ prefix: "a/", can: "read" }];
  const { id } = await (await post("/v1/admin/tokens", { name: "new", rights }, root)).json();
  const headers = await grant(cluster, { name: "shop" }, { "b/": "write" });
  await send("DELETE", `/v1/admin/tokens/${id}`, { headers });
  await audited.close();
  const { status, about } = audited.lines()[1];
  deepEqual([status, about], [403, { id }]);
});

Deno.test("Audit and permissions read + in a query as the route does", async () => {
  const audited = new Audited({ tokens, auditLevel: "all" });
  const { send, cluster } = audited.app;
  const headers = await grant(cluster, { name: "shop" }, { "a b/": "write" });
  for (const prefix of ["a+b%2F", "a+b/"]) {
    await send("DELETE", `/v1/kv?prefix=${prefix}`, { headers });
  }
  await audited.close();
  const lines = audited.lines().map(({ prefix, status }) => [prefix, status]);
  deepEqual(lines, [["a b/", 200], ["a+b/", 403]]);
});

// Guarantee: SEC-4
Deno.test("Audit bounds what all tenants write together, and still hears a quiet one", async () => {
  const audited = new Audited({ tokens, auditSizeBytesMax: 262_144 });
  const { send, post, cluster } = audited.app;
  const [quiet, ...loud] = await Array.fromAsync(
    { length: 301 },
    (_, number) => grant(cluster, { name: `t${number}` }, { [`t/${number}/`]: "write" }),
  );
  await post("/v1/admin/tokens", {}, root);
  const roundCount = 7;
  for (let round = 0; round < roundCount; round++) {
    for (const headers of loud.slice(0, round === 0 ? 100 : undefined)) {
      await send("GET", "/v1/kv/a", { headers });
    }
    if (round === 0) {
      for (let count = 0; count < 500; count++) {
        await send("GET", "/v1/kv/a", { headers: loud[count % 100] });
      }
      await send("GET", "/v1/kv/quiet", { headers: quiet });
    }
    await audited.pass(11_000);
  }
  await audited.close();
  const lines = audited.lines();
  equal(lines[0].token, "root");
  equal(lines.filter(({ key }) => key === "quiet").length, 1);
  const floods = lines.filter(({ event }) => event === "flood");
  ok(floods.length <= 9 * roundCount, `${floods.length} floods`);
  const recordedCount = lines.filter(({ key }) => key === "a").length;
  ok(recordedCount < 300, `${recordedCount} records`);
  equal(floods.reduce((sum, { count }) => sum + Number(count), recordedCount), 2_400);
});

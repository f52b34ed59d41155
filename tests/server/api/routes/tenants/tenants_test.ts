import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { accessLimits } from "../../../../../server/node/mod.ts";
import { removalCountMax } from "../../../../../server/api/routes/tenants/removal_plan.ts";
import { parseVersionstamp } from "../../../../../server/formats/times.ts";
import { reshard } from "../../../../sharding/resharding/resharded_cluster.ts";
import { commit } from "../../../../sharding/router/placed_cluster.ts";
import { setLinks } from "../../../backup/linked_history.ts";
import { type Answered, eventsIn, hasTold } from "../../../requests/access/served_cluster.ts";
import { name, open, value } from "./tenant_cluster.ts";

Deno.test("an erasure leaves a tenant's data in no route and no file, or names what keeps it", async () => {
  await using all = await open();
  const { cluster, served, must, finish, erase, files } = all;
  await served.grant("a", { "t/a/": "write" });
  await served.grant("b", { "t/b/": "write" });
  await must("PUT /v1/admin/retention?prefix=t/*/audit/", { retention: "90d" });
  await must("PUT /v1/admin/retention?prefix=t/*/doc/", { versions: 3 });
  await must("PUT /v1/admin/retention?prefix=t/a/contract/", { retention: "30d" });
  await finish("PUT /v1/admin/indexes?prefix=t/&fields=mail", { unique: true });
  await finish("PUT /v1/admin/indexes?prefix=t/*/user/&fields=mail", { unique: true });
  await finish("PUT /v1/admin/indexes?prefix=t/a/doc/&fields=mail");
  const folders = ["audit", "doc", "contract", "user"];
  const first = (await must("PUT /v1/kv/t/b/doc/1", { mail: "first" })).body.versionstamp;
  for (const folder of folders) {
    for (const round of [1, 2]) {
      await must(`PUT /v1/kv/t/a/${folder}/${name}`, { mail: `${value}${folder}${round}` }, "a");
      await must(`PUT /v1/kv/t/b/${folder}/1`, { mail: `neighbor${folder}${round}` }, "b");
    }
  }
  const { id: lease } = (await must("POST /v1/leases", { ttl: "1h" }, "a")).body;
  await must(`PUT /v1/kv/t/a/lock/${name}?lease=${lease}`, value, "a");
  await must(`PUT /v1/kv/t/a/session/${name}?ttl=60s`, value, "a");
  await must("POST /v1/queue/t/a/mail", value, "a");
  const reading = { reads: [`t/a/user/${name}`], mutations: [{ op: "delete", key: "t/a/x" }] };
  const headers = { "idempotency-key": "once" };
  await served.send("a", { method: "POST", path: "/v1/txn", body: reading, headers });
  for (let count = 0; count < 100; count++) {
    await must(`GET /v1/kv/t/a/user/${name}`, undefined, "a");
  }
  await finish("POST /v1/admin/analyze", { prefix: "t/" });
  const last = (await must("PUT /v1/kv/t/b/last", 1)).body.versionstamp;

  const paths = [
    ...folders.map((folder) => `/v1/history/t/a/${folder}/${name}`),
    ...folders.map((folder) => `/v1/kv/t/a/${folder}/${name}?at=${last}`),
    `/v1/kv?prefix=t/a/&at=${last}`,
    `/v1/kv?prefix=t/&at=${last}&order=mail`,
    `/v1/undo/writes?prefix=t/a/user/&after=${first}`,
    `/v1/watch?prefix=t/a/user/&from=${first}`,
    "/v1/admin/statistics?prefix=t/",
    "/v1/hot",
  ];
  const showing = async (): Promise<string[]> => {
    const found = new Set<string>();
    for (const path of paths) {
      for (const node of cluster.members.keys()) {
        const isEnough = (text: string) => text.includes(value) || text.includes("event: reset");
        const { text } = await served.send("root", { path, node, isEnough });
        const markers = [value, "valueBase64", ...path === "/v1/hot" ? [name] : []];
        if (markers.some((marker) => text.includes(marker))) found.add(path);
      }
    }
    return [...found];
  };
  const neighbor = async () => {
    const histories = [];
    for (const folder of folders) {
      histories.push((await must(`GET /v1/history/t/b/${folder}/1`, undefined, "b")).body.versions);
    }
    const list = await must(`GET /v1/kv?prefix=t/b/user/&at=${last}`, undefined, "b");
    const path = `/v1/watch?prefix=t/b/user/&from=${first}`;
    const watch = await served.send("b", { path, isEnough: (text) => text.includes("user2") });
    return { histories, entries: list.body.entries, events: eventsIn(watch.text) };
  };
  deepEqual(await showing(), paths);
  ok(files(value).length > 0 && files(name).length > 0);
  const before = await neighbor();

  const everywhere = ["a", "b", "c"];
  deepEqual(await erase(), {
    claims: everywhere,
    expiries: everywhere,
    changeLog: everywhere,
    idempotencyRecords: everywhere,
    leases: everywhere,
  });
  deepEqual(await showing(), []);
  deepEqual(await neighbor(), before);

  await cluster.run(610_000);
  deepEqual(await erase(), {});
  deepEqual([...files(value), ...files(name)], []);
  equal((await must("GET /v1/history/t/b/doc/1")).body.versions.length, 3);
  equal((await must("GET /v1/history/t/b/audit/1")).body.versions.length, 2);

  // The next tenant of that name has an ordinary history, and can be watched.
  const from = (await must("PUT /v1/kv/t/a/user/1", 1)).body.versionstamp;
  const to = (await must("PUT /v1/kv/t/a/user/1", 2)).body.versionstamp;
  await cluster.run(30_000);
  await finish("POST /v1/admin/vacuum");
  equal((await must("GET /v1/history/t/a/user/1")).body.versions.length, 2);
  const path = `/v1/watch?prefix=t/a/user/&from=${from}`;
  const { text } = await served.send("root", { path, isEnough: (text) => hasTold(text, to) });
  equal(eventsIn(text).at(-1).value, 2);
});

Deno.test("an erasure names the pin, the node and the archive that keep a tenant's values", async () => {
  await using all = await open({ isArchiving: true });
  const { cluster, must, erase } = all;
  for (const key of ["1", "2"]) await must(`PUT /v1/kv/t/a/${key}`, value);
  const { cursor } = (await must("GET /v1/kv?prefix=t/a/&limit=1")).body;
  cluster.kill("c");
  await cluster.run(5_000);
  const { values, pin, node, raftLog, archive } = await erase();
  deepEqual([values, node, raftLog], [["a", "b"], ["c"], ["c is unreachable"]]);
  deepEqual([pin.length, archive.length], [1, 1]);
  ok((await must(`GET /v1/kv?prefix=t/a/&limit=1&cursor=${cursor}`)).text.includes(value));
});

Deno.test("an erasure still holds after a split and a restart", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, must, erase } = all;
  await must("PUT /v1/admin/retention?prefix=t/*/", { retention: "90d" });
  await must("PUT /v1/kv/t/b/1", "old");
  const at = parseVersionstamp((await must("PUT /v1/kv/t/a/1", value)).body.versionstamp);
  await must("PUT /v1/kv/t/b/1", "new");
  await erase();
  await reshard(cluster, { kind: "split", shard: 1 });
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  const { node: { database }, soon } = cluster.member();
  const read = (key: string) => cluster.world.scheduler.until(database.get(key, { ...soon, at }));
  await rejects(read("t/a/1"), { code: "version_vacuumed" });
  equal(new TextDecoder().decode((await read("t/b/1")).value?.bytes), '"old"');
});

Deno.test("a linked tenant is refused before its token is revoked", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, served, must } = all;
  await served.grant("a", { "l/a/": "write" });
  await commit(cluster, setLinks());
  const path = "/v1/admin/tenant?prefix=l/a/";
  equal((await served.send("root", { method: "DELETE", path })).body.reason, "linked");
  await must("GET /v1/token", undefined, "a");
});

Deno.test("a removal waits for a write that its tenant's token has in flight on another node", async () => {
  await using all = await open();
  const { cluster, served, must } = all;
  await served.grant("a", { "t/a/": "write" });
  const { node: { database }, clock } = cluster.member("b");
  const run = database.run.bind(database);
  const removing = Promise.withResolvers<Answered>();
  database.run = async (command, options) => {
    const path = "/v1/admin/tenant?prefix=t/a/";
    removing.resolve(served.start("root", { method: "DELETE", path }));
    await clock.sleep(2_000);
    return await run(command, options);
  };
  const write = { method: "PUT", path: "/v1/kv/t/a/late", body: 1, node: "b" };
  equal((await served.send("a", write)).status, 200);
  equal((await cluster.world.scheduler.until(removing.promise)).status, 200);
  deepEqual((await must("GET /v1/kv?prefix=t/")).body.entries, []);
});

Deno.test("a removal beyond the limit on drops changes nothing, and works after the retention period", async () => {
  await using all = await open({ names: ["a"] });
  const { cluster, served, must } = all;
  await served.grant("a", { "t/a/": "write" });
  // A drop counts once for each 64 bytes of its prefix.
  for (let count = 0; count < removalCountMax; count += 32) {
    const declaration = { action: "drop", prefix: `${count}`.padEnd(2_040, "/") } as const;
    const { node, soon } = cluster.member();
    await cluster.world.scheduler.until(node.database.run({ kind: "declare", declaration }, soon));
  }
  const { body } = await served.send("root", {
    method: "DELETE",
    path: "/v1/admin/tenant?prefix=t/a/",
  });
  deepEqual([body.reason, body.limit], ["too_many_drops", removalCountMax]);
  await must("PUT /v1/kv/t/a/1", 1, "a");
  await cluster.run(200_000);
  await must("DELETE /v1/admin/tenant?prefix=t/a/");
});

const signUp = {
  method: "POST",
  path: "/v1/admin/tokens",
  body: { name: "new", rights: [{ prefix: "t/a/", can: "write" }] },
};

for (const state of ["with a token", "without a token", "at the limit on tokens"]) {
  Deno.test(`no sign-up takes the name of an empty tenant ${state} before its drop`, async () => {
    await using all = await open({ names: ["a"] });
    const { cluster, served, must } = all;
    if (state !== "without a token") await served.grant("old", { "t/a/": "write" });
    await served.grant("service", { "t/": "create" });
    using limits = new DisposableStack();
    if (state === "at the limit on tokens") {
      limits.adopt({ ...accessLimits }, (before) => void Object.assign(accessLimits, before));
      Object.assign(accessLimits, { tokenCount: 2 });
      equal((await served.send("root", signUp)).body.reason, "too_many_tokens");
    }
    const { node: { database } } = cluster.member("a");
    const run = database.run.bind(database);
    const reasons: string[] = [];
    database.run = async (command, options) => {
      reasons.push((await served.start("service", signUp)).body.reason);
      return await run(command, options);
    };
    await must("DELETE /v1/admin/tenant?prefix=t/a/");
    database.run = run;
    deepEqual(reasons, ["tenant_exists"]);
    equal((await served.send("service", signUp)).status, 200);
  });
}

Deno.test("a removal revokes the token of a sign-up that came after its plan", async () => {
  await using all = await open({ names: ["a"] });
  const { served, must } = all;
  await served.grant("service", { "t/": "create" });
  const { node: { cluster } } = all.cluster.member("a");
  const run = cluster.run.bind(cluster);
  cluster.run = async (...args) => {
    cluster.run = run;
    equal((await served.start("service", signUp)).status, 200);
    return await run(...args);
  };
  const { tokens } = (await must("DELETE /v1/admin/tenant?prefix=t/a/")).body;
  deepEqual(tokens.map(({ name }: { name: string }) => name), ["new"]);
  deepEqual(cluster.access.tokens.all.map(({ name }) => name), ["service"]);
});

for (const overlaps of [false, true]) {
  const when = overlaps ? "while it runs" : "after it";
  Deno.test(`a removal that is repeated ${when} leaves no tenant without its writes`, async () => {
    await using all = await open({ names: ["a"] });
    const { cluster, served, must } = all;
    await served.grant("service", { "t/": "create" });
    const [method, path] = ["DELETE", "/v1/admin/tenant?prefix=t/a/"];
    let headers = {};
    const succeed = async (send: typeof served.send): Promise<void> => {
      equal((await send("root", { method, path })).status, 200);
      headers = { authorization: `Bearer ${(await send("service", signUp)).body.token}` };
      equal(
        (await send("", { method: "PUT", path: "/v1/kv/t/a/1", body: 1, headers })).status,
        200,
      );
    };
    const { node: { database } } = cluster.member("a");
    const run = database.run.bind(database);
    database.run = async (...args) => {
      database.run = run;
      if (overlaps) await succeed(served.start.bind(served));
      return await run(...args);
    };
    const { tokens } = (await must(`${method} ${path}`)).body;
    if (!overlaps) await succeed(served.send.bind(served));
    equal((await served.send("", { path: "/v1/kv/t/a/1", headers })).status, overlaps ? 401 : 200);
    deepEqual(tokens.map(({ name }: { name: string }) => name), overlaps ? ["new"] : []);
  });
}

Deno.test("no rule takes a mistyped wildcard literally", async () => {
  await using all = await open({ names: ["a"] });
  const rules = { "indexes?fields=a&": {}, "quotas?": { bytes: 1 }, "retention?": { versions: 1 } };
  for (const [route, body] of Object.entries(rules)) {
    for (const prefix of ["t/*", "*", "t:*", "t:*:user:", "t:*/", "t/*/*/", "t/*/user/*"]) {
      const path = `/v1/admin/${route}prefix=${prefix}`;
      const answer = await all.served.send("root", { method: "PUT", path, body });
      deepEqual([path, answer.status, answer.body.parameter], [path, 400, "prefix"]);
    }
    await all.must(`PUT /v1/admin/${route}prefix=t/a*/`, body);
  }
});

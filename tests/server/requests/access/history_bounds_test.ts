/**
 * A token reads nothing that was removed before it was issued.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { parseVersionstamp } from "../../../../server/formats/times.ts";
import { Caller } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { placedCluster, unplacedCluster } from "../../../sharding/router/placed_cluster.ts";
import { ConflictingCluster } from "../../../support/sharding/conflicting_cluster.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { isSweep } from "../../../support/share.ts";
import { fromJson, prefix, toJson } from "../../api/etcd/gateway_client.ts";
import { SimPort } from "../../api/etcd/sim_port.ts";
import { eventsIn, hasTold } from "./served_cluster.ts";
import { type Grants, type Holder, rootOf, tokenBody } from "./tenant_fixture.ts";

const shop = { "t/shop/": "admin" } as const;
const secret = { text: "OLD", n: 7_001 };
/** The predecessor's values and key names, also in Base64. */
const traces = new RegExp(
  ["OLD", "7001", "hidden", btoa(JSON.stringify(secret)), btoa("t/shop/hidden/1")].join("|"),
);

/** The ways in which a name comes to a new tenant. Each takes the old tenant, and returns the new one. */
const successions: Record<string, (root: Holder, old: Holder) => Promise<Holder>> = {
  "a drop": async (root) => {
    await root.drop("t/", "shop");
    return await root.issue("new", shop);
  },
  "a drop, from the old token": async (root, old) => {
    await root.drop("t/", "shop");
    return await old.issue("new", shop);
  },
  "a drop, with a token of release 0.6.0": async (root) => {
    await root.drop("t/", "shop");
    return await issueAsEarlierRelease(root);
  },
  "a sign-up after a range delete": async (root, old) => {
    await old.must("DELETE /v1/kv?prefix=t/shop/");
    await root.must(`DELETE /v1/admin/tokens/${old.id}`);
    return await (await root.issue("signup", { "t/": "create" })).issue("new", shop);
  },
  "a sign-up, from the first token": async (root, old) =>
    await (await successions["a sign-up after a range delete"](root, old)).issue("child", shop),
};

/** Issues a token without recorded bounds, on a node whose time may be ahead. */
function issueAsEarlierRelease(root: Holder, aheadMicros = 0): Promise<Holder> {
  const { cluster } = root.served.cluster.member().node;
  const run = cluster.run.bind(cluster);
  cluster.run = (command, options) => {
    if (command.kind !== "access" || command.change.step !== "create") return run(command, options);
    cluster.run = run;
    const { lastDropVersion: _, ...made } = command.change.token;
    const token = { ...made, createdAtMicros: made.createdAtMicros + aheadMicros };
    return run({ kind: "access", change: { step: "create", token } }, options);
  };
  return root.issue("new", shop);
}

/** Writes the predecessor's keys. Returns a versionstamp before them, and one after. */
async function fill(old: Holder): Promise<[string, string]> {
  const before = await old.put("t/shop/bank", 0);
  const keys = ["t/shop/bank", "t/shop/hidden/1", "t/shop/hidden/2"];
  const mutations = keys.map((key) => ({ op: "set", key, value: secret }));
  return [before, (await old.must("POST /v1/txn", { mutations })).versionstamp];
}

for (const [name, succeed] of Object.entries(successions)) {
  Deno.test(`no route shows the predecessor after ${name}`, async () => {
    await using root = rootOf(name === "a drop" ? await placedCluster() : await loneNode(2));
    const old = await root.issue("old", shop);
    const [before, at] = await fill(old);
    const list = "GET /v1/kv?prefix=t/shop/";
    const cursors = await Array.fromAsync(
      ["&limit=1", "&limit=1&order=n", "&limit=1&where=n>0"],
      async (query) => `GET /v1/kv?cursor=${(await old.must(list + query)).cursor}`,
    );
    const next = await succeed(root, old);
    const own = await next.put("t/shop/bank", "first");
    const last = await next.put("t/shop/bank", "second");
    const lines = [
      `GET /v1/kv/t/shop/bank?at=${at}`,
      ...["", "&reverse", "&where=n>0", "&order=n", "&max=n", "&delimiter=/", "&keys_only"]
        .map((query) => `${list}&at=${at}${query}`),
      `GET /v1/kv?at=${at}`,
      ...cursors,
      "GET /v1/history/t/shop/bank",
      `GET /v1/history/t/shop/bank?cursor=${own}`,
      `GET /v1/undo/writes?prefix=t/shop/&after=${before}`,
      `GET /v1/watch?prefix=t/shop/&from=${before}&prev`,
      `GET /v1/watch?key=t/shop/bank&initial&at=${at}`,
    ];
    const requests: { line: string; headers: Record<string, string> }[] = [
      ...lines.map((line) => ({ line, headers: {} })),
      { line: `${list}&at=${at}`, headers: { accept: "application/x-ndjson" } },
      { line: `${list}&at=${at}&where=n>0`, headers: { accept: "application/x-ndjson" } },
      { line: "GET /v1/watch?prefix=t/", headers: { "last-event-id": before } },
    ];
    for (const { line, headers } of requests) {
      const rest = { headers, isEnough: (text: string) => hasTold(text, last) };
      match((await root.send(line, undefined, rest)).text, traces, line);
      const { text, status } = await next.send(line, undefined, rest);
      doesNotMatch(text, traces, line);
      ok([200, 404, 410].includes(status), `${line}: ${text}`);
    }
    const count = await next.send(`${list}&at=${at}&count_only`);
    ok(count.body.code === "version_vacuumed" || count.body.count === 0, count.text);
    const commits = await next.send(`GET /v1/undo/transactions?after=${before}`);
    deepEqual(commits.body.transactions ?? [], []);
    equal((await next.send("GET /v1/history/t/shop/hidden/1")).status, 404);

    // These show only whether a key existed.
    const probes: ((key: string) => Promise<{ readonly status: number }>)[] = [
      (key) => next.send(`GET /v1/kv/${key}?wait=0s&after=${at}`),
      (key) => next.send(`POST /v1/history/${key}`, { revertTo: at }),
      (key) => next.send("POST /v1/txn", { checks: [{ prefix: key, unchangedSince: before }] }),
    ];
    for (const probe of probes) {
      const { status } = await probe("t/shop/never");
      equal((await probe("t/shop/hidden/1")).status, status, String(probe));
    }
    equal((await next.send("GET /v1/kv/t/shop/hidden/1")).status, 404);

    // Its own history is complete.
    const { versions } = await next.must("GET /v1/history/t/shop/bank");
    deepEqual(versions.map(({ value }: { value: string }) => value), ["second", "first"]);
    equal(await next.must(`GET /v1/kv/t/shop/bank?at=${own}`), "first");
    await next.must("POST /v1/history/t/shop/bank", { revertTo: own });
  });

  Deno.test(`no statistic names the predecessor's keys or queues after ${name}`, async () => {
    await using root = rootOf(await loneNode(), { isMetricsOpen: false });
    const old = await root.issue("old", shop);
    const use = async (holder: Holder, word: string): Promise<void> => {
      await holder.send(`POST /v1/queue/t/shop/${word}/take`);
      const checks = [{ key: `t/shop/${word}/1`, versionstamp: await holder.put("t/shop/a", 1) }];
      for (let count = 0; count < 3; count++) await holder.send("POST /v1/txn", { checks });
    };
    await use(old, "hidden");
    const next = await succeed(root, old);
    const lines = ["GET /v1/hot", "GET /v1/queues", "GET /metrics"];
    const shown = (holder: Holder, word: string): Promise<boolean[]> =>
      Array.fromAsync(lines, async (line) => (await holder.send(line)).text.includes(word));
    deepEqual(await shown(root, "t/shop/hidden"), [true, true, true]);
    deepEqual(await shown(next, "t/shop/hidden"), [false, false, false]);
    await root.served.cluster.run(31_000);
    await use(next, "own");
    deepEqual(await shown(next, "t/shop/hidden"), [false, false, false]);
    deepEqual(await shown(next, "t/shop/own"), [true, true, true]);
  });

  Deno.test(`etcd's revisions show no predecessor after ${name}`, async () => {
    await using root = rootOf(await loneNode(2));
    const old = await root.issue("old", shop);
    const [before, revision] = (await fill(old)).map(parseVersionstamp);
    const next = await succeed(root, old);
    await next.put("t/shop/bank", "own");
    const member = root.served.cluster.member();
    const port = new SimPort(member, { tokens: [{ name: "root", token: root.secret }] });
    const textOf = async (holder: Holder, path: string, body: object): Promise<string> => {
      const response = await port.post(`/v3/${path}`, toJson(body), holder.headers);
      let text = "";
      for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        text += part.trim().split("\n").map((line) => Deno.inspect(fromJson(line), { depth: 9 }));
        if (/own|canceled/.test(text)) break;
      }
      return text;
    };
    const range = { ...prefix("t/shop/"), revision };
    const calls = {
      "kv/range": range,
      "kv/txn": { success: [{ request_range: range }] },
      "watch": { create_request: { ...prefix("t/shop/"), start_revision: before, prev_kv: true } },
    };
    for (const [path, body] of Object.entries(calls)) {
      match(await member.scheduler.until(textOf(root, path, body)), traces, path);
      doesNotMatch(await member.scheduler.until(textOf(next, path, body)), traces, path);
    }
  });

  Deno.test(`a replica that has missed ${name} serves the new token no stale read`, async () => {
    await using root = rootOf(await unplacedCluster());
    const { cluster } = root.served;
    const old = await root.issue("old", shop);
    await fill(old);
    await cluster.run(3_000);
    const [node] = cluster.names.filter((name) => !cluster.member(name).node.cluster.isDataLeader)
      .toReversed();
    cluster.world.hub.isolate(node);
    const next = await succeed(root, old);
    // The node learns of the token as if only its shards were behind.
    const { access } = cluster.member().node.cluster;
    Object.defineProperty(cluster.member(node).node.cluster, "access", { value: access });
    Object.defineProperty(cluster.member(node).node.cluster, "isAccessBehind", { value: false });
    for (const path of ["/t/shop/bank?", "?prefix=t/shop/&"]) {
      const line = `GET /v1/kv${path}consistency=eventual`;
      match((await root.send(line, undefined, { node })).text, traces);
      const { status, text } = await next.send(line, undefined, { node });
      ok(status >= 503, text);
    }
  });
}

Deno.test(
  "HTTP workers and data threads hide a predecessor too",
  { ignore: !isSweep },
  async () => {
    await using nodes = new Nodes();
    const threads = { shards: "2", dataThreads: "2", httpWorkers: "1", httpWorkersAlways: "true" };
    const { root } = await nodes.start(threads);
    const issue = async (by: Caller, name: string, grants: Grants): Promise<Caller> => {
      const { token } = await by.http("POST /v1/admin/tokens", { body: tokenBody(name, grants) });
      return new Caller(root.url, token);
    };
    const service = await issue(root, "signup", { "t/": "create" });
    for (const issuer of [root, service]) {
      const { versionstamp: at } = await root.http("PUT /v1/kv/t/shop/bank", { body: secret });
      await root.http("DELETE /v1/admin/tenant?prefix=t/shop/");
      const next = await issue(issuer, "new", shop);
      const paths = [`kv/t/shop/bank?at=${at}`, `kv?prefix=t/&at=${at}`, "history/t/shop/bank"];
      for (const path of paths) {
        match(JSON.stringify(await root.http(`GET /v1/${path}`)), traces);
        const seen = await next.http(`GET /v1/${path}`).then(JSON.stringify, String);
        match(seen, /version_vacuumed|key_not_found|"entries":\[\]/);
      }
    }
  },
);

Deno.test("a token that predates a drop, and a new administrator, still read behind it", async () => {
  await using root = rootOf(await loneNode());
  const old = await root.issue("old", shop);
  const [, at] = await fill(old);
  const dropped = await root.drop("t/", "shop");
  const rights = [{ all: true, can: "admin" }];
  const { token } = await root.must("POST /v1/admin/tokens", { name: "admin", rights });
  const line = `GET /v1/kv/t/shop/bank?at=${at}`;
  deepEqual(await old.must(line), secret);
  const headers = { authorization: `Bearer ${token}` };
  deepEqual((await root.send(line, undefined, { headers })).body, secret);
  const { body } = await (await root.issue("new", shop)).send(line);
  deepEqual([body.code, body.oldest], ["version_vacuumed", dropped]);
});

Deno.test("a token over a wide prefix reads the history of what was not dropped before it", async () => {
  await using root = rootOf(await loneNode(2));
  const from = await root.put("other", 0);
  let at = from;
  for (const key of ["1/a", "2/a", "2/b", "3/a", "4/a"]) at = await root.put(`events/${key}`, 1);
  await root.drop("events/", "1");
  await root.drop("events/", "3");
  const wide = await root.issue("wide", { "events/": "write" });
  const last = await root.drop("events/", "4");
  const kept = ["events/2/a", "events/2/b", "events/4/a"];
  const keysIn = (found: { key: string }[]) => found.map(({ key }) => key);
  const first = await wide.send(`GET /v1/kv?prefix=events/&at=${at}&limit=2`);
  const { entries } = await wide.must(`GET /v1/kv?cursor=${first.body.cursor}`);
  deepEqual([first.isCut, keysIn([...first.body.entries, ...entries])], [true, kept]);
  equal((await wide.must(`GET /v1/kv?prefix=events/&at=${at}&count_only`)).count, 3);
  equal((await wide.send(`GET /v1/kv?prefix=events/2/&at=${at}`)).isCut, false);
  equal((await wide.must("GET /v1/history/events/4/a")).versions.length, 2);
  equal((await wide.must(`GET /v1/undo/writes?prefix=events/2/&after=${from}`)).writes.length, 2);
  const { text } = await wide.send(`GET /v1/watch?prefix=events/&from=${from}`, undefined, {
    isEnough: (text) => hasTold(text, last),
  });
  const { set = [], drop = [] } = Object.groupBy(eventsIn(text), ({ kind }) => kind);
  deepEqual([keysIn(set), drop.length], [kept, 3]);
});

Deno.test("a new tenant neither lists nor takes the writes that its predecessor has lost", async () => {
  await using root = rootOf(await loneNode());
  const member = root.served.cluster.member();
  const east = new ConflictingCluster(member.node.database, () => member.soon);
  await member.scheduler.until(east.link(undefined, ["t/"]));
  const lose = async (key: string, text: string): Promise<void> => {
    await root.must("POST /v1/txn", { mutations: [{ op: "set", key, value: 1 }] });
    await root.must(`DELETE /v1/kv/${key}`);
    await member.scheduler.until(east.arrive([key], text));
  };
  await lose("t/shop/a", "OLD");
  await lose("t/shop/b", "OLD");
  await member.scheduler.until(east.link(undefined, ["other/"]));
  const next = await (await root.issue("signup", { "t/": "create" })).issue("new", shop);
  await member.scheduler.until(east.link(undefined, ["t/"]));
  await lose("t/shop/c", "own");
  const { conflicts: all } = await root.must("GET /v1/conflicts");
  equal(all.length, 3);
  const { conflicts } = await next.must("GET /v1/conflicts?prefix=t/shop/&limit=1");
  deepEqual(conflicts, all.slice(2));
  equal((await next.must("GET /v1/undo/lost?prefix=t/shop/")).writes.length, 1);
  equal((await next.send(`POST /v1/conflicts/${all[0].id}`, { take: "lost" })).status, 404);
  await next.must(`POST /v1/conflicts/${all[2].id}`, { take: "lost" });
});

Deno.test("a token that is issued while a shard is down does not read behind a drop", async () => {
  await using root = rootOf(await placedCluster());
  const { cluster } = root.served;
  const [, at] = await fill(root);
  await root.drop("t/", "shop");
  cluster.world.hub.isolate("c");
  await cluster.run(3_000);
  const next = await root.issue("new", shop);
  cluster.world.hub.heal();
  await cluster.run(5_000);
  equal((await next.send(`GET /v1/kv/t/shop/bank?at=${at}`)).status, 410);
});

Deno.test("a rule by count shows a new token nothing behind a drop, also once that has passed", async () => {
  await using root = rootOf(await loneNode(2));
  await root.must("PUT /v1/admin/retention?prefix=t/*/", { versions: 5 });
  const [, at] = await fill(root);
  const lines = [`GET /v1/kv/t/shop/bank?at=${at}`, "GET /v1/history/t/shop/bank"];
  for (const line of lines) match((await root.send(line)).text, traces);
  await root.drop("t/", "shop");
  const next = await root.issue("new", shop);
  for (const segment of ["shop", "other"]) {
    for (const line of lines) doesNotMatch((await next.send(line)).text, traces);
    await root.served.cluster.run(20_000);
    await root.drop("t/", segment);
  }
  for (const line of lines) doesNotMatch((await next.send(line)).text, traces);
});

for (const aheadMs of [0, 400, 3_600_000]) {
  Deno.test(`a token of release 0.6.0 reads if its issuer's time was ${aheadMs} ms ahead`, async () => {
    for (const open of [loneNode, unplacedCluster]) {
      await using root = rootOf(await open());
      await root.put("t/shop/bank", secret);
      await root.drop("t/", "shop");
      const old = await issueAsEarlierRelease(root, 1_000 * aheadMs);
      const at = await old.put("t/shop/bank", 1);
      equal(await old.must("GET /v1/kv/t/shop/bank?consistency=eventual"), 1);
      equal(await old.must(`GET /v1/kv/t/shop/bank?at=${at}`), 1);
      await old.must("GET /v1/kv?prefix=t/shop/&consistency=bounded");
      doesNotMatch(JSON.stringify(await old.must("GET /v1/history/t/shop/bank")), traces);
    }
  });
}

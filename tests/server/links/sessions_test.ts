import { deepEqual, equal, notEqual, ok, rejects } from "node:assert/strict";
import { connect } from "../../../client/mod.ts";
import { PlacedShard } from "../../../sharding/router/placed_shard.ts";
import { decodeMessage, encodeMessage } from "../../../server/links/message.ts";
import { application } from "../../support/server/application.ts";
import { harness } from "../../support/server/harness.ts";
import { LinkedClusters } from "./linked_clusters.ts";

function fetchersOf(all: LinkedClusters, site: string) {
  return [...all.site(site).nodes.values()].map(({ database }): typeof fetch => {
    const { app } = application({ ...harness().server.context, database, clock: all.clock });
    return async (input, init) => await app.fetch(new Request(input, init));
  });
}

const url = "http://127.0.0.1/v1/kv/k";
const isTagged = (session: string) => !session.endsWith("0000");

/** Writes at a site. */
async function write(all: LinkedClusters, site: string) {
  const response = await fetchersOf(all, site)[0](url, { method: "PUT", body: "1" });
  const { versionstamp } = await response.json();
  return { session: response.headers.get("ankylo-session") ?? "", versionstamp };
}

/** Returns whether a site refuses a session. */
async function refuses(all: LinkedClusters, site: string, session: string): Promise<boolean> {
  const headers = { "ankylo-session": session };
  const response = await fetchersOf(all, site)[0](url, { headers });
  await response.text();
  ok([200, 404, 410].includes(response.status));
  return response.status === 410;
}

/** Leaves each shard of a site one replica, so that a node has none. */
async function place(all: LinkedClusters, name: string): Promise<void> {
  const site = all.site(name);
  await all.clock.sleep(5_000);
  const outcome = await site.node.cluster.run({ kind: "rebalance", replicaCount: 1 }, site.soon);
  ok(outcome.isDone, JSON.stringify(outcome));
  await all.until("each shard has one replica", async () => {
    const shards = await site.node.cluster.shards(site.soon);
    return shards.every(({ replicas }) => replicas.length === 1 && replicas[0].move === undefined);
  });
}

const shapes = { whole: {}, placed: { nodeCount: 3, shardCount: 2, replicaCount: 1 } };

for (const [name, shape] of Object.entries(shapes)) {
  // Guarantee: CON-5
  Deno.test(`every node of a linked site refuses the session of another [${name}]`, async () => {
    await using all = await LinkedClusters.open({ a: shape, b: shape });
    if (name === "placed") await Promise.all([place(all, "a"), place(all, "b")]);
    await all.link("a", "b");
    await all.settled();
    await all.clock.sleep(5_000);
    all.cut("a", "b");
    for (const writer of fetchersOf(all, "a")) {
      const written = await writer(url, { method: "PUT", body: "1" });
      const session = written.headers.get("ankylo-session") ?? "";
      const { versionstamp } = await written.json();
      const headers = { "ankylo-session": session };
      for (const query of ["", "?consistency=eventual"]) {
        for (const own of fetchersOf(all, "a")) {
          equal(await (await own(url + query, { headers })).text(), "1");
        }
        for (const other of fetchersOf(all, "b")) {
          for (const given of [session, versionstamp]) {
            const response = await other(url + query, { headers: { "ankylo-session": given } });
            const { code, header } = await response.json();
            deepEqual([code, header], ["version_abandoned", "Ankylo-Session"]);
          }
        }
      }
      equal(await (await writer(`${url}?at=${session}`)).text(), "1");
      const swap = await writer(url, {
        method: "PUT",
        body: "2",
        headers: { "if-match": session },
      });
      equal(swap.status, 412);
    }
  });
}

Deno.test("a client that moves to another site reports that once, also after a watch", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  await all.link("a", "b");
  await all.settled();
  await all.clock.sleep(2_000);
  all.cut("a", "b");
  const [[a], [b]] = [fetchersOf(all, "a"), fetchersOf(all, "b")];
  let current = a;
  await using db = connect("http://127.0.0.1", {
    routing: false,
    fetch: (input, init) => current(input, init),
  });
  await db.set("k", 1);
  const from = db.session;
  await (await a(url, { method: "PUT", body: "2" })).text();
  for await (const _ of db.watch({ key: "k" }, { from })) break;
  notEqual(db.session, from);
  equal(await db.get("k"), "2");
  current = b;
  await rejects(db.get("k"), { code: "gone" });
  equal(await db.get("k"), undefined);
});

Deno.test("sessions have no tag until every site accepts it, also one beyond a neighbor", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, old: {} });
  all.onTheWay = ({ from, bytes }) => {
    const { head, ...body } = decodeMessage(bytes);
    if (from !== "old" || head === undefined) return bytes;
    return encodeMessage({ ...body, head: { ...head, acceptTags: undefined } });
  };
  const tags = async () => {
    await all.clock.sleep(10_000);
    const writes = [await write(all, "a"), await write(all, "b")];
    return writes.map(({ session }) => isTagged(session));
  };
  await all.link("a", "b");
  deepEqual(await tags(), [true, true]);
  const earlier = await write(all, "a");
  await all.link("b", "old");
  deepEqual(await tags(), [false, false]);
  const { versionstamp } = await write(all, "a");
  equal(await refuses(all, "a", versionstamp), false);
  all.onTheWay = ({ bytes }) => bytes;
  deepEqual(await tags(), [true, true]);
  for (const session of [earlier.session, versionstamp]) {
    equal(await refuses(all, "a", session), false);
  }
});

for (const [name, shape] of Object.entries({ ...shapes, replicated: { nodeCount: 3 } })) {
  Deno.test(`no node refuses a session of its own site while links come and go [${name}]`, async () => {
    await using all = await LinkedClusters.open({ a: shape, b: {} });
    const [a, nodes] = [all.site("a"), fetchersOf(all, "a")];
    /** The newest session with each tag. */
    const sessions = new Map<string, string>();
    let isOver = false;
    const writing = (async () => {
      for (let count = 0; !isOver; count++, await all.clock.sleep(100)) {
        const response = await nodes[count % nodes.length](url, { method: "PUT", body: "1" });
        await response.text();
        const session = response.headers.get("ankylo-session") ?? "";
        sessions.set(session.slice(-4), session);
      }
    })();
    const refused = [];
    for (const isLinked of [true, false, true]) {
      await (isLinked ? all.link("a", "b") : a.links.order("b", "remove", a.soon));
      await all.clock.sleep(3_000);
      const { session, versionstamp } = await write(all, "a");
      deepEqual([isTagged(session), await refuses(all, "a", versionstamp)], [isLinked, isLinked]);
      for (const one of [...sessions.values()]) if (await refuses(all, "a", one)) refused.push(one);
    }
    isOver = true;
    await writing;
    deepEqual(refused, []);
  });
}

Deno.test("the IDs of a watch are sessions only for a request with one", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  await all.link("a", "b");
  await all.settled();
  const before = await write(all, "a");
  const { session, versionstamp } = await write(all, "a");
  const idsWith = async (headers: Record<string, string>) => {
    const watch = `http://127.0.0.1/v1/watch?key=k&from=${before.session}`;
    const { body } = await fetchersOf(all, "a")[0](watch, { headers });
    let text = "";
    for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      if ((text += part).includes("event: set")) break;
    }
    return text.match(/(?<=^id: ).*/gm);
  };
  deepEqual(await idsWith({}), [before.versionstamp, versionstamp]);
  deepEqual(await idsWith({ "ankylo-session": session }), [before.session, session]);
});

Deno.test("a node without replicas checks and tags sessions before a leader reports", async () => {
  await using all = await LinkedClusters.open({ a: shapes.placed, b: {} });
  await place(all, "a");
  await all.link("a", "b");
  await all.settled();
  await all.clock.sleep(5_000);
  all.cut("a", "b");
  const a = all.site("a");
  const foreign = await write(all, "b");
  const own = await write(all, "a");
  const { hear } = PlacedShard.prototype;
  using patch = new DisposableStack();
  patch.defer(() => void (PlacedShard.prototype.hear = hear));
  PlacedShard.prototype.hear = () => {};
  const results = new Set<string>();
  for (const name of [...a.nodes.keys()]) {
    for (const one of [own, foreign]) {
      await a.stop([name]);
      await a.start([name]);
      const headers = { "ankylo-session": one.session };
      const response = await fetchersOf(all, "a")[2](`${url}?consistency=eventual`, { headers });
      await response.text();
      const tag = response.ok ? response.headers.get("ankylo-session")?.slice(16) : "";
      results.add(`${one === own ? "own" : "foreign"} ${response.status} ${tag}`.trim());
    }
  }
  deepEqual([...results].sort(), ["foreign 410", `own 200 ${own.session.slice(16)}`]);
});

// Guarantee: CON-5
Deno.test("a node that learns of its links during a request refuses a foreign session", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  await all.link("a", "b");
  await all.settled();
  await all.clock.sleep(5_000);
  all.cut("a", "b");
  const { session } = await write(all, "a");
  const send = (init: RequestInit): Promise<Response> => {
    let hasCaughtUp = false;
    const database = new Proxy(all.site("b").node.database, {
      get(target, name) {
        hasCaughtUp ||= /^(get|run)/.test(String(name));
        const value = name === "site" && !hasCaughtUp ? undefined : Reflect.get(target, name);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    const { app } = application({ ...harness().server.context, database, clock: all.clock });
    const request = new Request(url, { ...init, headers: { "ankylo-session": session } });
    return Promise.resolve(app.fetch(request));
  };
  equal((await (await send({})).json()).code, "version_abandoned");
  const written = await send({ method: "PUT", body: "2" });
  await written.text();
  deepEqual([written.ok, written.headers.get("ankylo-session")], [true, session]);
});

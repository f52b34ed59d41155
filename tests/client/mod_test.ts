import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { keyvStore } from "../../client/keyv.ts";
import { memory } from "../../client/memory.ts";
import { type Client, connect, Connection } from "../../client/mod.ts";
import { cli, withNode } from "../server/cli/harness.ts";
import { BrokenWay, faults } from "./broken_way.ts";
import { examples } from "./examples.ts";
import { patient, recorded } from "./stand_ins.ts";

for (const [name, run] of Object.entries(examples)) {
  Deno.test(`in memory: ${name}`, async () => {
    await using db = connect("http://test", { fetch: memory() });
    await run(db);
  });
}

Deno.test("in memory, half of the answers lost", async () => {
  // Side by side, since they mostly pause between two tries.
  const runs = Object.entries(examples).map(async ([name, run]) => {
    await using db = connect("http://test", { fetch: memory({ loseAnswers: 0.5 }) });
    await run(db).catch((cause) => {
      throw new Error(`This example failed: ${name}`, { cause });
    });
  });
  await Promise.all(runs);
});

Deno.test("on a node", (test) =>
  withNode(async (_run, { url }) => {
    for (const [name, run] of Object.entries(examples)) {
      await test.step(name, async () => {
        await using db = connect(url, patient);
        await db.deleteAll({ all: true });
        await run(db);
      });
    }
  }));

const everyWrite: Readonly<Record<string, (db: Client, at: number) => Promise<unknown>>> = {
  set: (db, at) => db.set(`set/${at}`, at, { ifVersion: null }),
  add: (db) => db.add("count"),
  touch: async (db, at) => {
    await db.set(`touch/${at}`, at);
    equal(await db.touch(`touch/${at}`, "1h"), true);
  },
  delete: async (db, at) => {
    await db.set(`delete/${at}`, 1);
    equal(await db.delete(`delete/${at}`), true);
  },
  deleteAll: async (db, at) => {
    await db.set(`all/${at}/a`, 1);
    equal(await db.deleteAll({ prefix: `all/${at}/` }), 1);
  },
  atomic: (db, at) => db.atomic().check(`atomic/${at}`, null).set(`atomic/${at}`, 1).commit(),
  transaction: (db) =>
    db.transaction(async (tx) => {
      tx.set("sum", Number(await tx.get("sum") ?? 0) + 1);
    }),
};

// Guarantee: REQ-3
Deno.test("every kind of write happens once where connections break", () =>
  withNode(async (_run, { url }) => {
    await using way = await BrokenWay.to(url);
    way.faults = faults.flatMap((fault) => [fault, "none", "none"] as const);
    await using db = connect(way.url, { ...patient, fetch: way.fetch });
    const writes = Object.values(everyWrite);
    const length = 2 * writes.length;
    for (let round = 0; round < 4; round++) {
      await Promise.all(Array.from({ length }, async (_, at) => {
        await writes[at % writes.length](db, round * length + at);
      }));
    }
    way.faults = ["none"];
    deepEqual([await db.get("count"), await db.get("sum")], [8, 8]);
    deepEqual([await db.count({ prefix: "set/" }), await db.count({ prefix: "atomic/" })], [8, 8]);
  }));

/** Runs each verb that writes, and each write of the client, through a way that breaks every first try. */
async function writeThrough(way: BrokenWay, at: number): Promise<void> {
  const verb = async (line: string, input = {}) => {
    const before = way.count;
    const args = [...line.split(" "), "--url", way.url, "-o", "json"];
    const { exitCode, stdout, stderr } = await cli(args, { stdin: JSON.stringify(input) });
    equal(exitCode, 0, `${line}: ${stderr}`);
    ok(line.startsWith("history") || way.count >= before + 2, `${line} has met no fault`);
    return JSON.parse(stdout);
  };
  const key = `verb/${at}`;
  await verb(`put ${key} one`);
  equal((await verb(`del ${key}`)).deleted, true);
  await verb(`undelete ${key}`);
  await verb("import -", { key, value: 1 });
  deepEqual((await verb("txn -", { mutations: [{ op: "add", key, value: 1 }] })).results, [2]);
  equal((await verb(`del --prefix ${key} --yes`)).deleted, 1);
  equal((await verb(`history ${key}`)).versions.length, 6);
  await using db = connect(way.url, { ...patient, fetch: way.fetch });
  for (const write of Object.values(everyWrite)) await write(db, at);
  deepEqual([await db.get("count"), await db.get("sum")], [at + 1, at + 1]);
}

// Guarantee: REQ-3
Deno.test("writes of the client and of verbs happen once under each fault, also through a router", () => {
  const member = { peerListen: "127.0.0.1:0" };
  return withNode(async (_run, node) => {
    let peerAddress: string | undefined;
    while (peerAddress === undefined) {
      await new Promise((resolve) => setTimeout(resolve, 5));
      peerAddress = (await (await fetch(`${node.url}/v1/cluster`)).json()).members?.[0]
        ?.peerAddress;
    }
    await withNode(async (_run, router) => {
      // The router must know the data node.
      await using db = connect(router.url, patient);
      await db.get("count");
      let at = 0;
      for (const { url } of [node, router]) {
        for (const fault of faults) {
          await using way = await BrokenWay.to(url);
          way.faults = [fault, "none"];
          await writeThrough(way, at++);
        }
      }
    }, { ...member, name: "router", role: "router", join: peerAddress });
  }, member);
});

Deno.test("the end of a client waits for every kind of write, and for its second try", async () => {
  const { set, add, atomic, transaction } = everyWrite;
  const deleteAll = (db: Client) => db.deleteAll({ prefix: "all/" });
  for (const write of [set, add, atomic, transaction, deleteAll]) {
    const inner = memory();
    const { asked, fetch } = recorded((input, init) =>
      asked.length === 1 ? Promise.reject(new TypeError("lost")) : inner(input, init)
    );
    const db = connect("http://test", { fetch, ...patient });
    const end = write(db, 0).then(() => "done", ({ code }) => code);
    await db[Symbol.asyncDispose]();
    equal(await Promise.race([end, "under way"]), "done");
  }
});

Deno.test("a URL without a scheme, and a text in place of a range, are refused at once", async () => {
  throws(() => connect("ftp://127.0.0.1:4512"), { code: "invalid" });
  await using db = connect("http://test", { fetch: memory() });
  await rejects(db.count("user/" as never), { code: "invalid", message: /plain object.*prefix/ });
  await rejects(db.count({ prefix: "\ud800" }), { code: "invalid", message: /surrogate/ });
  await db.set("a", 1);
  equal((await Array.fromAsync(db.list({ start: "" }, { after: null as never }))).length, 1);
});

Deno.test("a token on one prefix does all ordinary work, hears of cuts, and can be renewed", () =>
  withNode(async (run, { url }) => {
    const orders = new Connection([url], { token: "root" });
    const path = "/v1/admin/tokens";
    const create = (can: string) =>
      orders.send<{ id: string; token: string }>({
        path,
        body: JSON.stringify({ name: can, rights: [{ prefix: "shop/", can }] }),
        options: {},
        isLast: () => true,
      });
    const revoke = (id: string) =>
      orders.send({ path: `${path}/${id}`, method: "DELETE", options: {}, isLast: () => true });
    let made = await create("write");
    const refused: string[] = [];
    const fetch: typeof globalThis.fetch = async (input, init) => {
      const answer = await globalThis.fetch(input, init);
      if (answer.status === 403) refused.push(String(input));
      return answer;
    };
    await using root = connect(url, { token: "root", ...patient });
    await using db = connect(url, { token: () => made.token, fetch, ...patient });
    await root.set("other", 1);
    const [outside, inside] = await Promise.allSettled([db.set("other", 2), db.set("shop/a", 1)]);
    ok(outside.status === "rejected" && inside.status === "fulfilled");
    const { code, problem } = outside.reason;
    deepEqual(
      [code, problem.code, problem.key, problem.needs],
      ["denied", "forbidden", "other", "write"],
    );

    await db.transaction(async (tx) => tx.set("shop/b", await tx.get("shop/a")));
    await db.lock("x", async () => {
      equal(await db.get("shop/lock/x"), "held");
      await rejects(db.lock("x", () => {}, { prefix: "shop/lock/", wait: "20ms" }), {
        code: "conflict",
      });
    }, { prefix: "shop/lock/" });
    const locked = await run(["lock", "x", "true", "--prefix", "shop/", "--token", made.token]);
    equal(locked.stderr, "");
    const cache = keyvStore(db, "shop/cache/");
    await cache.set("a", "1");
    await cache.clear();
    // The search for the leader asks this.
    await new Connection([url], { token: made.token, fetch }).send({
      path: "/v1/cluster",
      options: patient,
    });

    let cutCount = 0;
    const told = { onCut: () => cutCount++ };
    deepEqual([await db.count({ prefix: "shop/" }, told), cutCount], [2, 0]);
    deepEqual([await db.count({}, told), cutCount], [2, 1]);
    deepEqual([(await db.list({}, told).toArray()).length, cutCount], [2, 2]);
    const changes = db.watch({}, { ...told, from: db.session, timeout: "3s" })
      [Symbol.asyncIterator]();
    const next = async (key: string) => {
      await root.atomic().set("other", 3).set(key, 1).commit();
      return (await changes.next()).value.key;
    };
    deepEqual([await next("shop/c"), cutCount], ["shop/c", 3]);

    const { id } = made;
    made = await create("read");
    await revoke(id);
    equal(await next("shop/d"), "shop/d");
    await revoke(made.id);
    await rejects(changes.next(), { code: "denied" });
    deepEqual(refused, []);
  }, { accessToken: "root" }));

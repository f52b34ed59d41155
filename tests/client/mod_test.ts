import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { AnkyloError, type Client, commitsOf, connect, keys } from "../../client/mod.ts";
import { memory } from "../../client/memory.ts";
import { createServer, readConfig, type Server } from "../../server/mod.ts";
import { silentLogger } from "../../storage/env/mod.ts";
import { cli, smallNode, withNode } from "../server/cli/harness.ts";
import { BrokenWay, faults } from "./broken_way.ts";
import { examples } from "./examples.ts";

/** A busy machine may need longer than a program would wait. */
const patient = { timeout: "2m" } as const;

for (const [name, run] of Object.entries(examples)) {
  Deno.test(`in memory: ${name}`, async () => {
    await using db = connect("http://test", { fetch: memory() });
    await run(db);
  });
  Deno.test(`in memory, half of the answers lost: ${name}`, async () => {
    await using db = connect("http://test", { fetch: memory({ loseAnswers: 0.5 }) });
    await run(db);
  });
}

Deno.test("on a node", (test) =>
  withNode(async (_run, { url }) => {
    for (const [name, run] of Object.entries(examples)) {
      await test.step(name, async () => {
        await using db = connect(url, patient);
        await db.deleteAll({ start: "" });
        await run(db);
      });
    }
  }));

/** Returns a `fetch` that writes down what is asked, before `inner` answers. */
function recorded(inner: typeof fetch = memory()) {
  const asked: { url: string; body: string; headers: Headers }[] = [];
  const send: typeof fetch = (input, init) => {
    const headers = new Headers(init?.headers);
    asked.push({ url: String(input), body: String(init?.body ?? ""), headers });
    return inner(input, init);
  };
  return { asked, fetch: send };
}

/** Returns the operations of each request. */
function operationsOf(asked: readonly { body: string }[]): string[] {
  return asked.map(({ body }) =>
    JSON.parse(body).operations.map((one: { op: string; key: string }) => `${one.op} ${one.key}`)
      .join()
  );
}

Deno.test("calls of one turn are one request, reads and writes apart", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await Promise.all([db.set("a", 1), db.get("x"), db.add("n"), db.delete("b"), db.get("y")]);
  deepEqual(operationsOf(asked), ["set a,add n,delete b", "get x,get y"]);
  ok(asked[0].headers.has("idempotency-key"));
  ok(!asked[1].headers.has("idempotency-key"));
});

Deno.test("a request has 64 calls; with four requests on the way later calls gather", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  const first = Array.from({ length: 300 }, (_, at) => db.set(`k${at}`, at));
  while (asked.length === 0) await Promise.resolve();
  equal(asked.length, 4);
  await Promise.all(first);
  deepEqual(operationsOf(asked).map((one) => one.split(",").length), [64, 64, 64, 64, 44]);
  await Promise.all(["a", "b", "c"].map((key) => db.set(key, "x".repeat(40_000))));
  deepEqual(operationsOf(asked).slice(5), ["set a,set b", "set c"]);
});

Deno.test("a long queue costs no more for each call than a short one, with many keys or one", async () => {
  const results = Array(64).fill({ status: 200, value: 1 });
  // No timer fires meanwhile: nothing here waits for the host.
  const answer = { ok: true, headers: new Headers(), json: () => ({ results }) };
  const fetch = () => Promise.resolve(answer as unknown as Response);
  await using db = connect("http://test", { fetch, timeout: "1h" });
  const length = 20_000;
  for (const keyCount of [length, 1]) {
    let lookCount = 0;
    const signal = Object.defineProperty(
      { throwIfAborted() {}, addEventListener() {}, removeEventListener() {} },
      "aborted",
      { get: () => lookCount++ < 0 },
    ) as unknown as AbortSignal;
    await Promise.all(Array.from({ length }, (_, at) => db.add(`${at % keyCount}`, 1, { signal })));
    ok(lookCount < 50 * length, `${lookCount} looks at ${length} calls`);
  }
});

Deno.test("a call ends at its time, though it waits behind many", async () => {
  const inner = memory();
  const open = Promise.withResolvers<void>();
  const fetch: typeof globalThis.fetch = (input, init) =>
    open.promise.then(() => inner(input, init));
  await using db = connect("http://test", { fetch, ...patient });
  const many = Promise.all(Array.from({ length: 1_500 }, (_, at) => db.get(`k${at}`)));
  await rejects(db.set("late", 1, { timeout: "1ms" }), { code: "unavailable" });
  open.resolve();
  await many;
  equal(await db.get("late"), undefined);
});

Deno.test("calls for one key take effect in order, also where a schema takes its time", async () => {
  const slow = keys("", {
    "~standard": {
      version: 1,
      vendor: "test",
      validate: async (value) => {
        await new Promise((resolve) => setTimeout(resolve, 5));
        return { value };
      },
    },
  });
  await using db = connect("http://test", { fetch: memory({ loseAnswers: 0.3 }) });
  const calls = [
    db.set(slow("a"), 1),
    db.get("a"),
    db.add("a", 1),
    db.add("a", 1),
    db.get("a"),
    db.set("a", "end"),
    db.get("a"),
    db.delete("a"),
    db.get("a"),
  ];
  const [, ...results] = await Promise.all<unknown>(calls);
  deepEqual(results, [1, 2, 3, 3, results[4], "end", true, undefined]);
});

Deno.test("a transaction reads together what it asks for together, and commits only writes", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await db.transaction((tx) => Promise.all([tx.get("a"), tx.get("b"), tx.get("a")]));
  equal(asked.length, 1);
  await db.transaction((tx) => void tx.add("n"));
  equal(asked.length, 2);
});

Deno.test("an aborted call leaves the others of its batch alone", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const controller = new AbortController();
  const calls = [db.set("a", 1), db.set("b", 2, { signal: controller.signal }), db.set("c", 3)];
  await Promise.resolve();
  controller.abort(new Error("Enough"));
  const ends = await Promise.allSettled(calls);
  deepEqual(ends.map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  equal(await db.get("c"), 3);
});

Deno.test("a read that may be stale goes to any node, with all that this client has seen", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  const version = await db.set("a", 1);
  equal(await db.get("a", { maxStaleness: "5s" }), 1);
  match(asked[1].url, /\?consistency=bounded&max_staleness=5s$/);
  equal(asked[1].headers.get("ankylo-session"), version);
  await using other = connect("http://test", { fetch, session: db.session });
  await other.count({}, { maxStaleness: "1m" });
  match(asked[2].url, /consistency=bounded&max_staleness=1m/);
  equal(asked[2].headers.get("ankylo-session"), version);
});

Deno.test("a client begins a new session once it has told that a restore has undone the old one", async () => {
  const asked: (string | null)[] = [];
  const problem = { status: 410, code: "version_abandoned", header: "Ankylo-Session" };
  const fetch = (_url: string | URL | Request, init?: RequestInit) => {
    asked.push(new Headers(init?.headers).get("ankylo-session"));
    return Promise.resolve(
      asked.length === 1
        ? Response.json(problem, { status: 410 })
        : Response.json({ count: 2, versionstamp: "1".repeat(20) }),
    );
  };
  const session = "000fffffffffffff0000";
  await using db = connect("http://test", { fetch, session });
  await rejects(db.count({}), { code: "gone" });
  equal(await db.count({}), 2);
  deepEqual(asked, [session, "0".repeat(20)]);
});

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

Deno.test("a watch and a mirror go on over a restart, and miss nothing", async () => {
  const folder = await Deno.makeTempDir();
  const start = async (listen: string) => {
    const peerListen = "127.0.0.1:0";
    const flags = { dataDir: `${folder}/data`, listen, peerListen, ...smallNode };
    const config = readConfig({ flags });
    const server = createServer({ config, parts: { logger: silentLogger } });
    await server.start();
    return server;
  };
  let server: Server = await start("127.0.0.1:0");
  const { host } = new URL(server.url);
  try {
    await using db = connect(server.url, patient);
    const from = await db.set("n/0", 0);
    await using values = await db.mirror({ prefix: "n/" });
    const seen: unknown[] = [];
    const watch = (async () => {
      for await (const change of db.watch({ prefix: "n/" }, { from })) {
        if (change.type === "set" && seen.push(change.value) === 20) break;
      }
    })();
    for (let at = 1; at <= 20; at++) {
      if (at === 10) {
        await server.stop();
        [server] = await Promise.all([start(host), db.set(`n/${at}`, at)]);
      } else await db.set(`n/${at}`, at);
    }
    await watch;
    deepEqual(seen, Array.from({ length: 20 }, (_, at) => at + 1));
    while (values.get("20") !== 20) await new Promise((resolve) => setTimeout(resolve, 5));
    equal(values.size, 21);
  } finally {
    await server.stop();
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a commit that is cut off comes again whole, and once", async () => {
  const event = (type: string, key: string, id = "") =>
    `event: ${type}\n${id}data: {"key":"${key}","value":1,"versionstamp":"2","expiresAt":null}\n\n`;
  const streams = [
    `event: progress\nid: 1\ndata: {"versionstamp":"1"}\n\n${event("set", "a")}`,
    event("set", "a") + event("set", "b", "id: 2\n"),
  ];
  const { asked, fetch } = recorded(() => Promise.resolve(new Response(streams.shift())));
  await using db = connect("http://test", { fetch });
  const heard: string[] = [];
  for await (const { key } of db.watch({ prefix: "" })) if (heard.push(key) === 2) break;
  deepEqual(heard, ["a", "b"]);
  deepEqual(asked.map(({ url }) => url.slice(11)), [
    "/v1/watch?prefix=",
    "/v1/watch?prefix=&from=1",
  ]);
});

Deno.test("commitsOf() gives whole commits, however the bytes are cut", async () => {
  const bytes = new TextEncoder().encode(
    'retry: 1000\n\n: a comment\n\nevent: set\ndata: {"key":"ä"}\n\n' +
      "event: progress\nid: 07\ndata: {}\n\nevent: set\ndata: {}\n\nevent: set\nid: 08\ndata: {}\n",
  );
  for (const size of [1, 7, bytes.length]) {
    const pieces = [];
    for (let at = 0; at < bytes.length; at += size) pieces.push(bytes.slice(at, at + size));
    const answer = new Response(ReadableStream.from(pieces));
    deepEqual(await Array.fromAsync(commitsOf(answer, new AbortController().signal)), [
      { id: "07", events: [{ type: "set", id: undefined, data: '{"key":"ä"}' }] },
    ]);
  }
});

/** Lets a millisecond pass with each look at the time, so that a busy machine ends no call before its first try. */
function steppedTime(): Disposable {
  const { now } = performance;
  let nowMs = 0;
  performance.now = () => nowMs++;
  return { [Symbol.dispose]: () => void (performance.now = now) };
}

const problems: [status: number, code: string, retryable: boolean, want: string, isRead?: true][] =
  [
    [400, "invalid_request", false, "invalid"],
    [401, "unauthorized", false, "denied"],
    [403, "forbidden", false, "denied"],
    [409, "check_failed", false, "conflict"],
    [410, "version_vacuumed", false, "gone"],
    [412, "precondition_failed", false, "conflict"],
    [413, "value_too_large", false, "invalid"],
    [429, "overloaded", true, "unavailable"],
    [503, "no_leader", true, "unavailable"],
    [507, "disk_full", true, "unavailable"],
    [504, "outcome_unknown", false, "unknown"],
    [500, "internal_error", false, "unknown"],
    [500, "internal_error", false, "failed", true],
    [502, "", false, "unavailable", true],
  ];
for (const [status, code, retryable, want, isRead] of problems) {
  const what = `${status} ${code}${isRead ? " of a read" : ""}`;
  Deno.test(`${what} is ${want}, for a whole request and for one call of a batch`, async () => {
    using _ = steppedTime();
    const problem = { status, code, retryable, detail: "Cannot do it" };
    const answers = [
      () => Response.json(problem, { status }),
      () => Response.json({ results: [problem] }),
    ];
    for (const answer of answers) {
      const fetch = () => Promise.resolve(answer());
      await using db = connect("http://test", { fetch, timeout: "6ms" });
      const error = await (isRead ? db.get("a") : db.set("a", 1)).catch((error) => error);
      ok(error instanceof AnkyloError);
      equal(error.code, want, error.message);
      equal(error.retryable, want === "unavailable");
      equal(error.problem?.code, code);
    }
  });
}

Deno.test("a write of a batch that may have been applied is never called unavailable", async () => {
  const done = { status: 200, value: 1 };
  const unknown = { status: 504, retryable: false };
  const refused = { status: 503, retryable: true };
  const cases = [
    [[done, unknown, refused]],
    [[unknown, unknown, unknown], [done, refused, refused]],
  ];
  for (const tries of cases) {
    const fetch = () => Promise.resolve(Response.json({ results: tries.shift() }));
    using _ = steppedTime();
    await using db = connect("http://test", { fetch });
    const adds = ["a", "b", "b"].map((key) => db.add(key).catch(({ code }: AnkyloError) => code));
    deepEqual(await Promise.all(adds), [1, "unknown", "unknown"]);
  }
});

Deno.test("a write that another try has brought behind a later one of its key is unknown", async () => {
  const results = ["1", "5", "6", "3", "4"].map((versionstamp) => ({ status: 200, versionstamp }));
  const fetch = () => Promise.resolve(Response.json({ results }));
  await using db = connect("http://test", { fetch, ...patient });
  using _ = steppedTime();
  const sets = [..."aabaa"].map((key) => db.set(key, 1).catch(({ code }: AnkyloError) => code));
  deepEqual(await Promise.all(sets), ["1", "unknown", "6", "3", "4"]);
});

Deno.test("a write that nobody answers is unknown, a read unavailable, and a later call works", async () => {
  using _ = steppedTime();
  let isGone = true;
  const inner = memory();
  const fetch: typeof globalThis.fetch = (input, init) =>
    isGone ? Promise.reject(new TypeError("refused")) : inner(input, init);
  await using db = connect(["http://a", "http://b/"], { fetch, timeout: "20ms" });
  const codeOf = (call: Promise<unknown>) => call.catch((error: AnkyloError) => error.code);
  deepEqual(await Promise.all([codeOf(db.set("a", 1)), codeOf(db.get("b"))]), [
    "unknown",
    "unavailable",
  ]);
  isGone = false;
  equal(await db.get("a"), undefined);
});

Deno.test("a write is not tried again once the cluster may have forgotten it", async () => {
  using _ = steppedTime();
  const { now } = performance;
  const inner = memory();
  const { asked, fetch } = recorded((input, init) => {
    if (asked.length > 1) return inner(input, init);
    performance.now = () => now() + 600_000;
    return Promise.reject(new TypeError("cut off for ten minutes"));
  });
  await using db = connect("http://test", { fetch, timeout: "1h" });
  await rejects(db.add("n"), { code: "unknown" });
  equal(asked.length, 1);
});

Deno.test("a write stays unknown if its next try is refused before the cluster sees it", async () => {
  const refusals = [
    [Response.json({ code: "unauthorized" }, { status: 401 }), "unknown"],
    [new Response("The page of a proxy", { status: 404 }), "unknown"],
    [Response.json({ code: "check_failed" }, { status: 409 }), "conflict"],
  ] as const;
  for (const [refusal, code] of refusals) {
    const { asked, fetch } = recorded(() =>
      asked.length === 1 ? Promise.reject(new TypeError("lost")) : Promise.resolve(refusal)
    );
    await using db = connect("http://test", { fetch, ...patient });
    await rejects(db.atomic().add("n").commit(), { code });
  }
});

Deno.test("the next URL is asked with the same key and bytes", async () => {
  const inner = memory();
  const { asked, fetch } = recorded((input, init) =>
    String(input).startsWith("http://b/")
      ? inner(input, init)
      : Promise.reject(new TypeError("gone"))
  );
  await using db = connect(["http://a", "http://b"], { fetch, token: "secret" });
  await db.add("n");
  await db.add("n");
  deepEqual(asked.map(({ url }) => url.slice(0, 8)), ["http://a", "http://b", "http://b"]);
  const [first, second, third] = asked;
  equal(first.body, second.body);
  equal(first.headers.get("idempotency-key"), second.headers.get("idempotency-key"));
  equal(second.headers.get("authorization"), "Bearer secret");
  ok(second.headers.get("idempotency-key") !== third.headers.get("idempotency-key"));
});

Deno.test("calls that fail together move on to the next node together", async () => {
  const inner = memory();
  const { asked, fetch } = recorded((input, init) =>
    String(input).startsWith("http://b/")
      ? inner(input, init)
      : Promise.reject(new TypeError("gone"))
  );
  await using db = connect(["http://a", "http://b"], { fetch });
  await Promise.all(Array.from({ length: 256 }, (_, at) => db.set(`k${at}`, at)));
  equal(asked.length, 8);
});

Deno.test("a value is judged by its class, not by a field with the name constructor", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const car = { constructor: { name: "Lotus" } };
  await db.set("car", car);
  deepEqual(await db.get("car"), car);
  await db.set("bare", Object.create(null));
  await rejects(db.set("map", Object.assign(new Map(), { constructor: 1 })), { code: "invalid" });
});

Deno.test("a time without its unit is refused, and so is a call after the end", async () => {
  const db = connect("http://test", { fetch: memory() });
  const bare = { timeout: "30" } as unknown as { timeout: "30s" };
  await rejects(db.get("a", bare), { code: "invalid" });
  await rejects(db.lock("a", () => {}, { lease: "1x" as "1s" }), { code: "invalid" });
  await db[Symbol.asyncDispose]();
  await rejects(db.get("a"), { code: "invalid" });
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

/** Lets a minute pass for the client at once, and asks it something. */
async function askLater(db: Client): Promise<void> {
  const { now } = performance;
  performance.now = () => now.call(performance) + 60_000;
  try {
    // The first call begins the search for the leader, and does not wait for it.
    await db.get("a");
  } finally {
    performance.now = now;
  }
  for (let count = 0; count < 100; count++) await Promise.resolve();
}

const leaders: { name: string; url: string; clusterId?: string; isAsked: boolean }[] = [
  { name: "where it is known", url: "http://b", isAsked: true },
  { name: "unless its address leads nowhere", url: "http://nowhere", isAsked: false },
  {
    name: "unless another cluster has its address",
    url: "http://b",
    clusterId: "2",
    isAsked: false,
  },
  { name: "unless the token would travel in the clear", url: "http://b", isAsked: false },
];
for (const { name, url, clusterId = "1", isAsked } of leaders) {
  Deno.test(`newest reads and writes go to the leader ${name}`, async () => {
    const own = name.includes("token") ? "https://a" : "http://a";
    const inner = memory();
    const { asked, fetch } = recorded((input, init) => {
      const { host, pathname } = new URL(String(input));
      if (host === "nowhere") return Promise.reject(new TypeError("no such host"));
      if (pathname !== "/v1/cluster") return inner(input, init);
      return Promise.resolve(Response.json({
        clusterId: host === "a" ? "1" : clusterId,
        node: host === "a" ? "node1" : "node2",
        dataLeader: "node2",
        members: [{ name: "node1", url: null }, { name: "node2", url }],
      }));
    });
    await using db = connect(own, { fetch });
    await askLater(db);
    asked.length = 0;
    await db.get("a");
    await db.get("a", { maxStaleness: "1s" });
    deepEqual(asked.map(({ url }) => new URL(url).host), [isAsked ? "b" : "a", "a"]);
  });
}

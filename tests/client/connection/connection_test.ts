import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { AnkyloError, type Client, connect } from "../../../client/mod.ts";
import { patient, recorded, steppedTime } from "../stand_ins.ts";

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
  using _ = steppedTime();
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

Deno.test("a client begins a new session once a site of release 0.6.0 has rejected its tag", async () => {
  using _ = steppedTime();
  const problem = { status: 400, code: "invalid_request", header: "Ankylo-Session" };
  const fetch = () => Promise.resolve(Response.json(problem, { status: 400 }));
  await using db = connect("http://test", { fetch, session: "000fffffffffffffa6fc" });
  await rejects(db.count({}), { code: "invalid" });
  equal(db.session, "0".repeat(20));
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

// Guarantee: REQ-3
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
    [Response.json({ code: "quota_exceeded" }, { status: 507 }), "unknown"],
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

Deno.test("a write of a batch that meets a quota is not tried again, and stays unknown after a lost answer", async () => {
  for (const [lostCount, code] of [[0, "quota_exceeded"], [1, "unknown"]] as const) {
    const results = [{ status: 507, code: "quota_exceeded", retryable: true }];
    const { asked, fetch } = recorded(() =>
      asked.length <= lostCount
        ? Promise.reject(new TypeError("lost"))
        : Promise.resolve(Response.json({ results }))
    );
    await using db = connect("http://test", { fetch, ...patient });
    await rejects(db.set("a", 1), { code });
    equal(asked.length, lostCount + 1);
  }
});

Deno.test("after 429 each URL is asked, and then the client waits as it is told, or until its signal", async () => {
  const { setTimeout: set } = globalThis;
  const ending = new AbortController();
  const { asked, fetch } = recorded(() => {
    if (asked.length > 2) ending.abort(new Error("asked again"));
    return Promise.resolve(
      Response.json({ code: "overloaded" }, { status: 429, headers: { "retry-after": "77" } }),
    );
  });
  globalThis.setTimeout = ((run: () => void, delayMs: number) => {
    if (delayMs >= 77_000 && delayMs <= 77_500) {
      queueMicrotask(() => ending.abort(new Error("waits")));
    }
    return set(run, delayMs);
  }) as typeof set;
  try {
    await using db = connect(["http://a", "http://b"], { fetch, timeout: "1h" });
    await rejects(db.count({}, { signal: ending.signal }), { message: "waits" });
    deepEqual(asked.map(({ url }) => url.slice(0, 8)), ["http://a", "http://b"]);
  } finally {
    globalThis.setTimeout = set;
  }
});

Deno.test("each call asks for the token once, and keeps it over its tries", async () => {
  const inner = memory();
  const { asked, fetch } = recorded((input, init) =>
    asked.length === 1 ? Promise.reject(new TypeError("lost")) : inner(input, init)
  );
  using _ = steppedTime();
  let count = 0;
  await using db = connect("https://test", { fetch, token: () => `t${++count}`, ...patient });
  await db.add("n");
  await db.add("n");
  deepEqual(asked.map(({ headers }) => headers.get("authorization")), [
    "Bearer t1",
    "Bearer t1",
    "Bearer t2",
  ]);
});

Deno.test("the next URL is asked with the same key and bytes", async () => {
  const inner = memory();
  const { asked, fetch } = recorded((input, init) =>
    String(input).startsWith("http://b/")
      ? inner(input, init)
      : Promise.reject(new TypeError("gone"))
  );
  await using db = connect(["http://a", "http://b"], {
    fetch,
    token: "secret",
    plaintextTokens: true,
  });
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

Deno.test("a short program does not look for the leader", async () => {
  using _ = steppedTime();
  const { asked, fetch } = recorded(memory(), { withSearch: true });
  await using db = connect("http://test", { fetch });
  await db.set("a", 1);
  await db.get("a");
  deepEqual(asked.filter(({ url }) => url.endsWith("/v1/shards/map")), []);
});

Deno.test("the client backs off after a 429 inside a batch, even if the next node is down", async () => {
  const { setTimeout: set } = globalThis;
  const inner = memory();
  const results = [{ status: 429, code: "overloaded", retryable: true, retryAfter: 77 }];
  const { asked, fetch } = recorded((input, init) => {
    if (asked.length === 1) return Promise.resolve(Response.json({ results }));
    return asked.length === 2 ? Promise.reject(new TypeError("refused")) : inner(input, init);
  });
  const waitedAfter: number[] = [];
  globalThis.setTimeout = ((run: () => void, delayMs: number) => {
    if (delayMs < 77_000) return set(run, delayMs);
    waitedAfter.push(asked.length);
    return set(run, 0);
  }) as typeof set;
  try {
    await using db = connect(["http://a", "http://b"], { fetch, timeout: "1h" });
    equal(await db.add("n"), 1);
    deepEqual(waitedAfter, [2]);
  } finally {
    globalThis.setTimeout = set;
  }
});

/** Fails as Node's `fetch` does. */
function failingWith(code: string): Promise<never> {
  const cause = Object.assign(new Error(code), { code });
  return Promise.reject(new TypeError("fetch failed", { cause }));
}

Deno.test("without a trusted node, a call tries each once and says that nothing was sent", async () => {
  const calls: ((db: Client) => Promise<unknown>)[] = [
    (db) => db.get("k"),
    (db) => db.set("k", 1),
    (db) => db.atomic().add("n").commit(),
    (db) => db.queue("q").add(1),
    (db) => db.lease("10s"),
    (db) => db.watch({})[Symbol.asyncIterator]().next(),
  ];
  for (const call of calls) {
    const { asked, fetch } = recorded((input) =>
      failingWith(`${input}`.startsWith("https://b/") ? "ECONNREFUSED" : "CERT_HAS_EXPIRED")
    );
    await using db = connect(["https://a", "https://b", "https://c"], { fetch, ...patient });
    const message = /CERT_HAS_EXPIRED\. Nothing was sent\..*tlsCa.*ANKYLO_TLS_CA/;
    await rejects(call(db), { code: "unavailable", message });
    deepEqual(asked.map(({ url }) => new URL(url).host), ["a", "b", "c"]);
  }
});

Deno.test("calls that meet a certificate error together all reach the trusted node", async () => {
  const inner = memory();
  const fetch: typeof globalThis.fetch = (input, init) =>
    `${input}`.startsWith("https://c/") ? inner(input, init) : failingWith("CERT_HAS_EXPIRED");
  await using db = connect(["https://a", "https://b", "https://c"], { fetch, ...patient });
  await Promise.all(Array.from({ length: 20 }, () => db.atomic().add("n").commit()));
  equal(await db.get("n"), 20);
});

Deno.test("a certificate error does not settle a write that may have been applied", async () => {
  const inner = memory();
  // `fetch` reports a refused connection also if it has resent the request.
  for (const first of ["ECONNRESET", "ECONNREFUSED"]) {
    const codes: string[] = [];
    const fetch: typeof globalThis.fetch = async (input, init) => {
      if (codes.length > 0) return await failingWith(codes.shift() as string);
      const response = await inner(input, init);
      response.headers.set("ankylo-retry-scope", "s");
      return response;
    };
    await using db = connect("https://a", { fetch, routing: false, ...patient });
    await db.add("n");
    codes.push(first, "CERT_HAS_EXPIRED");
    await rejects(db.add("n"), { code: "unknown", message: /may have been applied.*tlsCa/ });
  }
});

Deno.test("a write keeps retrying at a trusted node that has told it its scope", async () => {
  const inner = memory();
  const headers = { "ankylo-retry-scope": "s" };
  let count = 0;
  const fetch: typeof globalThis.fetch = async (input, init) => {
    if (`${input}`.startsWith("https://a/")) return await failingWith("CERT_HAS_EXPIRED");
    if (count++ > 0) return await (count === 2 ? failingWith("ECONNRESET") : inner(input, init));
    return Response.json({ code: "retry_scope_changed" }, { status: 428, headers });
  };
  await using db = connect(["https://a", "https://b"], { fetch, routing: false, ...patient });
  equal(await db.add("n"), 1);
});

Deno.test("a write keeps retrying at a trusted node whose response was cut short", async () => {
  const inner = memory();
  let count = 0;
  const fetch: typeof globalThis.fetch = async (input, init) => {
    if (`${input}`.startsWith("https://a/")) return await failingWith("CERT_HAS_EXPIRED");
    const response = await inner(input, init);
    if (count++ > 0) return response;
    return new Response(new ReadableStream({ pull: () => failingWith("ECONNRESET") }), response);
  };
  await using db = connect(["https://a", "https://b"], { fetch, routing: false, ...patient });
  equal(await db.add("n"), 1);
  equal(count, 2);
});

import { deepEqual, doesNotMatch, equal, match, rejects } from "node:assert/strict";
import { connect } from "../../../client/mod.ts";
import { cli, withNode } from "../../server/cli/harness.ts";

const header = "ankylo-retry-scope";

/** A load balancer that loses the response to the first applied write, and then switches to another server. */
function switching(from: string, to: string): Deno.HttpServer<Deno.NetAddr> {
  let target = from;
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const { method, headers, url } = request;
    const body = method === "GET" ? undefined : await request.bytes();
    const response = await fetch(target + new URL(url).pathname, { method, headers, body });
    if (method === "GET" || !response.ok || target === to) return response;
    target = to;
    await response.body?.cancel();
    return new Response(null, { status: 503 });
  });
}

// Guarantee: REQ-3
Deno.test("neither the client nor the CLI repeats a write in doubt on another cluster", () =>
  withNode((_run, first) =>
    withNode(async (_run, second) => {
      await using one = switching(first.url, second.url);
      await using db = connect(`127.0.0.1:${one.addr.port}`, { routing: false, timeout: "1m" });
      await rejects(db.add("client", 1), { code: "unknown" });
      await using two = switching(first.url, second.url);
      const { exitCode, stderr } = await cli([
        "put",
        "cli",
        "1",
        "--url",
        `127.0.0.1:${two.addr.port},${second.url}`,
      ]);
      equal(exitCode, 1);
      match(stderr, /outcome_unknown/);
      deepEqual([await db.get("client"), await db.get("cli")], [undefined, undefined]);
      equal(await db.add("later", 1), 1);
    })
  ));

Deno.test("a retry scope does not hold for a token with another name", () =>
  withNode(async (_run, { url }) => {
    const made = await fetch(`${url}/v1/admin/tokens`, {
      method: "POST",
      headers: { authorization: "Bearer root", "content-type": "application/json" },
      body: JSON.stringify({ name: "app", rights: [{ prefix: "k", partial: true, can: "write" }] }),
    });
    const { token: secret } = await made.json();
    const put = async (token: string, given: Record<string, string>): Promise<[number, string]> => {
      const headers = { authorization: `Bearer ${token}`, "idempotency-key": "1", ...given };
      const response = await fetch(`${url}/v1/kv/k`, { method: "PUT", body: "1", headers });
      await response.bytes();
      return [response.status, response.headers.get(header) ?? ""];
    };
    deepEqual(await put("wrong", { prefer: "retry-scope" }), [401, ""]);
    const [, scope] = await put(secret, { prefer: "retry-scope" });
    deepEqual(await put(secret, { [header]: scope }), [200, ""]);
    equal((await put("root", { [header]: scope }))[0], 503);
    // These routes keep no idempotency record.
    for (const [method, path] of [["POST", "queues/q/purge"], ["DELETE", "leases/0"]]) {
      const headers = {
        authorization: "Bearer root",
        "idempotency-key": "2",
        prefer: "retry-scope",
      };
      const response = await fetch(`${url}/v1/${path}`, { method, headers });
      equal((await response.json()).code, "retry_scope_required", path);
    }
  }, { accessToken: "root" }));

for (const code of ["read_only", "no_leader"]) {
  Deno.test(`another cluster gets only the rest of a batch that was half applied before ${code}`, async () => {
    const applied: string[] = [];
    const fetch: typeof globalThis.fetch = (_url, init) => {
      const scope = applied.length === 0 ? "a" : "b";
      if (new Headers(init?.headers).get(header) !== scope) {
        const problem = { code: "retry_scope_changed", retryable: true };
        return Promise.resolve(
          Response.json(problem, { status: 503, headers: { [header]: scope } }),
        );
      }
      const operations: { value: string }[] = JSON.parse(String(init?.body)).operations;
      const results = operations.map(({ value }, at) =>
        scope === "a" && at > 0
          ? { status: 503, code, retryable: true }
          : { status: 200, versionstamp: `${applied.push(value)}`.padStart(20, "0") }
      );
      return Promise.resolve(Response.json({ results }));
    };
    await using db = connect("http://balancer", { fetch, routing: false });
    await Promise.all(["1", "2", "3"].map((value) => db.set("k", value)));
    deepEqual(applied, ["1", "2", "3"]);
  });
}

Deno.test("a client writes, with a warning, through a proxy that hides the retry scope", () =>
  withNode(async (_run, { url }) => {
    const seen: (number | string)[] = [];
    await using db = connect(url, {
      routing: false,
      onWarning: ({ code }) => seen.push(code),
      fetch: async (target, init) => {
        const { body, status } = await fetch(target, init);
        seen.push(status);
        return new Response(body, { status });
      },
    });
    deepEqual([await db.add("n", 1), await db.add("n", 1)], [1, 2]);
    deepEqual(seen, [428, "retry_scope_hidden", 200, 200]);
  }));

Deno.test("behind a proxy that hides the scope, a write in doubt is not sent again", () =>
  withNode(async (_run, { url }) => {
    let isCutting = false;
    await using db = connect(url, {
      routing: false,
      onWarning: () => {},
      fetch: async (target, init) => {
        const answer = await fetch(target, init);
        const body = await answer.bytes();
        if (!isCutting) return new Response(body, { status: answer.status });
        isCutting = false;
        throw new TypeError("connection reset");
      },
    });
    await db.add("n", 1);
    isCutting = true;
    await rejects(db.add("n", 1), { code: "unknown" });
    equal(await db.add("n", 1), 3);
  }));

Deno.test("a large first write asks for the scope, which counts as no error", () =>
  withNode(async (_run, { url }) => {
    await using db = connect(url, { routing: false, timeout: "1m" });
    const value = "x".repeat(500_000);
    await db.atomic().set("a", value).set("b", value).set("c", value).commit();
    equal(await db.get("c"), value);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    match(metrics, /class="2xx".* 1$/m);
    doesNotMatch(metrics, /class="4xx".* [1-9]/);
  }));

Deno.test("a restored directory does not repeat a write in doubt", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_scope_" });
  const [archive, dataDir] = [`file://${folder}/archive`, `${folder}/restored`];
  const put = async (url: string, given: Record<string, string>): Promise<[number, string]> => {
    const headers = { "content-type": "application/json", "idempotency-key": "1", ...given };
    const body = JSON.stringify({ mutations: [{ op: "set", key: "k", value: 1 }] });
    const response = await fetch(`${url}/v1/txn`, { method: "POST", body, headers });
    await response.bytes();
    return [response.status, response.headers.get(header) ?? ""];
  };
  try {
    await withNode(async (run, first) => {
      const [, scope] = await put(first.url, { prefer: "retry-scope" });
      deepEqual(await put(first.url, { [header]: scope }), [200, ""]);
      equal((await run(["backup", "full"])).exitCode, 0);
      const { exitCode, stderr } = await cli([
        "restore",
        "--from",
        archive,
        "--to",
        "latest",
        "--data-dir",
        dataDir,
      ]);
      equal(exitCode, 0, stderr);
      await withNode(async (_run, { url }) => {
        const [status, stated] = await put(url, { [header]: scope });
        equal(status, 503);
        match(stated, /; age=\d+$/);
      }, { dataDir });
    }, { archive });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

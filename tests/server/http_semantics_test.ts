/**
 * What browsers, proxies and standard HTTP libraries rely on.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { takesGzip } from "../../server/requests/exchange/compression.ts";
import { Forwarding } from "./requests/forwarding/forwarding_fixture.ts";
import { type Harness, harness, problem, put } from "../support/server/harness.ts";

async function keysOf(h: Harness, query: string): Promise<string[]> {
  const { entries } = await (await h.send("GET", `/v1/kv?${query}`)).json();
  return entries.map(({ key }: { key: string }) => key);
}

Deno.test("no response may be reused without revalidation", async () => {
  const h = harness();
  const stamp = await put(h, "a?ttl=1h", "x".repeat(2_000));
  const cases: [string, string, number, HeadersInit?][] = [
    ["GET", "/v1/kv/a", 200],
    ["HEAD", "/v1/kv/a", 200],
    ["GET", "/v1/kv/a", 200, { "accept-encoding": "gzip" }],
    ["GET", "/v1/kv/a", 304, { "if-none-match": `W/"${stamp}"` }],
    ["GET", "/v1/kv/b", 404],
    ["GET", "/v1/kv", 200],
    ["GET", "/v1/kv", 200, { accept: "application/x-ndjson" }],
    ["GET", "/v1/kv?wrong", 400],
    ["GET", "/v1/history/a", 200],
    ["GET", "/readyz", 200],
    ["GET", "/nowhere", 404],
    ["DELETE", "/v1/kv/a", 200],
  ];
  for (const [method, path, status, headers] of cases) {
    const response = await h.send(method, path, { headers });
    await response.bytes();
    deepEqual([response.status, response.headers.get("cache-control")], [status, "no-cache"], path);
  }
  equal((await h.send("GET", "/v1/kv")).headers.get("vary"), "accept");
});

Deno.test("a form-encoded prefix pages through and deletes only its own keys", async () => {
  const h = harness();
  for (const key of ["my%20docs/a", "my%20docs/b", "my+docs/a"]) await put(h, key, "x");
  const { cursor } = await (await h.send("GET", "/v1/kv?prefix=my+docs%2F&limit=1")).json();
  deepEqual(await keysOf(h, `cursor=${cursor}`), ["my docs/b"]);
  deepEqual(await keysOf(h, "prefix=my+docs/"), ["my+docs/a"]);
  for (const method of ["GET", "DELETE"]) {
    const { status, detail } = await (await h.send(method, "/v1/kv?prefix=my+docs")).json();
    equal(status, 400);
    match(detail, /prefix.*%2B.*%20/);
  }
  await h.send("DELETE", "/v1/kv?prefix=my+docs%2F");
  deepEqual(await keysOf(h, ""), ["my+docs/a"]);
});

Deno.test("queryPlus fixes the meaning in queries but not in paths", async () => {
  for (const [queryPlus, key] of [["plus", "a+b/"], ["space", "a b/"]] as const) {
    const h = harness({ queryPlus });
    for (const path of ["a+b/", "a%20b/"]) await put(h, path, "x");
    for (const prefix of ["a+b", "a+b/", "a+b%2F"]) {
      deepEqual(await keysOf(h, `prefix=${prefix}`), [key]);
    }
    equal((await h.send("GET", "/v1/kv?prefix=a+b")).headers.get("ankylo-warning"), null);
  }
});

Deno.test("the node that the client calls resolves +", async () => {
  await using given = await Forwarding.open(() => new Response("{}"));
  equal((await given.app.request("/v1/kv?prefix=a+b%2F&end=c+d")).status, 400);
  await given.app.request("/v1/kv?prefix=a+b%2F&end=c+d/");
  deepEqual(given.sent.map(({ target }) => target), ["/v1/kv?prefix=a%20b%2F&end=c+d/"]);
  const h = harness({ queryPlus: "space" });
  await put(h, "c+d", "x");
  const forwarded = { headers: { "ankylo-forwarded": "node2" } };
  equal((await (await h.send("GET", "/v1/kv?prefix=c+d&count_only", forwarded)).json()).count, 1);
});

Deno.test("non-ASCII UTF-8 text gains a charset, and can be written back unchanged", async () => {
  const h = harness();
  const text = new TextEncoder().encode("\ufeffGrüße\r\n");
  const cases: [string, Uint8Array<ArrayBuffer>, boolean][] = [
    ["text/plain", text, true],
    ["Text/CSV; header=present", text, true],
    ["application/yaml", text, true],
    ["text/plain; Charset=latin1", text, false],
    ["application/json", new TextEncoder().encode('"Grüße"'), false],
    ["application/octet-stream", text, false],
    ["text/csv", Uint8Array.of(0x61), false],
    ["text/plain", Uint8Array.of(0xfc), false],
  ];
  for (const [stored, body, isAdded] of cases) {
    const served = isAdded ? `${stored}; charset=utf-8` : stored;
    for (const type of [stored, served]) {
      await h.send("PUT", "/v1/kv/a", { body, headers: { "content-type": type } });
      const response = await h.send("GET", "/v1/kv/a");
      deepEqual([response.headers.get("content-type"), await response.bytes()], [served, body]);
      equal(response.headers.get("ankylo-stored-type"), type === served ? null : type);
      equal((await h.send("HEAD", "/v1/kv/a")).headers.get("content-type"), served);
      equal((await (await h.send("GET", "/v1/kv")).json()).entries[0].contentType, type);
    }
  }
});

Deno.test("ETags work without quotes, and a weak one is explained", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const write = (tag: string) =>
    h.send("PUT", "/v1/kv/a", { body: "2", headers: { "if-match": tag } });
  const { detail } = await problem(await write(`W/"${stamp}"`), 412, "precondition_failed");
  match(String(detail), /weak ETag/);
  deepEqual([(await write(stamp)).status, (await write(stamp)).status], [200, 412]);
  equal(await (await h.send("GET", `/v1/kv/a?wait=1s&after=W/"${stamp}"`)).text(), "2");
});

Deno.test("a write with an unsupported restriction changes nothing", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const date = "Mon, 01 Jan 2001 00:00:00 GMT";
  const cases = [
    ["PUT", "/v1/kv/a", "Content-Range", "bytes 0-0/9"],
    ["PUT", "/v1/kv/a", "Content-Range", "bytes 1-8/9"],
    ["PUT", "/v1/kv/a", "Content-Range", "bytes 0-8/*"],
    ["DELETE", "/v1/kv?prefix=a", "If-Unmodified-Since", date],
    ["DELETE", "/v1/kv?prefix=a", "If-Match", stamp],
  ];
  for (const [method, path, name, value] of cases) {
    const response = await h.send(method, path, { headers: { [name]: value } });
    equal((await problem(response, 400, "invalid_request")).header, name);
  }
  const headers = { "if-match": stamp, "if-unmodified-since": date };
  equal((await h.send("DELETE", "/v1/kv/a", { headers })).status, 200);
});

Deno.test("a write is applied if its date or range holds", async () => {
  const h = harness();
  const body = JSON.stringify({ revertTo: await put(h, "a", "1") });
  const status = async (line: string, given: Record<string, string>) => {
    const [method, path] = line.split(" ");
    const headers = { "content-type": "application/json", ...given };
    return (await h.send(method, path, { headers, ...method !== "DELETE" && { body } })).status;
  };
  const since = (ms: number) => ({ "if-unmodified-since": new Date(ms).toUTCString() });
  for (const line of ["PUT /v1/kv/a", "POST /v1/history/a", "DELETE /v1/kv/a"]) {
    const modifiedMs = Date.parse(
      (await h.send("GET", "/v1/kv/a")).headers.get("last-modified") ?? "",
    );
    equal(await status(line, since(modifiedMs - 1_000)), 412, line);
    equal(await status(line, since(modifiedMs)), 200, line);
  }
  equal(await status("PUT /v1/kv/a", { "if-unmodified-since": "0" }), 400);
  equal(await status("PUT /v1/kv/a", { ...since(0), "if-match": "*" }), 400);
  const retried = { ...since(0), "idempotency-key": "once" };
  const accepted: [string, Record<string, string>][] = [
    ["DELETE /v1/kv/a", since(0)],
    ["PUT /v1/kv/a", retried],
    ["PUT /v1/kv/a", retried],
    ["PUT /v1/kv/a", { "content-range": `bytes 0-${body.length - 1}/${body.length}` }],
    ["DELETE /v1/kv?prefix=a", { "if-match": "*" }],
    ["DELETE /v1/kv?prefix=a", since(Date.UTC(2200, 0))],
  ];
  for (const [line, headers] of accepted) {
    equal(await status(line, headers), 200, JSON.stringify(headers));
  }
});

Deno.test("a named content coding overrides *", () => {
  deepEqual(["*, gzip;q=0", "*;q=0, gzip", "br, *"].map(takesGzip), [false, true, true]);
});

Deno.test("the KV Connect endpoint stays below the path of a proxy", async () => {
  const h = harness();
  for (const path of ["/", "/db/shop", "/db/shop/"]) {
    for (const [version, prefix] of [[3, ""], [3, "/kv/"], [3, "//a"], [1, "/kv"]] as const) {
      const response = await h.post(
        path,
        { supportedVersions: [version] },
        { "x-forwarded-prefix": prefix },
      );
      const opened = `http://127.0.0.1/kv${path}`;
      const { endpoints: [{ url }] } = await response.json();
      equal(new URL(url, opened).href, `${opened.replace(/\/$/, "")}/v2`);
    }
  }
});

/**
 * One key over HTTP: values, conditions, remembered requests, limits.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { harness, problem, put } from "../../../../support/server/harness.ts";
import { storingHeaders } from "../../../../support/server/stored_values.ts";

Deno.test("GET answers the bytes, their type and their validators", async () => {
  const h = harness();
  const stamp = await put(h, "a/b%2Fc", "hällo", "text/plain; charset=utf-8");
  const response = await h.send("GET", "/v1/kv/a%2Fb/c");
  equal(response.status, 200);
  equal(await response.text(), "hällo");
  equal(response.headers.get("content-type"), "text/plain; charset=utf-8");
  equal(response.headers.get("etag"), `"${stamp}"`);
  equal(response.headers.get("last-modified"), "Mon, 21 Sep 2026 14:13:21 GMT");
  deepEqual(
    [...response.headers.keys()],
    ["ankylo-session", "cache-control", "content-type", "etag", "last-modified"],
  );
});

Deno.test("an answer says more where the request asks for it", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const told = async (headers: HeadersInit, path = "/v1/kv/a") => {
    const answer = await h.send("GET", path, { headers });
    equal(answer.headers.get("ankylo-session"), stamp);
    return [...answer.headers].filter(([name]) => /^(?:ankylo|x)-(?!session)/.test(name));
  };
  deepEqual(await told({ "ankylo-explain": "1" }), [
    ["ankylo-consistency", "linearizable"],
    ["ankylo-node", "node1"],
    ["ankylo-shard", "1"],
  ]);
  deepEqual(await told({ "ankylo-explain": "0" }), []);
  deepEqual(await told({ "x-request-id": "r1" }), [["x-request-id", "r1"]]);
  deepEqual(await told({ "ankylo-session": "0".repeat(20) }), []);
  deepEqual(await told({}, "/v1/kv/a?consistency=eventual"), []);
  deepEqual(await told({}, "/v1/kv/a?consistency=linearizable"), []);
  const [[name, id]] = await told({}, "/v1/kv/none");
  equal(name, "x-request-id");
  match(id, /^[0-9a-f]{4}-[0-9a-f]{12}$/);
  // IDs that shared a beginning could be a counter, which tells a tenant of others' requests.
  const [[, next]] = await told({}, "/v1/kv/none");
  equal(next.startsWith(id.slice(0, 12)), false);
});

Deno.test("writes and failed conditions send Ankylo-Session by default", async () => {
  const h = harness();
  for (const method of ["PUT", "DELETE"]) {
    const response = await h.send(method, "/v1/kv/a");
    equal(response.headers.get("ankylo-session"), (await response.json()).versionstamp);
  }
  const failed = await h.send("PUT", "/v1/kv/a", { body: "1", headers: { "if-match": "*" } });
  deepEqual([failed.status, failed.headers.get("ankylo-session")], [412, "0".repeat(20)]);
});

Deno.test("diagnosticHeaders sends node, shard, consistency and request ID", async () => {
  const h = harness({ hasDiagnosticHeaders: true });
  const { headers } = await h.send("PUT", "/v1/kv/a", { body: "1" });
  const values = ["node", "shard", "consistency"].map((name) => headers.get(`ankylo-${name}`));
  deepEqual(values, ["node1", "1", "linearizable"]);
  match(headers.get("x-request-id") ?? "", /^[0-9a-f]{4}-[0-9a-f]{12}$/);
});

Deno.test("PUT answers the versionstamp in body and ETag, and takes any bytes", async () => {
  const h = harness();
  const body = Uint8Array.from({ length: 256 }, (_, index) => index);
  const response = await h.send("PUT", "/v1/kv/%00%ff", { body });
  const text = await response.text();
  match(text, /^\{"versionstamp":"[0-9a-f]{16}0000"\}$/);
  equal(response.headers.get("content-type"), "application/json");
  equal(response.headers.get("etag"), JSON.stringify(JSON.parse(text).versionstamp));
  const read = await h.send("GET", "/v1/kv/%00%FF");
  deepEqual(await read.bytes(), body);
  equal(read.headers.get("content-type"), "application/octet-stream");
});

Deno.test("HEAD answers the headers of GET with the length and no body", async () => {
  const h = harness();
  await put(h, "a", "12345");
  const response = await h.send("HEAD", "/v1/kv/a");
  equal(response.status, 200);
  equal(response.headers.get("content-length"), "5");
  equal(await response.text(), "");
  equal((await h.send("HEAD", "/v1/kv/none")).status, 404);
});

Deno.test("GET of a key without a value is a problem that names the key", async () => {
  const h = harness();
  const body = await problem(await h.send("GET", "/v1/kv/no%20key"), 404, "key_not_found");
  equal(body.key, "no key");
  const binary = await problem(await h.send("GET", "/v1/kv/%ff"), 404, "key_not_found");
  equal(binary.keyBase64, "/w==");
});

Deno.test("a problem has the expected bytes", async () => {
  const response = await harness().send("GET", "/v1/kv/none");
  equal(
    await response.text(),
    '{"type":"/docs#key_not_found","title":"Key not found","status":404,' +
      '"detail":"The key does not exist","code":"key_not_found","retryable":false,' +
      '"key":"none"}',
  );
});

Deno.test("If-None-Match on GET answers 304 for a list, a weak tag and *", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  for (const tag of [`"${stamp}"`, `"00000000000000000000", W/"${stamp}"`, "*"]) {
    const response = await h.send("GET", "/v1/kv/a", { headers: { "if-none-match": tag } });
    equal(response.status, 304, tag);
    equal(response.headers.get("etag"), `"${stamp}"`);
    equal(await response.text(), "");
  }
  const other = { "if-none-match": '"00000000000000010000", "anything"' };
  equal((await h.send("GET", "/v1/kv/a", { headers: other })).status, 200);
  const any = { "if-none-match": "*" };
  await problem(await h.send("GET", "/v1/kv/none", { headers: any }), 404, "key_not_found");
});

Deno.test("If-Match on GET answers 412 unless it names the newest version", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const good = { "if-match": `"${stamp}"` };
  equal((await h.send("GET", "/v1/kv/a", { headers: good })).status, 200);
  const weak = { "if-match": `W/"${stamp}"` };
  await problem(await h.send("GET", "/v1/kv/a", { headers: weak }), 412, "precondition_failed");
});

Deno.test("If-Match on PUT writes over the named versions only", async () => {
  const h = harness();
  const first = await put(h, "a", "1");
  const second = await put(h, "a", "2");
  const stale = { "if-match": `"${first}"` };
  const refused = await h.send("PUT", "/v1/kv/a", { body: "3", headers: stale });
  const body = await problem(refused, 412, "precondition_failed");
  equal(body.versionstamp, second);
  equal(body.key, "a");
  const either = { "if-match": `"${first}", "${second}"` };
  equal((await h.send("PUT", "/v1/kv/a", { body: "3", headers: either })).status, 200);
  equal(await (await h.send("GET", "/v1/kv/a")).text(), "3");
  const foreign = { "if-match": '"not-ours"' };
  const never = await h.send("PUT", "/v1/kv/a", { body: "4", headers: foreign });
  await problem(never, 412, "precondition_failed");
});

Deno.test("If-Match: * needs a value and If-None-Match: * needs none", async () => {
  const h = harness();
  const exists = { body: "1", headers: { "if-match": "*" } };
  const absent = { body: "1", headers: { "if-none-match": "*" } };
  await problem(await h.send("PUT", "/v1/kv/a", exists), 412, "precondition_failed");
  equal((await h.send("PUT", "/v1/kv/a", absent)).status, 200);
  await problem(await h.send("PUT", "/v1/kv/a", absent), 412, "precondition_failed");
  equal((await h.send("PUT", "/v1/kv/a", exists)).status, 200);
});

const badConditions: Record<string, Record<string, string>> = {
  "a truncated tag without quotes": { "if-match": "0000000000000001" },
  "an empty list": { "if-match": " , " },
  "both headers": { "if-match": "*", "if-none-match": "*" },
  "If-None-Match with a tag on a write": { "if-none-match": '"00000000000000010000"' },
};
for (const [name, headers] of Object.entries(badConditions)) {
  Deno.test(`PUT refuses ${name}`, async () => {
    const response = await harness().send("PUT", "/v1/kv/a", { body: "1", headers });
    await problem(response, 400, "invalid_request");
  });
}

Deno.test("DELETE tells whether there was a value, and obeys If-Match", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const wrong = { headers: { "if-match": '"00000000000000010000"' } };
  await problem(await h.send("DELETE", "/v1/kv/a", wrong), 412, "precondition_failed");
  const right = { headers: { "if-match": `"${stamp}"` } };
  const first = await (await h.send("DELETE", "/v1/kv/a", right)).json();
  equal(first.deleted, true);
  const again = await (await h.send("DELETE", "/v1/kv/a")).json();
  equal(again.deleted, false);
  notEqual(again.versionstamp, first.versionstamp);
  await problem(await h.send("GET", "/v1/kv/a"), 404, "key_not_found");
});

Deno.test("an Idempotency-Key repeats the answer and refuses another request", async () => {
  const h = harness();
  const headers = { "idempotency-key": "k1", "content-type": "text/plain" };
  const first = await (await h.send("PUT", "/v1/kv/a", { body: "1", headers })).text();
  await put(h, "a", "2");
  equal(await (await h.send("PUT", "/v1/kv/a", { body: "1", headers })).text(), first);
  equal(await (await h.send("GET", "/v1/kv/a")).text(), "2");
  const otherBody = await h.send("PUT", "/v1/kv/a", { body: "9", headers });
  await problem(otherBody, 422, "idempotency_mismatch");
  const otherType = { ...headers, "content-type": "text/html" };
  const typed = await h.send("PUT", "/v1/kv/a", { body: "1", headers: otherType });
  await problem(typed, 422, "idempotency_mismatch");
  // Another path is another scope.
  equal((await h.send("PUT", "/v1/kv/b", { body: "9", headers })).status, 200);
});

Deno.test("an Idempotency-Key repeats a 412", async () => {
  const h = harness();
  const headers = { "idempotency-key": "k1", "if-match": "*" };
  await problem(await h.send("PUT", "/v1/kv/a", { headers }), 412, "precondition_failed");
  await put(h, "a", "1");
  await problem(await h.send("PUT", "/v1/kv/a", { headers }), 412, "precondition_failed");
});

Deno.test("an Idempotency-Key has 1 to 255 characters", async () => {
  const h = harness();
  const send = (key: string) => h.send("PUT", "/v1/kv/a", { headers: { "idempotency-key": key } });
  equal((await send("k".repeat(255))).status, 200);
  await problem(await send("k".repeat(256)), 400, "invalid_request");
  await problem(await send("\u00e9"), 400, "invalid_request");
});

Deno.test("a key has 1 to 2,048 bytes after decoding", async () => {
  const h = harness();
  for (const [length, status] of [[2_047, 200], [2_048, 200], [2_049, 400]]) {
    const path = `/v1/kv/${"%ff".repeat(length)}`;
    const response = await h.send("PUT", path, { body: "1" });
    equal(response.status, status, String(length));
    if (status === 400) equal((await problem(response, 400, "key_too_large")).limit, 2_048);
  }
  await problem(await h.send("PUT", "/v1/kv/", { body: "1" }), 400, "invalid_request");
});

Deno.test("a value keeps to its limit, with and without a declared length", async () => {
  const h = harness({ valueSizeBytesMax: 100 });
  for (const [length, status] of [[0, 200], [99, 200], [100, 200], [101, 413]]) {
    const body = "x".repeat(length);
    const headers = { "content-length": String(length) };
    equal((await h.send("PUT", "/v1/kv/a", { body })).status, status, String(length));
    equal((await h.send("PUT", "/v1/kv/a", { body, headers })).status, status, String(length));
  }
  const refused = await h.send("PUT", "/v1/kv/a", { body: "x".repeat(101) });
  equal((await problem(refused, 413, "value_too_large")).limit, 100);
});

Deno.test("a body that lies about its length is refused", async () => {
  const h = harness({ valueSizeBytesMax: 100 });
  const lying = { body: "x".repeat(101), headers: { "content-length": "5" } };
  await problem(await h.send("PUT", "/v1/kv/a", lying), 413, "value_too_large");
  const broken = { body: "x", headers: { "content-length": "-1" } };
  await problem(await h.send("PUT", "/v1/kv/a", broken), 400, "invalid_request");
});

const badPaths: Record<string, [string, number, string]> = {
  "a broken escape": ["/v1/kv/%zz", 400, "invalid_request"],
  "a cut escape": ["/v1/kv/a%f", 400, "invalid_request"],
  "an unknown parameter": ["/v1/kv/a?foo=1", 400, "invalid_request"],
  "a parameter given twice": [
    "/v1/kv/a?consistency=eventual&consistency=eventual",
    400,
    "invalid_request",
  ],
  "an unknown consistency": ["/v1/kv/a?consistency=strong", 400, "invalid_request"],
  "max_staleness without bounded": ["/v1/kv/a?max_staleness=1s", 400, "invalid_request"],
  "max_staleness that is no duration": [
    "/v1/kv/a?consistency=bounded&max_staleness=1",
    400,
    "invalid_request",
  ],
  "an at= that is no version": ["/v1/kv/a?at=1", 400, "invalid_request"],
  "an at= ahead of the clock": ["/v1/kv/a?at=2027-01-01T00:00:00Z", 400, "invalid_request"],
  "an at= that no version can have": ["/v1/kv/a?at=9999-01-01T00:00:00Z", 400, "invalid_request"],
};
for (const [name, [path, status, code]] of Object.entries(badPaths)) {
  Deno.test(`GET refuses ${name}`, async () => {
    await problem(await harness().send("GET", path), status, code);
  });
}

Deno.test("GET takes every consistency and says what it served", async () => {
  const h = harness();
  await put(h, "a", "1");
  const headers = { "ankylo-explain": "1" };
  for (const query of ["linearizable", "eventual", "bounded&max_staleness=500ms", "bounded"]) {
    const response = await h.send("GET", `/v1/kv/a?consistency=${query}`, { headers });
    equal(response.status, 200, query);
    equal(response.headers.get("ankylo-consistency"), "linearizable");
  }
});

Deno.test("PUT refuses a ttl out of bounds, a Content-Encoding and a wrong Content-Type", async () => {
  const h = harness();
  for (const ttl of ["0s", "36501d", "0", "", "-1s"]) {
    const refused = await h.send("PUT", `/v1/kv/a?ttl=${ttl}`);
    equal((await problem(refused, 400, "invalid_request")).parameter, "ttl");
  }
  const coded = await h.send("PUT", "/v1/kv/a", { headers: { "content-encoding": "gzip" } });
  await problem(coded, 415, "unsupported_media_type");
  const typed = await h.send("PUT", "/v1/kv/a", { headers: { "content-type": "text" } });
  await problem(typed, 400, "invalid_request");
});

Deno.test("PUT answers in MessagePack on request, and refuses other forms", async () => {
  const h = harness();
  const packed = await h.send("PUT", "/v1/kv/a", { headers: { accept: "application/msgpack" } });
  equal(packed.headers.get("content-type"), "application/msgpack");
  equal((await packed.bytes())[0], 0x81);
  const refused = await h.send("PUT", "/v1/kv/a", { headers: { accept: "image/png" } });
  await problem(refused, 406, "not_acceptable");
});

Deno.test("Ankylo-Session never falls below the one in the request", async () => {
  const h = harness();
  const session = "000fffffffffffff0000";
  const response = await h.send("GET", "/v1/kv/a", { headers: { "ankylo-session": session } });
  equal(response.headers.get("ankylo-session"), session);
  for (const garbage of ["x", "000FFFFFFFFFFFFF0000", "ffffffffffffffff0000", ""]) {
    const refused = await h.send("GET", "/v1/kv/a", { headers: { "ankylo-session": garbage } });
    await problem(refused, 400, "invalid_request");
  }
});

Deno.test("a session that a restore has undone is 410 for reads and writes, and changes nothing", async () => {
  const h = harness();
  const stamp = await put(h, "a", "one");
  const version = Number.parseInt(stamp.slice(0, 16), 16);
  h.database.abandoned = { after: version - 2, before: version + 1 };
  const headers = { "ankylo-session": stamp };
  for (const method of ["GET", "PUT", "DELETE"]) {
    const body = method === "PUT" ? "two" : undefined;
    const refused = await h.send(method, "/v1/kv/a", { headers, body });
    equal(refused.headers.get("ankylo-session"), null);
    const { header } = await problem(refused, 410, "version_abandoned");
    equal(header, "Ankylo-Session", "clients begin a new session then");
  }
  equal(await (await h.send("GET", "/v1/kv/a")).text(), "one");
  h.database.abandoned = { after: version, before: version + 9 };
  equal((await h.send("GET", "/v1/kv/a", { headers })).status, 200, "what came back is no secret");
});

Deno.test("at= reads an old value by versionstamp and by time", async () => {
  const h = harness();
  const first = await put(h, "a", "one");
  h.clock.advance(1_000);
  const second = await put(h, "a", "two");
  h.clock.advance(1_000);
  await h.send("DELETE", "/v1/kv/a");
  const headers = { "ankylo-session": "0".repeat(20) };
  const read = (at: string) => h.send("GET", `/v1/kv/a?at=${at}`, { headers });
  const then = await read(first);
  equal(await then.text(), "one");
  equal(then.headers.get("etag"), `"${first}"`);
  equal(then.headers.get("ankylo-session"), first);
  equal(await (await read(second)).text(), "two");
  equal(await (await read("2026-09-21T14:13:21.999999Z")).text(), "one");
  equal(await (await read("2026-09-21T16:13:22%2B02:00")).text(), "two");
  await problem(await read("2026-09-21T14:13:21Z"), 404, "key_not_found");
  await problem(await h.send("GET", "/v1/kv/a"), 404, "key_not_found");
  const matching = { headers: { "if-none-match": `"${first}"` } };
  equal((await h.send("GET", `/v1/kv/a?at=${first}`, matching)).status, 304);
});

Deno.test("at= does not move the session back", async () => {
  const h = harness();
  const first = await put(h, "a", "one");
  const second = await put(h, "a", "two");
  const headers = { "ankylo-session": second };
  const response = await h.send("GET", `/v1/kv/a?at=${first}`, { headers });
  equal(await response.text(), "one");
  equal(response.headers.get("ankylo-session"), second);
});

Deno.test("at= with a vacuumed version is 410 and names the oldest one", async () => {
  const h = harness();
  const first = await put(h, "a", "one");
  const second = await put(h, "a", "two");
  h.database.watermark = h.database.lastVersion;
  const refused = await h.send("GET", `/v1/kv/a?at=${first}`);
  const { oldest, oldestTime } = await problem(refused, 410, "version_vacuumed");
  deepEqual([oldest, oldestTime], [second, "2026-09-21T14:13:21.000002Z"]);
  equal((await h.send("GET", `/v1/kv/a?at=${oldest}`)).status, 200);
});

Deno.test("a value with a ttl shows its expiry, and is gone after it", async () => {
  const h = harness();
  equal((await h.send("PUT", "/v1/kv/a?ttl=1500ms", { body: "1" })).status, 200);
  for (const method of ["GET", "HEAD"]) {
    const { headers } = await h.send(method, "/v1/kv/a");
    equal(headers.get("expires"), "Mon, 21 Sep 2026 14:13:23 GMT", "rounded up to a second");
    equal(headers.get("ankylo-expires-at"), "2026-09-21T14:13:22.500001Z");
  }
  const any = { headers: { "if-none-match": "*" } };
  equal((await h.send("GET", "/v1/kv/a", any)).headers.has("expires"), true);
  h.clock.advance(1_500);
  equal((await h.send("GET", "/v1/kv/a")).status, 200);
  h.clock.advance(1);
  await problem(await h.send("GET", "/v1/kv/a"), 404, "key_not_found");
  await put(h, "a", "stays");
  equal((await h.send("GET", "/v1/kv/a")).headers.has("expires"), false);
});

Deno.test("an Idempotency-Key tells requests with different ttl apart", async () => {
  const h = harness();
  const init = { body: "1", headers: { "idempotency-key": "k1" } };
  equal((await h.send("PUT", "/v1/kv/a?ttl=5s", init)).status, 200);
  equal((await h.send("PUT", "/v1/kv/a?ttl=5s", init)).status, 200);
  const other = await h.send("PUT", "/v1/kv/a?ttl=6s", init);
  await problem(other, 422, "idempotency_mismatch");
});

Deno.test("a stored page cannot run as a page of the node, and common values have no more headers", async () => {
  const h = harness();
  const types = ["text/html", "image/svg+xml", "application/xhtml+xml", "text/xml", "x/y", "*/*"];
  // Of a list of types, a browser takes the last.
  const lists = ["text/plain;,text/html", "application/json; a=b, image/svg+xml"];
  for (const type of [...types, ...lists]) {
    const valueBase64 = btoa("<script>alert(1)</script>");
    await h.post("/v1/txn", {
      mutations: [{ op: "set", key: "page", valueBase64, contentType: type }],
    });
    for (const method of ["GET", "HEAD"]) {
      const { headers } = await h.send(method, "/v1/kv/page");
      equal(headers.get("content-security-policy"), "sandbox", type);
      equal(headers.get("x-content-type-options"), "nosniff", type);
    }
  }
  for (const type of ["text/plain;charset=UTF-8", "application/json", "application/octet-stream"]) {
    await put(h, "value", "1", type);
    equal((await h.send("GET", "/v1/kv/value")).headers.has("content-security-policy"), false);
  }
});

Deno.test("what curl -d sends is text, if it is UTF-8", async () => {
  const h = harness();
  const typeOf = async (body: BodyInit, type = "application/x-www-form-urlencoded") => {
    await h.send("PUT", "/v1/kv/a", { body, headers: { "content-type": type } });
    return (await h.send("GET", "/v1/kv/a")).headers.get("content-type");
  };
  equal(await typeOf("h\u00e4llo"), "text/plain; charset=utf-8");
  equal(await typeOf(Uint8Array.of(0xff)), "application/x-www-form-urlencoded");
  const form = "application/x-www-form-urlencoded;charset=UTF-8";
  equal(await typeOf("a=b", form), form);
});

Deno.test("GET returns every byte of a text value, ASCII or not", async () => {
  const h = harness();
  for (const type of ["text/plain", "application/json"]) {
    for (const [length, modulus] of [[0, 1], [128, 128], [129, 256], [1_024, 128], [1_025, 128]]) {
      const body = Uint8Array.from({ length }, (_, at) => at % modulus);
      await (await h.send("PUT", "/v1/kv/a", { body, headers: storingHeaders(body, type) })).text();
      const response = await h.send("GET", "/v1/kv/a");
      deepEqual([response.headers.get("content-type"), await response.bytes()], [type, body]);
    }
  }
});

Deno.test("a wildcard Content-Type counts as none", async () => {
  const h = harness();
  for (const type of ["*/*", "text/*", "application/*; q=0.5"]) {
    await put(h, "a", "x", type);
    const { headers } = await h.send("GET", "/v1/kv/a");
    equal(headers.get("content-type"), "application/octet-stream", type);
  }
  await put(h, "a", "x", 'text/x; path="a/*"');
  equal((await h.send("GET", "/v1/kv/a")).headers.get("content-type"), 'text/x; path="a/*"');
});

// Warnings, previews and the bodies of refusals cost little, however large the request or the data.
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { adviceBytesMax } from "../../../../server/formats/warnings.ts";
import { sumBy } from "../../../../storage/env/mod.ts";
import { ExactClient } from "../../../support/server/exact_client.ts";
import { harness, problem } from "../../../support/server/harness.ts";
import { numbersTo } from "../../../support/share.ts";
import { built } from "../../../support/sharding/indexed_cluster.ts";
import { ArchivedCluster } from "../../backup/archive_fixture.ts";

const json = { "content-type": "application/json" };

/** Counts the characters that are parsed as JSON. */
function parsing(): Disposable & { length: number } {
  const { parse } = JSON;
  const meter = { length: 0, [Symbol.dispose]: () => void (JSON.parse = parse) };
  JSON.parse = (text, reviver) => {
    meter.length += text.length;
    return parse(text, reviver);
  };
  return meter;
}

Deno.test("a body that its route does not take is refused without being parsed", async () => {
  const rights = [{ prefix: "a/", can: "read" }];
  const h = harness({ tokens: [{ name: "root", token: "root" }] });
  const issued = await h.post(
    "/v1/admin/tokens",
    { name: "app", rights },
    { authorization: "Bearer root" },
  );
  const headers = { ...json, authorization: `Bearer ${(await issued.json()).token}` };
  const body = `{${numbersTo(100_000).map((at) => `"f${at}":1`)}}`;
  using parsed = parsing();
  const response = await h.send("DELETE", "/v1/kv/b/1", { headers, body });
  ok(parsed.length < 1_000);
  await problem(response, 400, "invalid_request");
});

Deno.test("a refusal quotes little of the request", async () => {
  const h = harness();
  const long = "x".repeat(500_000);
  for (
    const body of [
      { [long]: 1 },
      { mutations: [{ op: "set", key: "k", value: 1, [long]: 1 }] },
      { mutations: [{ op: long, key: "k" }] },
      { mutations: [{ op: "set", key: "k", value: 1, ttl: long }] },
      { mutations: [{ op: "set", key: long, value: 1 }] },
      { mutations: [{ op: "patch", key: "k", patch: [{ op: long, path: long }] }] },
      { checks: [{ key: "k", where: [`${long}=1`] }] },
    ]
  ) {
    const response = await h.post("/v1/txn", body);
    const text = await response.text();
    ok(response.status >= 400 && text.length < 10_000, `${text.length}: ${text.slice(0, 200)}`);
  }
});

Deno.test("a response parses few values to warn that they are unportable", async () => {
  const h = harness();
  const body = JSON.stringify(["\ud800".padEnd(600_000)]);
  for (const at of numbersTo(10)) {
    ok((await h.send("PUT", `/v1/kv/${at}`, { headers: json, body })).ok);
  }
  const lengthOf = async (query: string): Promise<[number, string | null]> => {
    using parsed = parsing();
    const response = await h.send("GET", `/v1/kv${query}`);
    await response.bytes();
    return [parsed.length, response.headers.get("ankylo-warning")];
  };
  const [[oneLength, warning], [allLength]] = [await lengthOf("?limit=1"), await lengthOf("")];
  match(warning ?? "", /^unportable_json/);
  // Embedding a value parses it at most once.
  ok(allLength <= oneLength + 9 * body.length, `${allLength} and ${oneLength}`);
});

Deno.test("advice and previews read a fixed amount of large values", async (test) => {
  await using cluster = await ArchivedCluster.open(["a"], { segmentSizeBytes: 4_194_304 });
  const client = new ExactClient(cluster);
  const { database } = cluster.member().node;
  const valueBytes = 900_000;
  const keys = numbersTo(30).map((n) => `u/${n}`);
  for (const [n, key] of keys.entries()) {
    equal(await client.put(key, JSON.stringify({ n, padding: "".padEnd(valueBytes) })), 200);
  }
  await client.send("PUT /v1/admin/indexes?prefix=u/&fields=n", '{"unique":true}');
  await built(cluster);
  const readSizes: number[] = [];
  const [get, query] = [database.get.bind(database), database.query.bind(database)];
  database.get = async (...call) => {
    const found = await get(...call);
    readSizes.push(found.value?.bytes.length ?? 0);
    return found;
  };
  database.query = async (...call) => {
    const found = await query(...call);
    readSizes.push(found.examinedBytes ?? 0);
    return found;
  };
  const readBytesOf = async (line: string, body?: object): Promise<number> => {
    await cluster.run(1_000);
    readSizes.length = 0;
    const { status, text } = await client.send(line, body && JSON.stringify(body));
    ok(status === 200 || status === 409, text);
    return sumBy(readSizes, (sizeBytes) => sizeBytes);
  };
  const isWithin = (readBytes: number, budgetBytes: number): void =>
    ok(
      readBytes > budgetBytes / 2 && readBytes < budgetBytes + 3 * valueBytes,
      `${readBytes} bytes`,
    );

  await test.step("the probes of a query that an index answers", async () => {
    isWithin(
      await readBytesOf("GET /v1/kv?prefix=u/&where=n=-1&where=a=1&where=b=2"),
      adviceBytesMax,
    );
  });
  await test.step("the values of failed checks", async () => {
    const checks = keys.map((key) => ({ key, where: ["n=-1"] }));
    isWithin(await readBytesOf("POST /v1/txn", { checks }), adviceBytesMax);
  });
  await test.step("the holders of unique values", async () => {
    const writes = keys.map((_, n) => (
      {
        keyBase64: btoa(`u/new${n}`),
        valueBase64: btoa(`{"n":${n}}`),
        contentType: json["content-type"],
      }
    ));
    isWithin(await readBytesOf("POST /v1/undo/conflicts?prefix=u/", { writes }), 16 * 1_048_576);
  });
  await test.step("a search that the budget has ended gives no warning", async () => {
    await client.put("u/z", '{"rare":1}');
    const { headers } = await client.send("GET /v1/kv?prefix=u/&where=rare=2");
    deepEqual(headers.get("ankylo-warning"), null);
  });
});

/**
 * The rules that protect indexes and stored values, which must not depend on the layout of the shards.
 * `tests/client/in_memory/value_rules_test.ts` has those that `memory()` shares.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { withTerms } from "../../../../../server/queues/formats/queue_item.ts";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { ExactClient, type Reply } from "../../../../support/server/exact_client.ts";
import { built, loneNode } from "../../../../support/sharding/indexed_cluster.ts";
import { numbersTo } from "../../../../support/share.ts";

const text = '{"email":"ada@example.org"}';
const asText = { "content-type": "text/plain" };
const uniqueIndex = "/v1/admin/indexes?prefix=user/&fields=email";
const layouts = {
  "one shard": () => loneNode(),
  "four shards": () => loneNode(4),
  "placed shards": placedCluster,
};

function reasonOf({ status, text }: Reply): string {
  return status === 200 ? "" : JSON.parse(text).reason;
}

/** Commits mutations together with writes in all shards. */
function commit(
  client: ExactClient,
  mutations: readonly object[],
  headers?: Record<string, string>,
): Promise<Reply> {
  const others = numbersTo(8).map((at) => ({ op: "set", key: `other/${at}`, value: at }));
  return client.send(
    "POST /v1/txn",
    JSON.stringify({ mutations: [...others, ...mutations] }),
    headers,
  );
}

for (const [name, open] of Object.entries(layouts)) {
  Deno.test(`no write stores a JSON object as text under an index, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    await client.send(`PUT ${uniqueIndex}`, '{"unique":true}');
    await built(cluster);
    const set = { op: "set", key: "user/1", value: text };
    const halves = [text.slice(0, 5), text.slice(5)].map((value) => ({
      ...set,
      op: "append",
      value,
    }));
    const refused = [
      await client.send("PUT /v1/kv/user/1", text, asText),
      await client.send("PUT /v1/kv/user/1?keep_ttl", text, asText),
      await client.send("PUT /v1/kv/user/1", JSON.stringify(text)),
      await client.send("POST /v1/queue/user/mail", text, asText),
      await client.send("PUT /v1/kv/user/0~%7B1%7D", text, {
        "content-type": "application/x-ankylo-job",
      }),
      await commit(client, [set]),
      await commit(client, halves),
    ];
    deepEqual(refused.map(reasonOf), refused.map(() => "json_as_text"));
    const operations = [set, { ...set, key: "user/2" }, { ...set, key: "user/3", value: "Ada" }];
    const batch = await client.send("POST /v1/batch", JSON.stringify({ operations }));
    const results: { reason?: string }[] = JSON.parse(batch.text).results;
    deepEqual(results.map(({ reason }) => reason), ["json_as_text", "json_as_text", undefined]);
    deepEqual(await client.keys("prefix="), ["user/3"]);
    equal((await client.send("POST /v1/queue/user/mail?job_id=one", "{}")).status, 200);
  });

  Deno.test(`an undelivered text object stays a job instead of escaping an index, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    await client.send(`PUT ${uniqueIndex}`, '{"unique":true}');
    await built(cluster);
    const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
    const item = withTerms(value, { pausesMs: [], undelivered: ["user/1"] });
    const headers = { "content-type": item.contentType };
    await client.send("POST /v1/queue/mail", new TextDecoder().decode(item.bytes), headers);
    const take = async (queue: string) =>
      JSON.parse((await client.send(`POST /v1/queue/${queue}/take?wait=1s`)).text);
    const { id } = await take("mail");
    await client.send("POST /v1/queues/mail/release", JSON.stringify({ id }));
    deepEqual(await client.keys("prefix=user/"), []);
    equal((await take("mail/dead")).value, text);
  });

  Deno.test(`an old text object can be renewed, reverted to and restored, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    const old = await client.send("PUT /v1/kv/user/1", text, asText);
    await client.send("POST /v1/queue/user/mail?job_id=one", text, asText);
    await client.send(`PUT ${uniqueIndex}`);
    await built(cluster);
    equal(reasonOf(await commit(client, [{ op: "touch", key: "user/1", ttl: "1h" }])), "");
    match((await client.send("POST /v1/queue/user/mail/take")).text, /ada@example/);
    await client.put("user/1", text);
    const revertTo = JSON.parse(old.text).versionstamp;
    equal(reasonOf(await client.send("POST /v1/history/user/1", JSON.stringify({ revertTo }))), "");
    const set = { op: "set", key: "user/2", value: text };
    equal(reasonOf(await commit(client, [set], { prefer: "item-role=job, verbatim" })), "");
  });

  Deno.test(`a new unique index fails at a text object, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    for (const key of ["user/1", "user/2", "user/3"]) {
      await client.put(key, text, "text/plain");
      await client.send(`PUT ${uniqueIndex}`, '{"unique":true}');
      await cluster.run(2_000);
      const [{ state, holders }] = JSON.parse(await client.get("/v1/admin/indexes")).indexes;
      deepEqual([state, holders[0].key], ["failed", key]);
      await client.put(key, JSON.stringify({ email: key }));
    }
    await client.send(`PUT ${uniqueIndex}`, '{"unique":true}');
    await built(cluster);
  });

  Deno.test(`a part of a transaction follows the rules for values, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    for (const key of ["a", "b", "c", "d"]) {
      await client.put(key, '{"n":1,"tags":[1]}');
      const merge = { op: "merge", key, value: { tags: { 0: 2 } } };
      equal(reasonOf(await commit(client, [merge])), "replaces_array");
      equal(
        reasonOf(await commit(client, [{ op: "append", key, value: "x" }])),
        "append_breaks_json",
      );
      await commit(client, [{ op: "add", key, field: "n", value: 1, window: "1h" }]);
      const { text, headers } = await client.send(`GET /v1/kv/${key}`);
      deepEqual([text, headers.has("ankylo-expires-at")], ['{"n":2,"tags":[1]}', true]);
    }
  });
}

Deno.test("a revert keeps the exact expiry, and its retry succeeds after that has passed", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const expiry = async () => (await client.send("GET /v1/kv/a")).headers.get("ankylo-expires-at");
  const revertTo = JSON.parse((await client.send("PUT /v1/kv/a?ttl=5s", "1")).text).versionstamp;
  const original = await expiry();
  await client.put("a", "2");
  const revert = (key: string) =>
    client.send("POST /v1/history/a", JSON.stringify({ revertTo, keepTtl: true }), {
      "idempotency-key": key,
    });
  const first = await revert("one");
  equal(await expiry(), original);
  await cluster.run(6_000);
  equal((await revert("one")).text, first.text);
  equal(reasonOf(await revert("two")), "version_expired");
});

Deno.test("a cluster at version 19 logs no rules, and refuses what the request alone shows", async () => {
  await using cluster = await loneNode(2, { protocolVersion: 19 });
  const client = new ExactClient(cluster);
  await client.send(`PUT ${uniqueIndex}`, '{"unique":true}');
  await built(cluster);
  equal(await client.put("user/1", text, "text/plain"), 200);
  const revertTo = JSON.parse((await client.send("PUT /v1/kv/a?ttl=1h", "[1]")).text).versionstamp;
  equal(reasonOf(await commit(client, [{ op: "merge", key: "a", value: 1 }])), "malformed");
  equal(reasonOf(await commit(client, [{ op: "merge", key: "a", value: {} }])), "");
  const revert = (fields: object) =>
    client.send("POST /v1/history/a", JSON.stringify({ revertTo, ...fields }));
  equal(reasonOf(await revert({})), "drops_expiry");
  equal(reasonOf(await revert({ keepTtl: true })), "");
  equal((await client.send("GET /v1/kv/a")).headers.has("ankylo-expires-at"), true);
});

Deno.test("no write rounds a long number", async () => {
  await using cluster = await loneNode(2);
  const client = new ExactClient(cluster);
  for (
    const number of [
      "9007199254740993",
      "0.12345678901234567890123",

      "-123456789012345678901234567890",
    ]
  ) {
    const document = `{"n":${number}}`;
    const writes = [
      `"op":"set","value":${document}`,
      `"op":"merge","upsert":true,"value":${document}`,
      `"op":"patch","value":[{"op":"add","path":"/n","value":${number}}]`,
      `"op":"add","field":"n","value":${number}`,
    ];
    for (const [path, list] of [["txn", "mutations"], ["batch", "operations"]]) {
      for (const write of writes) {
        await client.put("a", "{}");
        await client.send(`POST /v1/${path}`, `{"${list}":[{"key":"a",${write}}]}`);
        await client.send("PATCH /v1/kv/a", '{"other":null}');
        equal(await client.get("/v1/kv/a"), document, `${path} ${write}`);
      }
      await client.send(
        `POST /v1/${path}`,
        `{"${list}":[{"op":"enqueue","queue":"q","value":${document}}]}`,
      );
      const taken = await client.send("POST /v1/queue/q/take");
      equal(taken.text.includes(document), true, taken.text);
    }
  }
  await client.put("sum/1", '{"n":9007199254740993}');
  await client.put("sum/2", '{"n":2}');
  match(await client.get("/v1/kv?prefix=sum/&sum=n&max=n"), /9007199254740995.*9007199254740993/);
});

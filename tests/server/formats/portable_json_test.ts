/**
 * No stored document makes a response unreadable.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { v8OfJson } from "../../../server/node/mod.ts";
import { contentObject } from "../../../server/formats/entries.ts";
import { packMessage, unpackMessage } from "../../../server/formats/message_pack.ts";
import { unportablePart, wellFormedJson } from "../../../server/formats/portable_json.ts";
import * as fc from "../../support/fast_check.ts";
import { fetchOf } from "../../support/server/cluster_client.ts";
import { ExactClient } from "../../support/server/exact_client.ts";
import { loneNode } from "../../support/sharding/indexed_cluster.ts";
import { storingHeaders } from "../../support/server/stored_values.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);

/** Valid JSON that strict parsers reject. */
const unportable = [
  ...['{"a":"Hi \\ud83d"}', '{"a":"\\uDE00\\ud83d"}', '{"\\ud83d":1,"a":2}', '"\\ud800"'],
  ...[`{"a":"${"x".repeat(70)}\\ud83d"}`, '{"a":-1e999}', `{"a":${"9".repeat(400)}}`],
  ...[`{"a":${nested(120)}}`, `{"a":${nested(400)}}`],
];
const unusual = [
  ...['{"constructor":"x","toJSON":"y"}', '{"a":{"constructor":null,"toJSON":{}}}'],
  ...['{"hasOwnProperty":1,"length":3,"":0}', '{"a":{"rawJSON":"}"}}', '{"a":1,"a":"\\u0000"}'],
  ...['{"a":{"__proto__":{"b":1}}}', '{"\\u005f_proto__":1}', '{"a":"\\ud83d\\ude00\\\\ud83d"}'],
  ...['{"a":[-0,1e-999,18446744073709551616,1e308]}', '\ufeff{"a":1}', '{"a":\r\n"\u2028"}', "{"],
];

/** Walks a parsed value, and so shares nothing with the scanner under test. */
function isPortable(value: unknown, depthLeft: number): boolean {
  if (typeof value === "string") return value.isWellFormed();
  if (typeof value === "number") return Number.isFinite(value);
  if (typeof value !== "object" || value === null) return true;
  return depthLeft > 0 &&
    Object.entries(value).flat().every((item) => isPortable(item, depthLeft - 1));
}

function checkStrictJson(text: string, label: string): void {
  ok(isPortable(JSON.parse(text), 100), label);
}

Deno.test("unportablePart() agrees with a walk of the parsed value", async () => {
  const parts = ["\\ud83d", "\\uDBFF", "\\udc00", "\\uDFFF", "\\ud7ff", "\\ue000", "\\\\", '\\"'];
  const text = fc.array(fc.constantFrom(...parts, "ud83d", "[", "1e999", "é"), { maxLength: 4 })
    .map((chosen) => `"${chosen.join("")}"`);
  const other = fc.constantFrom(
    ...["1e308", "1.8E+308", "-2e308", "0e999", "1e-999", "true", "false", nested(89), nested(90)],
    ...["1".repeat(309), "2".repeat(309), `0.${"1".repeat(400)}`],
  );
  await fc.assert(
    fc.property(fc.array(fc.oneof(text, other), { maxLength: 3 }), (items) => {
      const json = `[${items}]`;
      equal(unportablePart(encoder.encode(json)) === undefined, isPortable(JSON.parse(json), 90));
    }),
    { numRuns: 500 },
  );
});

Deno.test("wellFormedJson() replaces unpaired surrogates, and nothing else", () => {
  deepEqual(JSON.parse(wellFormedJson({ "\udc00": "\\\ud83d \\ud83d 😀" })), {
    "\ufffd": "\\\ufffd \\ud83d 😀",
  });
});

Deno.test("strict decoders read every response that contains unusual documents", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const json = "application/json";
  const values: (readonly [Uint8Array, string])[] = [
    ...[...unportable, ...unusual].map((text) => [encoder.encode(text), json] as const),
    [Uint8Array.of(0x22, 0xed, 0xa0, 0xbd, 0x22), json],
    [Uint8Array.of(0xed, 0xa0, 0xbd), "text/plain"],
    [encoder.encode("\ufeffa\n\ndata: b\r"), "text/plain"],
    [Uint8Array.of(0xd4, 0x72, 0x40), "application/msgpack"],
    [v8OfJson({ a: "\ud83d" }), "application/x-deno-v8"],
  ];
  const keys = values.map((_, place) => `d/${10 + place}`);
  for (const [place, [bytes, type]] of values.entries()) {
    const body = new Uint8Array(bytes);
    for (const key of [keys[place], "versions", `d/%ed%a0%bd${place}`]) {
      equal(await client.put(key, body, type), 200);
    }
    equal((await client.send("POST /v1/queue/q", body, storingHeaders(body, type))).status, 200);
  }
  const withValues: (readonly [line: string, body?: string])[] = [
    ...["", "&where=a", "&select=a", "&order=a"].map((more) =>
      [`GET /v1/kv?prefix=d/${more}`] as const
    ),
    ["GET /v1/history/versions?limit=100"],
    ["GET /v1/queue/q?peek=100"],
    ["POST /v1/txn?", JSON.stringify({ reads: keys })],
    ["POST /v1/batch?", JSON.stringify({ operations: keys.map((key) => ({ op: "get", key })) })],
  ];
  const packed = { accept: "application/msgpack" };
  for (const [line, body] of withValues) {
    const { status, bytes, text } = await client.send(line, body, packed);
    equal(status, 200, `${line}: ${text}`);
    // It refuses invalid UTF-8, extension types, deep nesting and __proto__ before it calls msgpackr.
    unpackMessage(bytes);
    const exact = await client.send(`${line}&exact`, body);
    checkStrictJson(decoder.decode(exact.bytes), line);
    equal(exact.headers.get("ankylo-warning"), null);
    const plain = await client.send(line, body);
    JSON.parse(decoder.decode(plain.bytes));
    match(plain.headers.get("ankylo-warning") ?? "", /unportable_json: .* exact=true/, line);
  }
  const take = await client.send("POST /v1/queue/q/take?limit=100", undefined, packed);
  const { items } = unpackMessage(take.bytes) as { items: { id: string; value: unknown }[] };
  deepEqual(
    items.slice(0, unportable.length + 1).map(({ value }) =>
      value instanceof Uint8Array ? decoder.decode(value) : value
    ),
    [...unportable, { constructor: "x", toJSON: "y" }],
  );

  const release = JSON.stringify({ id: items[0].id, reason: "cut \ud83d", delay: 0 });
  equal((await client.send("POST /v1/queues/q/release", release)).status, 200);
  const quoting: (readonly [line: string, body?: string])[] = [
    ["GET /v1/queue/q?peek=100&exact"],
    ...["group=a", "group=/2,a", "min=a", "group=a&min=a"].map((more) =>
      [`GET /v1/kv?prefix=d/&where=a>=""&${more}`.replaceAll(/[>"]/g, encodeURIComponent)] as const
    ),
    ["GET /v1/kv?prefix=d/&group=a"],
    ["POST /v1/txn", '{"\\ud83d":1}'],
    ["POST /v1/batch", '{"operations":[{"op":"get","\\ud83d":1}]}'],
    [
      "POST /v1/txn",
      '{"mutations":[{"op":"patch","key":"d/10","value":[{"op":"remove","path":"/\\ud83d"}]}]}',
    ],
  ];
  for (const [line, body] of quoting) {
    const plain = await client.send(line, body);
    ok(body === undefined ? plain.status === 200 : plain.status < 500, `${line}: ${plain.text}`);
    checkStrictJson(decoder.decode(plain.bytes), line);
    const reply = await client.send(line, body, packed);
    equal(reply.status, plain.status, line);
    if (reply.status === 200) unpackMessage(reply.bytes);
  }

  const streamed = await client.send("GET /v1/kv?prefix=d/&exact", undefined, {
    accept: "application/x-ndjson",
  });
  const lines = decoder.decode(streamed.bytes).trimEnd().split(/\r\n?|\n/);
  ok(lines.length >= 2 * values.length);
  for (const line of lines) checkStrictJson(line, line.slice(0, 80));

  const watch = async (): Promise<string> => {
    const response = await fetchOf(cluster)("http://127.0.0.1/v1/watch?prefix=d/&initial&exact");
    const stream = new TextDecoder("utf-8", { fatal: true });
    let text = "";
    for await (const chunk of response.body ?? []) {
      text += stream.decode(chunk, { stream: true });
      if (text.split("\ndata: ").length > 2 * values.length && text.endsWith("\n\n")) break;
    }
    return text;
  };
  for (const line of (await cluster.world.scheduler.until(watch())).split(/\r\n?|\n/)) {
    if (line.startsWith("data: ")) checkStrictJson(line.slice(6), line.slice(0, 80));
    else match(line, /^(?:event: |id: |retry: |:|$)/);
  }
});

Deno.test("MessagePack returns a document of any depth as bytes", () => {
  const bytes = encoder.encode(nested(100_000));
  const stored = { bytes, contentType: "application/json", version: 1, expiresAt: undefined };
  deepEqual(unpackMessage(packMessage(contentObject(stored).value)), bytes);
});

Deno.test("a JSON page keeps an unportable document in value, and warns of no other", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  await client.put("a", unportable[0]);
  for (const [place, text] of unusual.entries()) await client.put(`b${place}`, text);
  const first = async (query: string) => JSON.parse(await client.get(`/v1/kv?${query}`)).entries[0];
  deepEqual((await first("prefix=a")).value, { a: "Hi \ud83d" });
  equal(atob((await first("prefix=a&exact")).valueBase64), unportable[0]);
  for (const query of ["prefix=b", "prefix=a&keys_only"]) {
    equal((await client.send(`GET /v1/kv?${query}`)).headers.get("ankylo-warning"), null);
  }
});

import { deepEqual, equal } from "node:assert/strict";
import {
  GzipPieces,
  isCompressible,
  takesGzip,
} from "../../../../server/requests/exchange/compression.ts";
import { harness, put } from "../../../support/server/harness.ts";

const accepted: readonly [string | null, boolean][] = [
  [null, false],
  ["", false],
  ["identity", false],
  ["gzip", true],
  ["deflate, gzip, br", true],
  ["br;q=1.0, GZIP;q=0.5", true],
  ["gzip;q=0", false],
  ["gzip; q=0.0, br", false],
  ["*", true],
  ["xgzip", false],
];
for (const [header, want] of accepted) {
  Deno.test(`takesGzip() of ${header} is ${want}`, () => equal(takesGzip(header), want));
}

Deno.test("isCompressible() leaves out what is compressed already", () => {
  const types = ["text/html; charset=utf-8", "application/json", "image/svg+xml", "image/png"];
  deepEqual([...types, "application/octet-stream"].map(isCompressible), [
    true,
    true,
    true,
    false,
    false,
  ]);
});

/** Returns what a client makes of compressed bytes. */
function unpacked(...pieces: Uint8Array<ArrayBuffer>[]): Promise<Uint8Array> {
  const stream = new Blob(pieces).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).bytes();
}

Deno.test("GzipPieces.next() makes one file of several pieces", async () => {
  const given = Uint8Array.from({ length: 90_000 }, (_, at) => (at * at) >> 9);
  const gzip = new GzipPieces();
  const pieces = [0, 40_000, 50_000].map((start, at, starts) =>
    gzip.next(given.subarray(start, starts[at + 1]), at === 2)
  );
  deepEqual(await unpacked(...pieces), given);
});

const gzip = { "accept-encoding": "gzip" };

for (const length of [1_025, 300_000, 600_000]) {
  Deno.test(`an answer of ${length} bytes is compressed for who takes it, with the same ETag`, async () => {
    const h = harness();
    const text = "ab ".repeat(length / 3 + 1).slice(0, length);
    const versionstamp = await put(h, "a", text);
    const small = await h.send("GET", "/v1/kv/a", { headers: gzip });
    equal(small.headers.get("content-encoding"), "gzip");
    equal(small.headers.get("vary"), "accept-encoding");
    equal(small.headers.get("content-length"), null);
    equal(small.headers.get("etag"), `"${versionstamp}"`);
    const bytes = await small.bytes();
    equal(bytes.length < length / 2, true);
    equal(new TextDecoder().decode(await unpacked(bytes)), text);
    const whole = await h.send("GET", "/v1/kv/a");
    equal(whole.headers.get("content-encoding"), null);
    equal(await whole.text(), text);
  });
}

Deno.test("small answers, pictures and streams go out as they are", async () => {
  const h = harness();
  await put(h, "small", "x".repeat(1_024));
  await put(h, "picture", "x".repeat(5_000), "image/png");
  const coding = async (path: string, headers = {}) => {
    const answer = await h.send("GET", path, { headers: { ...gzip, ...headers } });
    await answer.body?.cancel();
    return answer.headers.get("content-encoding");
  };
  equal(await coding("/v1/kv/small"), null);
  equal(await coding("/v1/kv/picture"), null);
  equal(await coding("/v1/kv", { accept: "application/x-ndjson" }), null);
  equal(await coding("/v1/watch"), null);
  equal(await coding("/v1/kv"), "gzip");
  // The node that has passed it on answers a client of its own.
  equal(await coding("/v1/kv", { "ankylo-forwarded": "node2" }), null);
});

import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { packMessage } from "../../../../server/formats/message_pack.ts";
import { hasJustCollected } from "../../../../storage/env/mod.ts";
import { harness, problem } from "../../../support/server/harness.ts";
import { settled } from "../../../support/server/held_calls.ts";
import { isLongRun } from "../../../support/share.ts";
import { residentSize } from "../../../support/resident_size.ts";

const mebibyte = 1_048_576;
const lowLimit = { memoryLimitBytes: 256 * mebibyte };
const json = { "content-type": "application/json" };

/** Returns an application whose time slices end at once. */
function application(config: Parameters<typeof harness>[0] = {}): ReturnType<typeof harness> {
  const h = harness(config);
  h.clock.yield = () => Promise.resolve();
  return h;
}

Deno.test("a body that cannot fit the memory limit is refused without being read whole", async () => {
  using _small = residentSize(0);
  const h = application(lowLimit);
  const chunk = new Uint8Array(mebibyte);
  for (const path of ["/v1/batch", "/v1/txn"]) {
    for (const length of [String(12 * mebibyte), undefined]) {
      let readCount = 0;
      const body = new ReadableStream({
        pull: (stream) => ++readCount > 12 ? stream.close() : stream.enqueue(chunk.slice()),
      });
      const headers = { ...json, ...length && { "content-length": length } };
      const response = await h.send("POST", path, { headers, body });
      const { limit } = await problem(response, 413, "request_too_large");
      equal(Math.floor(Number(limit) / mebibyte), 4);
      ok(readCount < 12, `${readCount} chunks were read`);
    }
  }
});

Deno.test("a small body whose elements cannot fit the memory limit is refused", async () => {
  using _small = residentSize(0);
  const h = application(lowLimit);
  const operation = `{"op":"set","key":"a","value":[${"{},".repeat(100_000)}{}]}`;
  const body = `{"operations":[${new Array(6).fill(operation)}]}`;
  await problem(
    await h.send("POST", "/v1/batch", { headers: json, body }),
    413,
    "request_too_large",
  );
  // Its reservation has ended.
  const operations = new Array(3).fill({ op: "set", key: "a", value: "x".repeat(1_000_000) });
  equal((await h.post("/v1/batch", { operations })).status, 200);
});

const forms = {
  "application/json": (value: unknown) => Buffer.from(JSON.stringify(value)),
  "application/msgpack": (value: unknown) => Buffer.from(packMessage(value)),
};

for (const [type, encode] of Object.entries(forms)) {
  const isJson = type.endsWith("json");
  const headers = { "content-type": type };
  /** Returns a body in which the string `@` is replaced with bytes. */
  const bodyWith = (message: unknown, bytes: Uint8Array): Uint8Array<ArrayBuffer> => {
    const [whole, mark] = [encode(message), encode("@")];
    const at = whole.indexOf(mark);
    return Buffer.concat([whole.subarray(0, at), bytes, whole.subarray(at + mark.length)]);
  };

  Deno.test(`a list with too many items in ${type} is refused before they are parsed`, async () => {
    const h = application();
    for (
      const [path, field, limit] of [
        ["/v1/batch", "operations", 10_000],
        ["/v1/txn", "mutations", 10_000],
        ["/v1/txn", "reads", 1_000],
        ["/v1/txn", "checks", 1_000],
      ] as const
    ) {
      // A parser would fail at the first item, which is not UTF-8.
      const broken = isJson ? Uint8Array.of(0x22, 0xff, 0x22) : Uint8Array.of(0xa1, 0xff);
      const items = ["@", ...new Array(limit).fill(0), "x".repeat(600_000)];
      const body = bodyWith({ [field]: items }, broken);
      const found = await problem(
        await h.send("POST", path, { headers, body }),
        400,
        "invalid_request",
      );
      deepEqual([found.field, found.limit], [field, limit]);
    }
  });

  Deno.test(
    `an oversized value in ${type} fails alone, unparsed`,
    { ignore: !isLongRun },
    async () => {
      const h = application();
      const count = 1_100_000;
      const deep = isJson
        ? Buffer.from("[".repeat(count) + "]".repeat(count))
        : Buffer.concat([Buffer.alloc(count, 0x91), Uint8Array.of(0)]);
      const wide = encode(new Array(count).fill({}));
      const set = (value: unknown) => ({ op: "set", key: "a", value });
      for (const bytes of [deep, wide, encode("x".repeat(9 * mebibyte))]) {
        const send = (path: string, message: unknown) =>
          h.send("POST", path, { headers, body: bodyWith(message, bytes) });
        for (const at of [0, 1, 2]) {
          const operations = [set(1), set(2)].toSpliced(at, 0, set("@"));
          const { results } = await (await send("/v1/batch", { operations })).json();
          deepEqual(
            results.map(({ status }: { status: number }) => status),
            [200, 200].toSpliced(at, 0, 413),
          );
        }
        await problem(await send("/v1/txn", { mutations: [set("@")] }), 413, "value_too_large");
        await problem(await send("/v1/txn", { label: { a: "@" } }), 413, "request_too_large");
      }
    },
  );
}

Deno.test("a large request that the process cannot hold is refused, and a small one is served", async () => {
  const h = application({ memoryLimitBytes: 512 * mebibyte });
  const keys = Array.from({ length: 15 }, (_, at) => `k${at}`);
  const mutations = keys.map((key) => ({ op: "set", key, value: "x".repeat(1_000_000) }));
  const outcomeAt = async (residentBytes: number, request: object) => {
    using _ = residentSize(residentBytes);
    let response: Response | undefined;
    const headers = { ...json, "ankylo-timeout": "10m" };
    const body = JSON.stringify(request);
    Promise.resolve(h.send("POST", "/v1/txn", { headers, body })).then((one) => response = one);
    for (await settled(); response === undefined; await settled()) {
      // The rest after a collection passes in real time, so virtual deadlines must wait for it.
      if (!hasJustCollected()) h.clock.advance(50);
    }
    const text = await response.text();
    return response.ok ? "served" : JSON.parse(text).detail;
  };
  // Its body is small, but each operation takes kilobytes while it runs.
  const deletes = Array.from({ length: 10_000 }, (_, at) => ({ op: "delete", key: `d${at}` }));
  for (const request of [{ mutations }, { reads: keys }, { mutations: deletes }]) {
    match(
      await outcomeAt(495 * mebibyte, request),
      /too near its memory limit for one of this size/,
    );
    equal(await outcomeAt(400 * mebibyte, request), "served");
  }
  equal(await outcomeAt(480 * mebibyte, { mutations: mutations.slice(0, 2) }), "served");
});

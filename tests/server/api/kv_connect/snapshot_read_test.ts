import { deepEqual, equal, match } from "node:assert/strict";
import { call, entriesOf, message, textKey, withKv } from "./kv_client.ts";

Deno.test("snapshot_read lists in byte order, from both ends, in pages", async () => {
  await withKv(async (kv) => {
    const keys: Deno.KvKey[] = [
      [new Uint8Array([1])],
      ["a"],
      ["a", 1],
      ["b"],
      [-5n],
      [7n],
      [1.5],
      [false],
      [true],
    ];
    for (const key of keys.toReversed()) await kv.set(key, "x");
    const listed = async (options: Deno.KvListOptions) =>
      (await entriesOf(kv, options)).map((entry) => (entry as [Deno.KvKey])[0]);
    deepEqual(await listed({}), keys);
    deepEqual(await listed({ batchSize: 2 }), keys);
    deepEqual(await listed({ batchSize: 2, reverse: true }), keys.toReversed());
    deepEqual(await listed({ limit: 3 }), keys.slice(0, 3));
    const inside: unknown[] = [];
    for await (const { key } of kv.list({ start: ["a"], end: ["b"] })) inside.push(key);
    deepEqual(inside, [["a"], ["a", 1]]);
  });
});

Deno.test("snapshot_read reads several keys at one version", async () => {
  await withKv(async (kv) => {
    let isDone = false;
    const writing = (async () => {
      for (let count = 0; !isDone; count++) {
        await kv.atomic().set(["left"], count).set(["right"], count).commit();
      }
    })();
    for (let round = 0; round < 30; round++) {
      const [left, right] = await kv.getMany([["left"], ["right"]]);
      deepEqual([left.value, left.versionstamp], [right.value, right.versionstamp]);
    }
    isDone = true;
    await writing;
  });
});

Deno.test("snapshot_read leaves out the keys of other clients, and shows their values as bytes", async () => {
  await withKv(async (kv, { url }) => {
    await kv.set(["a"], 1);
    await kv.set([true], 2);
    const put = async (key: string, type: string) => {
      const path = `${url}/v1/kv/${encodeURIComponent(key)}`;
      const headers = { "content-type": type };
      const response = await fetch(path, { method: "PUT", body: "text", headers });
      await response.body?.cancel();
      equal(response.status, 200);
    };
    for (const key of ["greeting", "!", "#tag", "'quoted'"]) await put(key, "text/plain");
    await put("\x02rest\0", "text/plain");
    await put("\x02u64\0", "application/x-deno-u64");
    const bytes = new TextEncoder().encode("text");
    const entries = [[["a"], 1], [["rest"], bytes], [["u64"], bytes], [[true], 2]];
    deepEqual(await entriesOf(kv), entries);
    deepEqual(await entriesOf(kv, { batchSize: 1 }), entries);
    deepEqual(await entriesOf(kv, { batchSize: 1, reverse: true }), entries.toReversed());
  });
});

Deno.test("snapshot_read refuses what is beyond Deno's limits, in its words", async () => {
  await withKv(async (_kv, { url }) => {
    const range = (limit: number, start = textKey("a")) =>
      message([1, start], [2, "\xff"], [3, limit]);
    const read = (...ranges: Uint8Array[]) =>
      call(url, "snapshot_read", message(...ranges.map((one) => [1, one] as const)));
    equal(await read(...Array(11).fill(range(1))), "400 Too many ranges (max 10)");
    equal(await read(range(500), range(501)), "400 Too many entries (max 1000)");
    equal(await read(range(0)), "400 Limit must be greater than 0");
    const tooLarge = "400 Key too large for read (max 2049 bytes)";
    equal(await read(range(1, "\x02".padEnd(2_050, "x"))), tooLarge);
    match(await read(range(1, "\x02".padEnd(2_049, "x"))), /^200 /);
    match(await read(...Array(10).fill(range(100))), /^200 (0a00){10}20014001$/);
  });
});

import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";

const id = 1234567890123456789n;
const refused = { code: "invalid", problem: { code: "inexact_number" } };

Deno.test("with the option bigint, large integers survive reads, writes, sums and watches", async () => {
  await using db = connect("http://test", { fetch: memory(), bigint: true });
  const value = { id, others: [-id, 1, 0.5, `\\":${id}`] };
  const from = await db.set("k", value);
  await db.transaction(async (tx) => void tx.set("copy", await tx.get("k")));
  deepEqual(await db.get("copy"), value);
  for await (const change of db.watch({ prefix: "copy" }, { from })) {
    deepEqual("value" in change && change.value, value);
    break;
  }
  equal(await db.add("n", 1n), 1n);
  equal(await db.add("n", id), id + 1n);
  equal(await db.transaction((tx) => tx.add("n").get("n")), id + 2n);
  equal(await db.transaction((tx) => tx.add("f", 0.1).add("f", 0.2).get("f")), 0.3);
  equal(await db.get("f"), 0.3);
});

Deno.test("without the option bigint, a rounded integer is not written back", async () => {
  const fetch = memory();
  await using exact = connect("http://test", { fetch, bigint: true });
  await using db = connect("http://test", { fetch });
  await exact.atomic().set("k", { id }).set("n", id).commit();
  deepEqual(await db.get("k"), { id: Number(id) });
  await rejects(db.set("k", await db.get("k")), refused);
  await rejects(
    db.transaction(async (tx) => tx.set("k", { ...await tx.get("k") as object, seen: true })),
    refused,
  );
  await db.set("unrelated", { limit: Number(id) });
  await rejects(exact.add("n"), { ...refused, code: "unknown" });
  deepEqual([await exact.get("k"), await exact.get("n")], [{ id }, id + 1n]);

  await db.set("double", 2 ** 70 / 3);
  await db.transaction(async (tx) => tx.set("double", await tx.get("double")));
  equal(await db.get("double"), 2 ** 70 / 3);
});

Deno.test("without the option bigint, a program can store and add any double", async () => {
  await using db = connect("http://test", { fetch: memory() });
  for (const value of [2 ** 60, 1e21, -(2 ** 63), 1e300, 0.5]) {
    for (const step of [1, 0.1]) {
      await db.set("n", value);
      equal(await db.add("n", step), value + step);
      await db.set("n", await db.get("n"));
      await db.transaction(async (tx) => tx.set("list", [await tx.add("n").get("n")]));
      await db.set("document", { value });
      await db.set("document", await db.get("document"));
      deepEqual(await db.get("document"), { value });
    }
  }
});

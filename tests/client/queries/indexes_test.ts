import { deepEqual, equal, rejects } from "node:assert/strict";
import { withClient } from "../real_client.ts";

Deno.test("the client creates an index, waits for it, lists it and drops it", () =>
  withClient(async (db) => {
    await db.atomic().set("u/1", { id: 1, "a,b": 1 }).set("u/2", { id: 2, "a,b": 1 }).commit();
    const byId = { prefix: "u/", fields: ['"id"'], unique: true };
    for (let count = 0; count < 2; count++) {
      const { state, fields, unique } = await db.createIndex(byId);
      deepEqual([state, fields, unique], ["ready", ["id"], true]);
    }
    await rejects(db.set("u/3", { id: 1 }), { code: "not_unique" });
    await db.createIndex({ prefix: "u/", fields: ['"a,b"', "id"] });
    await rejects(db.createIndex({ prefix: "u/", fields: ['"a,b"'], unique: true }), {
      code: "not_unique",
    });
    const [, compound, failed] = await db.indexes();
    deepEqual(compound.fields, ['"a,b"', "id"]);
    deepEqual([failed.state, failed.duplicates.toSorted()], ["failed", ["u/1", "u/2"]]);
    equal(await db.dropIndex(compound), true);
    equal(await db.dropIndex(compound), false);
  }));

Deno.test("the client names the key whose combinations have failed a build", () =>
  withClient(async (db) => {
    const wide = Array.from({ length: 40 }, (_, n) => n);
    await db.set("u/1", { a: wide, b: wide });
    await rejects(db.createIndex({ prefix: "u/", fields: ["a", "b"], unique: true }), {
      code: "not_unique",
      message: /the arrays of u\/1 form too many combinations of a,b$/,
    });
  }));

Deno.test("the client creates, lists and drops an index on a pattern", () =>
  withClient(async (db) => {
    const index = await db.createIndex({ prefix: "t/*/user/", fields: ["id"], unique: true });
    deepEqual([index.prefix, index.state], ["t/*/user/", "ready"]);
    for (const tenant of "ab") await db.set(`t/${tenant}/user/1`, { id: 1 });
    await rejects(db.set("t/a/user/2", { id: 1 }), { code: "not_unique" });
    equal(await db.dropIndex((await db.indexes())[0]), true);
  }));

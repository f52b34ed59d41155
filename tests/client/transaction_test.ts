import { equal } from "node:assert/strict";
import { connect } from "../../client/mod.ts";
import { recorded } from "./stand_ins.ts";

Deno.test("a transaction reads together what it asks for together, and commits only writes", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await db.transaction((tx) => Promise.all([tx.get("a"), tx.get("b"), tx.get("a")]));
  equal(asked.length, 1);
  await db.transaction((tx) => void tx.add("n"));
  equal(asked.length, 2);
});

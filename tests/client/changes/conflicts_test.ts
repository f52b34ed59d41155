import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";
import { versionstampText } from "../../../server/formats/times.ts";
import { withConflicts } from "../../support/server/conflicting_app.ts";
import { lateRank } from "../../support/sharding/conflicting_cluster.ts";

// Guarantee: REP-2
Deno.test("A client watches, lists and decides conflicts", () =>
  withConflicts(async ({ east, url }) => {
    await using db = connect(url);
    const from = await db.set("k", "mine");
    const version = versionstampText(await east.arrive("k", "theirs", { rank: lateRank }));
    const changes = [];
    for await (const change of db.watch({ prefix: "k" }, { from, conflicts: true })) {
      if (changes.push(change) === 2) break;
    }
    deepEqual(changes.map(({ cursor: _, ...change }) => change), [
      { type: "set", key: "k", value: "theirs", version, expiresAt: null, cluster: "west" },
      { type: "conflict", key: "k", version },
    ]);
    const [{ id, shown, lost }] = await Array.fromAsync(db.conflicts({ key: "k" }));
    const time = new Date(lateRank / 1_000);
    deepEqual(shown, { op: "set", value: "theirs", cluster: "west", version, time, token: "shop" });
    equal(lost.value, "mine");
    for (const ifVersion of [from, null]) {
      await rejects(db.decide(id, "lost", { ifVersion }), { code: "conflict" });
    }
    const taken = await db.decide(id, "lost", { ifVersion: version });
    deepEqual(await db.getEntry("k"), { key: "k", value: "mine", version: taken, expiresAt: null });
    const many = Array.from({ length: 101 }, (_, n) => `k${n}`);
    for (const text of ["one", "two"]) await east.arrive(many, text);
    equal((await Array.fromAsync(db.conflicts())).length, 101);
  }));

Deno.test("Locks and transactions do not wait for a key whose home is elsewhere", () =>
  withConflicts(async ({ east, url }) => {
    await using db = connect(url);
    await east.link({ kind: "home", home: "west" }, [""]);
    await rejects(db.lock("a", () => {}), { code: "not_home" });
    await rejects(db.transaction((tx) => void tx.set("a", 1)), { code: "not_home" });
  }));

Deno.test("memory() has no conflicts", async () => {
  await using db = connect("http://memory", { fetch: memory() });
  deepEqual(await Array.fromAsync(db.conflicts()), []);
});

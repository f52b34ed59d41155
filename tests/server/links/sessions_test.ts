import { deepEqual, equal, notEqual, rejects } from "node:assert/strict";
import { connect } from "../../../client/mod.ts";
import { application } from "../../support/server/application.ts";
import { harness } from "../../support/server/harness.ts";
import { LinkedClusters } from "./linked_clusters.ts";

function fetchersOf(all: LinkedClusters, site: string) {
  return [...all.site(site).nodes.values()].map(({ database }): typeof fetch => {
    const { app } = application({ ...harness().server.context, database, clock: all.clock });
    return async (input, init) => await app.fetch(new Request(input, init));
  });
}

const url = "http://127.0.0.1/v1/kv/k";
const shapes = { whole: {}, placed: { nodeCount: 3, shardCount: 1, replicaCount: 1 } };

for (const [name, shape] of Object.entries(shapes)) {
  // Guarantee: CON-5
  Deno.test(`every node of a linked site refuses the session of another [${name}]`, async () => {
    await using all = await LinkedClusters.open({ a: shape, b: shape });
    await all.link("a", "b");
    await all.settled();
    await all.clock.sleep(5_000);
    all.cut("a", "b");
    for (const writer of fetchersOf(all, "a")) {
      const written = await writer(url, { method: "PUT", body: "1" });
      const session = written.headers.get("ankylo-session") ?? "";
      const headers = { "ankylo-session": session };
      for (const query of ["", "?consistency=eventual"]) {
        for (const own of fetchersOf(all, "a")) {
          equal(await (await own(url + query, { headers })).text(), "1");
        }
        for (const other of fetchersOf(all, "b")) {
          const { code, header } = await (await other(url + query, { headers })).json();
          deepEqual([code, header], ["version_abandoned", "Ankylo-Session"]);
        }
      }
      equal(await (await writer(`${url}?at=${session}`)).text(), "1");
      const swap = await writer(url, {
        method: "PUT",
        body: "2",
        headers: { "if-match": session },
      });
      equal(swap.status, 412);
    }
  });
}

Deno.test("a client that moves to another site reports that once, also after a watch", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  await all.link("a", "b");
  await all.settled();
  all.cut("a", "b");
  const [[a], [b]] = [fetchersOf(all, "a"), fetchersOf(all, "b")];
  let current = a;
  await using db = connect("http://127.0.0.1", {
    routing: false,
    fetch: (input, init) => current(input, init),
  });
  await db.set("k", 1);
  const from = db.session;
  await (await a(url, { method: "PUT", body: "2" })).text();
  for await (const _ of db.watch({ key: "k" }, { from })) break;
  notEqual(db.session, from);
  current = b;
  await rejects(db.get("k"), { code: "gone" });
  equal(await db.get("k"), undefined);
});

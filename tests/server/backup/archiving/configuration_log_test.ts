import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConfigurationLog } from "../../../../server/backup/archiving/configuration_log.ts";
import { emptyAccess } from "../../../../sharding/cluster/state/access_state.ts";
import { listConfigurations, listRevocations } from "../../../../storage/mod.ts";
import { ArchivedCluster, TestStore } from "../archive_fixture.ts";
import { tokenOf } from "../configuration_fixture.ts";

const settings = { autoReplaceAfterMs: 0 };

Deno.test("ConfigurationLog does not count the use of a token as a change", () => {
  const log = new ConfigurationLog();
  for (const usedAtMicros of [1, 2]) {
    const tokens = [{ ...tokenOf("a"), usedAtMicros }];
    log.observe({ settings, access: { ...emptyAccess, tokens } }, usedAtMicros);
  }
  equal(log.version, 1);
});

Deno.test("ConfigurationLog bounds its queue during an outage, and loses no revocation", async () => {
  const log = new ConfigurationLog();
  const store = new TestStore();
  for (let count = 1; count <= 100; count++) {
    const access = { ...emptyAccess, revokedIds: [String(count).padStart(16, "0")] };
    log.observe({ settings: { autoReplaceAfterMs: count }, access }, count * 1e6);
  }
  store.isAway = true;
  await rejects(log.writeRevocations(store), { code: "store_unavailable" });
  store.isAway = false;
  for (let call = 0; call < 4; call++) await log.writeRevocations(store);
  equal((await listRevocations(store)).size, 100);
  await log.write(store, { folder: "p/", from: 0, to: Infinity });
  const listed = await listConfigurations(store, "p/");
  deepEqual([listed.length, listed.at(-1)?.version], [64, 100e6]);
});

Deno.test("other members archive revocations while the archiver runs an older release", async () => {
  const names = ["a", "b", "c"];
  await using cluster = ArchivedCluster.closed(names);
  await cluster.start(names.map((name) => [name, undefined]), { protocolVersion: 13 });
  await cluster.shipping();
  const token = tokenOf("a");
  // A blocked archiver stands in for the older release: it writes no revocation.
  cluster.store.beforePut = (name) => name.includes("/log/") ? new Promise(() => {}) : undefined;
  await cluster.member().run({ kind: "access", change: { step: "create", token } });
  await cluster.run(3_000);
  cluster.store.isAway = true;
  const change = { step: "revoke", id: token.id, withMade: false } as const;
  await cluster.member().run({ kind: "access", change });
  await cluster.run(2_000);
  cluster.store.isAway = false;
  await cluster.run(2_000);
  deepEqual([...await listRevocations(cluster.store)], [token.id]);
});

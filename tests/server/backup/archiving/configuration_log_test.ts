import { deepEqual, equal, rejects } from "node:assert/strict";
import { readLastSnapshot } from "../../../../server/backup/policy/archived_policy.ts";
import { ConfigurationLog } from "../../../../server/backup/archiving/configuration_log.ts";
import { emptyAccess } from "../../../../sharding/cluster/state/access_state.ts";
import { listConfigurations, listRevocations } from "../../../../storage/mod.ts";
import { TestStore } from "../archive_fixture.ts";
import { tokenOf } from "../configuration_fixture.ts";
import { TokenTable } from "../../../../sharding/cluster/state/token_table.ts";

const settings = { autoReplaceAfterMs: 0 };

Deno.test("ConfigurationLog does not count the use of a token as a change", () => {
  const log = new ConfigurationLog();
  for (const usedAtMicros of [1, 2]) {
    const tokens = TokenTable.of([{ ...tokenOf("a"), usedAtMicros }]);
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

Deno.test("a snapshot names the features that a standby of release 0.6.0 must enable", async () => {
  const log = new ConfigurationLog();
  const store = new TestStore();
  log.observe({ settings: { autoReplaceAfterMs: 0 } }, 1);
  await log.write(store, { folder: "p/", from: 0, to: Infinity });
  const snapshot = await readLastSnapshot(store, "p");
  deepEqual(snapshot?.features, ["leases", "patches", "jobs", "jobReruns"]);
});

import { deepEqual, match } from "node:assert/strict";
import {
  type ConfigurationRequest,
  neverArchived,
  readConfiguration,
} from "../../../../server/backup/restore/archived_configuration.ts";
import {
  configurationName,
  putMetadata,
  putRevocation,
  putTimelineRecord,
} from "../../../../storage/mod.ts";
import { TestStore } from "../archive_fixture.ts";
import { configurationOf, digestsOf, tokenOf } from "../configuration_fixture.ts";

/** After the target, `a` was revoked, `b` rotated and `e` issued. */
async function archived(): Promise<ConfigurationRequest> {
  const store = new TestStore();
  const [a, b, c, d, e] = [..."abcde"].map((name) => tokenOf(name));
  await putMetadata(store, configurationName("p/", 10), configurationOf(1, a, b, c, d));
  await putMetadata(
    store,
    configurationName("p/", 20),
    configurationOf(2, tokenOf("b", "b2"), c, d, e),
  );
  return { store, folder: "p/", to: 15, nowMicros: 99 };
}

Deno.test("readConfiguration() rolls quotas and settings back, but no revocation or rotation in any timeline", async () => {
  const request = await archived();
  const { store } = request;
  const found = await readConfiguration(request);
  deepEqual(
    [found.quotas, found.settings],
    [configurationOf(1).quotas, configurationOf(1).settings],
  );
  deepEqual(digestsOf(found), ["b2", "c1", "d1"]);
  deepEqual(found.notRestored, [
    "API token a: revoked or replaced since",
    "API token e: issued after that time",
    neverArchived,
  ]);
  await putTimelineRecord(store, { name: "q", beganAt: 25, clusterId: "c", reason: "new" });
  await putMetadata(store, configurationName("q/", 30), configurationOf(3, tokenOf("c", "c2")));
  await putRevocation(store, tokenOf("d").id);
  deepEqual(digestsOf(await readConfiguration(request)), ["b2"]);
});

Deno.test("readConfiguration() reports missing and damaged snapshots, and then returns no token", async () => {
  const request = await archived();
  match((await readConfiguration({ ...request, to: 5 })).notRestored[0], /no record/);
  for (const text of ["", "{}", '{"settings":null}']) {
    await request.store.put(configurationName("p/", 20), new TextEncoder().encode(text));
    const { tokens, quotas, notRestored } = await readConfiguration(request);
    deepEqual([tokens, quotas], [[], configurationOf(1).quotas]);
    match(notRestored[0], /^API tokens a, b, c, d: .* is corrupt/);
  }
});

Deno.test("readConfiguration() judges a token by its newest expiry time", async () => {
  const store = new TestStore();
  const [a, b] = [..."ab"].map((name) => ({ ...tokenOf(name), expiresAtMicros: 50 }));
  const extended = { ...a, digest: "a2", expiresAtMicros: 200 };
  await putMetadata(store, configurationName("p/", 10), configurationOf(1, a, b));
  await putMetadata(store, configurationName("p/", 20), configurationOf(1, extended, b));
  for (const to of [25, 15]) {
    const found = await readConfiguration({ store, folder: "p/", to, nowMicros: 99 });
    deepEqual([found.tokens, found.notRestored], [[extended], [neverArchived]], `to ${to}`);
  }
});

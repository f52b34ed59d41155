import { deepEqual, equal, match } from "node:assert/strict";
import { openStore } from "../../../../server/object_stores/open_store.ts";
import { checkRecovery, damages } from "../../../suites/versioned_bucket_suite.ts";
import { environment, grantsOf, MockBucket } from "../../object_stores/mock_bucket.ts";
import { cli } from "../harness.ts";

for (const damage of damages) {
  Deno.test(`--archive-as-of restores an archive whose objects were ${damage}`, async () => {
    await using bucket = new MockBucket();
    bucket.isVersioned = true;
    bucket.policies.set("Reader", [...grantsOf("Writer"), ...grantsOf("Version reader")]);
    await checkRecovery({
      writer: { url: bucket.url("Writer"), environment },
      reader: { url: bucket.url("Version reader"), environment },
      owner: { url: bucket.url("Reader"), environment },
      state: () => structuredClone(bucket.versions),
    }, damage);
  });
}

Deno.test("--archive-as-of explains why it cannot read an archive", async () => {
  await using bucket = new MockBucket();
  const from = bucket.url("Version reader");
  const fails = async (expected: RegExp, asOf = "0s", url = from): Promise<void> => {
    for (const line of ["backup list", "backup verify", "restore --to latest --dry-run"]) {
      const args = [...line.split(" "), "--from", url, "--archive-as-of", asOf];
      const { exitCode, stderr } = await cli(args, { environment });
      match(stderr, expected);
      equal(exitCode, stderr.includes("invalid_usage") ? 2 : 1);
    }
  };
  const { store } = openStore(bucket.url("Writer"), { environment: (name) => environment[name] });
  const record = "past/20261217T030000-3f2a91c4.json";
  await fails(/invalid_archive.*a directory has no earlier versions/, "1h", "/nowhere");
  await fails(/invalid_archive.*versioning was not enabled/);
  await store.put(record, new Uint8Array(1));
  await fails(/invalid_archive.*versioning was not enabled/);
  bucket.isVersioned = true;
  await store.put(record, new Uint8Array(1));
  await fails(/invalid_archive.*in the future; the store's time is \d{4}-/, "2200-01-01T00:00:00Z");
  await fails(/not_covered.*its oldest object is from \d{4}-/, "1 hour ago");
  await fails(/invalid_usage.*day and month is ambiguous/, "01/02/2026");
  await fails(/invalid_usage.*abbreviations are ambiguous/, "2026-01-02 10:00 CST");
  for (const text of ["latest", "before-upgrade"]) await fails(/invalid_usage.*use a time/, text);
  const grants = grantsOf("Version reader");
  for (const removed of grants) {
    bucket.policies.set("Version reader", grants.filter((grant) => grant !== removed));
    await fails(new RegExp(`store_refused.*403 AccessDenied.*${removed[0]}`));
  }
});

Deno.test("--archive-as-of requires --from", async () => {
  const refusals = [];
  for (
    const line of [
      "backup list",
      "backup verify",
      "restore --to latest --key k",
    ]
  ) {
    const { exitCode, stderr } = await cli([...line.split(" "), "--archive-as-of", "1h"]);
    refusals.push(`${exitCode} ${/--archive-as-of requires (\S+)/.exec(stderr)?.[1]}`);
  }
  deepEqual(refusals, ["2 --from", "2 --from", "2 --from"]);
});

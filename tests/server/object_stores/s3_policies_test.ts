import { deepEqual, doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import { openStore } from "../../../server/object_stores/open_store.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { deleteRestoreTraces, probeAccess, putRestoreTrace } from "../../../storage/mod.ts";
import { untilHolds } from "../../cluster/cluster_life.ts";
import { freePorts } from "../../support/free_ports.ts";
import { dutiesOfPolicies, exportCredentials } from "../../support/s3_policies.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { cli, withNode } from "../cli/harness.ts";
import { assertOutcomes } from "../requests/pipeline/role_outcomes.ts";
import { environment, grantsOf, MockBucket } from "./mock_bucket.ts";

function open(url: string): ReturnType<typeof openStore> {
  return openStore(url, { environment: (name) => environment[name] });
}

Deno.test("each S3 policy passes its probes, and fails them without any one permission", async () => {
  await using bucket = new MockBucket();
  for (const [policy, duties] of dutiesOfPolicies) {
    const grants = grantsOf(policy);
    const { store } = open(bucket.url(policy));
    const probe = async (): Promise<void> => {
      for (const duty of duties) await probeAccess(store, duty);
      if (!duties.includes("fence")) return;
      // Whoever may take over can also record a restore, and dismiss its cluster.
      const trace = { timeline: "20270101T000000-0123abcd", clusterId: "a".repeat(32), at: 1 };
      await putRestoreTrace(store, trace);
      await deleteRestoreTraces(store, () => true);
    };
    await probe();
    deepEqual(await store.list(""), []);
    for (const removed of grants) {
      bucket.policies.set(policy, grants.filter((grant) => grant !== removed));
      await rejects(probe, { code: "store_refused" }, `${policy} without ${removed}`);
    }
    bucket.policies.set(policy, grants);
    await deleteRestoreTraces(open(bucket.url("Writer")).store, () => true);
  }
});

Deno.test("puts and copies request server-side encryption, also through the complete URL", async () => {
  await using bucket = new MockBucket();
  const [first, second] = ["0", "1"].map((digit) => `revoked/${digit.repeat(16)}`);
  await rejects(
    open(bucket.url("Writer", "")).store.put(first, new Uint8Array(1)),
    /parameter sse/,
  );
  const { store } = open(open(bucket.url("Writer")).url);
  await store.put(first, new Uint8Array(1));
  await store.copy?.(first, second);
  deepEqual(await store.list("revoked/", { after: first }), [{ name: second, sizeBytes: 1 }]);
});

Deno.test("clusters and commands work under the S3 policies, and find the primary", {
  ignore: !isLongRun,
}, async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  const on = (url: string, ...args: string[]) => cli([...args, "--url", url], { environment });
  const passes = async (url: string, ...args: string[]): Promise<string> => {
    const { exitCode, stdout, stderr } = await on(url, ...args);
    equal(exitCode, 0, `${args}: ${stdout}${stderr}`);
    return stdout;
  };
  // Both clusters finish a switchover in the background.
  const untilHealthy = (url: string): Promise<void> =>
    untilHolds(async () => void await passes(url, "status", "--strict"));
  const replayed = async (url: string): Promise<void> => {
    while ((await on(url, "get", "k", "--max-staleness", "any")).exitCode !== 0) {
      await new SystemClock().sleep(100);
    }
  };
  await withNode(async (_, { url: east }, folder) => {
    await passes(east, "put", "k", "1");
    await passes(east, "backup", "full");
    const [etcdPort] = await freePorts(1);
    await withNode(async (_, { url }) => {
      const node = { url, etcdUrl: `http://127.0.0.1:${etcdPort}`, fetch };
      await replayed(url);
      match(await passes(url, "archive", "check"), /the standby can register, fence/);
      match(await passes(url, "archive", "status"), /is a standby of s3:/);
      await assertOutcomes("Standby", node);
      bucket.policies.set("Follower", grantsOf("Reader"));
      match(
        (await on(url, "archive", "check")).stderr,
        /check_failed.*cannot fence.*cannot register/,
      );
      doesNotMatch(await passes(east, "switchover", "--to", url, "--dry-run"), /ready/);
      await passes(url, "promote-standby", "--rehearsal");
      match(await passes(url, "status"), /is a failover rehearsal/);
      await assertOutcomes("Rehearsal", node);
      await passes(`${url},${east}`, "put", "k", "2");
      const metrics = await (await fetch(`${url}/metrics`)).text();
      match(metrics, /^ankylo_role_refusals_total [1-9]/m);
      doesNotMatch(metrics, /operation="(?!etcdHealth)\w+",class="5xx"/);
    }, {
      follow: bucket.url("Follower"),
      archive: `${folder}/own`,
      etcdListen: `127.0.0.1:${etcdPort}`,
    });
    let both = "";
    await withNode(async (_, { url: west }) => {
      both = `${east},${west}`;
      await replayed(west);
      match(await passes(east, "switchover", "--to", west, "--yes"), /is now a standby/);
      equal((await passes(both, "get", "k")).trim(), "2");
      await passes(both, "backup", "full");
      await passes(both, "restore-point", "create", "after");
      match(await passes(both, "archive", "check"), /the log was archived/);
      match(await passes(both, "archive", "status"), /archiving node/);
      await untilHealthy(both);
    }, { follow: bucket.url("Writer"), archive: bucket.url("Writer") });
    await untilHealthy(east);
    match((await on(both, "status", "--strict")).stderr, /health_unknown.*primary/);
    for (const command of ["status", "check"]) {
      equal((await on(both, "archive", command)).exitCode, 1);
    }
    const restore = ["restore", "--from", bucket.url("Reader", ""), "--to", "after"];
    const { exitCode, stderr } = await cli([...restore, "--data-dir", `${folder}/copy`], {
      environment,
    });
    ok(exitCode === 0, stderr);
  }, { archive: bucket.url("Writer") });
});

Deno.test("lifecycle rules fail the checks, and an old cold backup blocks no restore", {
  ignore: !isSweep,
}, async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  const archive = `${bucket.url("Writer")}&keep=365d`;
  await withNode(async (run, _, folder) => {
    const backUpAndCheck = async (): Promise<string> => {
      await run(["put", "k", "1"]);
      equal((await run(["backup", "full"])).exitCode, 0);
      return (await run(["archive", "check", "--strict"])).stderr;
    };
    const expireIn = (days: number): string =>
      bucket.expiration = `expiry-date="${
        new Date(Date.now() + days * 86_400_000).toUTCString()
      }", rule-id="tidy"`;
    equal(await backUpAndCheck(), "");
    const older = bucket.uploads.filter((key) => key.includes("/backup/"));
    expireIn(3);
    match(await backUpAndCheck(), /check_failed.*lifecycle rule "tidy"/);
    await untilHolds(async () => match((await run(["status", "--strict"])).stdout, /lifecycle/));
    const checkFrom = (...flags: string[]) =>
      cli(["archive", "check", "--from", archive, ...flags], { environment });
    expireIn(100);
    for (const { exitCode, stderr } of [await run(["archive", "check"]), await checkFrom()]) {
      match(`${exitCode} ${stderr}`, /^0 warning: .*lifecycle rule "tidy"/);
    }
    equal((await checkFrom("--strict")).exitCode, 1);
    expireIn(400);
    equal((await checkFrom("--strict")).exitCode, 0);
    bucket.uploads.length = 0;
    equal(await backUpAndCheck(), "");
    match(bucket.uploads.join(), /past\/.*\/config\//, "the metadata is renewed");

    bucket.cold = older;
    match(await backUpAndCheck(), /InvalidObjectState/);
    equal((await checkFrom()).exitCode, 1);
    await untilHolds(async () => match((await run(["status", "--strict"])).stdout, /GLACIER/));
    equal((await run(["backup", "drill"])).stderr, "");
    const restore = [
      "restore",
      "--from",
      archive,
      "--to",
      "latest",
      "--data-dir",
      `${folder}/copy`,
    ];
    equal((await cli(restore, { environment })).exitCode, 0);
  }, { archive });
});

Deno.test("a standby accepts policy parameters, and its promotion keeps the encryption", {
  ignore: !isSweep,
}, async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  bucket.requiresEncryption = false;
  await withNode(async (primary) => {
    await primary(["put", "k", "1"]);
    await primary(["backup", "full"]);
    const follow = bucket.url("Writer", "&keep=90d");
    await withNode(async (standby, { url }) => {
      await untilHolds(async () =>
        equal((await standby(["get", "k", "--max-staleness", "any"])).exitCode, 0)
      );
      const { stdout, stderr } = await primary(["switchover", "--to", url, "--dry-run"]);
      equal((stdout + stderr).match(/no server-side encryption/g)?.length, 1);
      doesNotMatch(stdout + stderr, /the standby archives to/);
    }, { follow, archive: follow });
    await withNode(async (standby, { url }) => {
      await untilHolds(async () =>
        equal((await standby(["get", "k", "--max-staleness", "any"])).exitCode, 0)
      );
      equal((await primary(["switchover", "--to", url, "--yes"])).exitCode, 0);
      bucket.requiresEncryption = true;
      equal((await standby(["backup", "full"])).stderr, "");
    }, { follow });
  }, { archive: `${bucket.url("Writer")}&keep=90d` });
});

Deno.test("an API restore of the latest state succeeds, and lists the timeline that it lacks", {
  ignore: !isSweep,
}, async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  const archive = bucket.url("Writer");
  await withNode(async (run) => {
    await run(["put", "k", "1"]);
    await run(["backup", "full"]);
  }, { archive });
  // An empty node began a later timeline, of which only the record is left.
  bucket.uploads.length = 0;
  await withNode(async (run) => void await run(["backup", "full"]), {
    archive,
    replaceCluster: "any",
  });
  for (const key of bucket.uploads) if (!key.includes("past/")) bucket.versions.delete(key);
  await withNode(async (run, { url }) => {
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify({ from: archive }) };
    const { id } = await (await fetch(`${url}/v1/admin/standby`, request)).json();
    await untilHolds(async () => {
      const { result } = await (await fetch(`${url}/v1/admin/jobs/${id}`)).json();
      match(String(result?.notRestored), /the writes since .* in timeline/);
    });
    equal((await run(["get", "k"])).stdout.trim(), "1");
  });
});

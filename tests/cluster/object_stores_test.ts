/**
 * Runs the store's contract, restores, standbys and fencing against real S3 servers.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import type { ObjectVersion } from "../../storage/archive/archive_as_of.ts";
import type { S3Options } from "../../storage/archive/store_s3_deno.ts";
import { probeAccess, S3Store } from "../../storage/mod.ts";
import { SeededRandom, SystemClock } from "../../storage/env/mod.ts";
import { cli, type RunVerb, withNode } from "../server/cli/harness.ts";
import { objectStoreContract } from "../suites/object_store_suite.ts";
import {
  type BucketAccess,
  checkRecovery,
  damages,
  passes,
} from "../suites/versioned_bucket_suite.ts";
import { assumePolicy, minioProgram, startMinio } from "../support/minio.ts";
import {
  dutiesOfPolicies,
  exportCredentials,
  type PolicyName,
  policyNames,
  policyText,
} from "../support/s3_policies.ts";
import { environmentOf, type S3Server, sendSigned } from "../support/s3_server.ts";
import { startSeaweed, weedProgram } from "../support/seaweedfs.ts";
import { isSweep, numbersTo } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { whenProtected } from "./chaos_judge.ts";
import { get, put, untilHolds } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

const products = {
  SeaweedFS: { program: weedProgram, start: startSeaweed },
  MinIO: { program: minioProgram, start: startMinio },
};

for (const product of ["SeaweedFS", "MinIO"] as const) {
  testWith(product, "meets the contract of an object store", async (server) => {
    // After the first page, SeaweedFS loses names if the prefix is part of a directory's name. No caller lists that way.
    const listedCountMax = product === "SeaweedFS" ? undefined : 2;
    for (const [at, check] of Object.values(objectStoreContract).entries()) {
      await check(storeAt(server, { prefix: `contract${at}/`, listedCountMax }));
    }
  });
  testWith(product, "backs up a cluster of three nodes, and restores it", checkClusterRestore);
}

testWith(
  "MinIO",
  "permits the duties of each policy of the manual, and no others",
  async (server) => {
    for (const [policy, duties] of dutiesOfPolicies) {
      const store = storeAt(server, { credentials: await assumePolicy(server, policyFor(policy)) });
      for (const duty of dutiesOfPolicies.get("Writer") ?? []) {
        if (duties.includes(duty)) await probeAccess(store, duty);
        else {
          await rejects(
            probeAccess(store, duty),
            { code: "store_refused" },
            `${policy} ${duty}`,
          );
        }
      }
    }
    const store = storeAt(server, {
      credentials: await assumePolicy(server, policyFor("Version reader")),
    });
    await rejects(store.put("a", new Uint8Array(1)), { code: "store_refused" });
    await rejects(store.delete("a"), { code: "store_refused" });
  },
);

testWith("MinIO", "locks versions, and lists them alike at any page size", async (server) => {
  const store = storeAt(server);
  for (const round of [0, 1, 2]) {
    for (const name of ["a", "a-1", "b/c"]) {
      await store.put(name, Uint8Array.of(round));
      if (round !== 1) await store.delete(name);
    }
  }
  await sendSigned(server, "shop/prod/b%20%2B%26%01", { method: "PUT", body: "x" });
  const versions = await versionsIn(store);
  equal(versions.length, 16);
  for (const listedCountMax of [1, 2, 3]) {
    deepEqual(await versionsIn(storeAt(server, { listedCountMax })), versions);
  }
  const { name, versionId } = versions[1];
  const { text } = await sendSigned(server, `shop/prod/${name}?versionId=${versionId}`, {
    method: "DELETE",
  });
  match(text, /WORM/);
  deepEqual(await store.getVersion(name, versionId), Uint8Array.of(2));
  equal(await store.getVersion(name, crypto.randomUUID()), undefined);
});

testWith("MinIO", "lets no policy destroy a version, even without Object Lock", async (server) => {
  const setVersioning = async (sender: S3Server, state: string): Promise<number> => {
    const body = `<VersioningConfiguration><Status>${state}</Status></VersioningConfiguration>`;
    return (await sendSigned(sender, "unlocked?versioning", { method: "PUT", body })).status;
  };
  await sendSigned(server, "unlocked", { method: "PUT" });
  equal(await setVersioning(server, "Enabled"), 200);
  const store = storeAt(server, { bucket: "unlocked" });
  await store.put("standby/a", new Uint8Array(1));
  const versions = await versionsIn(store);
  for (const policy of policyNames) {
    const credentials = await assumePolicy(
      server,
      policyFor(policy).replaceAll("shop", "unlocked"),
    );
    const path = `unlocked/prod/standby/a?versionId=${versions[0].versionId}`;
    const { status } = await sendSigned({ ...server, credentials }, path, { method: "DELETE" });
    deepEqual(
      [policy, status, await setVersioning({ ...server, credentials }, "Suspended")],
      [policy, 403, 403],
    );
  }
  deepEqual(await versionsIn(store), versions);
});

for (const damage of damages) {
  testWith("MinIO", `restores an archive whose objects were ${damage}`, async (server) => {
    const [writer, reader] = [
      await accessFor(server, "Writer"),
      await accessFor(server, "Version reader"),
    ];
    const owner = { url: writer.url, environment: environmentOf(server.credentials) };
    await checkRecovery(
      { writer, reader, owner, state: () => versionsIn(storeAt(server)) },
      damage,
    );
  });
}

testWith("MinIO", "refuses --archive-as-of without versioning or permission", async (server) => {
  await sendSigned(server, "plain", { method: "PUT" });
  const record = "past/20261217T030000-3f2a91c4.json";
  for (const bucket of ["plain", "shop"]) {
    await storeAt(server, { bucket }).put(record, new Uint8Array(1));
  }
  const verify = async (access: BucketAccess): Promise<string> =>
    (await cli(["backup", "verify", "--from", access.url, "--archive-as-of", "0s"], access)).stderr;
  const url = `s3://plain/prod?endpoint=${server.endpoint}`;
  match(
    await verify({ url, environment: environmentOf(server.credentials) }),
    /versioning was not enabled/,
  );
  const policy = policyFor("Version reader");
  for (const action of ["s3:ListBucketVersions", "s3:GetObjectVersion"]) {
    const other = action.includes("Bucket") ? "s3:GetBucketLocation" : "s3:PutObject";
    const environment = environmentOf(await assumePolicy(server, policy.replace(action, other)));
    const stderr = await verify({ url: url.replace("plain", "shop"), environment });
    match(stderr, new RegExp(`store_refused.*403 AccessDenied.*${action}`));
  }
});

testWith(
  "MinIO",
  "carries a switchover, and fences the primary after a failover",
  async (server, folder) => {
    const { url: archive, environment } = await accessFor(server, "Writer");
    using _credentials = exportCredentials(environment);
    const untilReplayed = (run: RunVerb, value: string): Promise<void> =>
      untilHolds(async () =>
        equal((await passes(run(["get", "k", "--max-staleness", "any"]))).trim(), value)
      );
    const west = { follow: archive, archive, dataDir: `${folder}/west` };
    await withNode(async (east) => {
      await passes(east(["put", "k", "1"]));
      await passes(east(["backup", "full"]));
      await withNode(async (run, { url }) => {
        await untilReplayed(run, "1");
        await passes(east(["switchover", "--to", url, "--yes"]));
        await passes(run(["put", "k", "2"]));
        await untilReplayed(east, "2");
      }, west);
      await passes(east(["promote-standby"]));
      await passes(east(["put", "k", "3"]));
      await withNode(async (run) => {
        await untilHolds(async () => match((await run(["put", "k", "lost"])).stderr, /fenced/));
        equal((await run(["get", "k", "--max-staleness", "any"])).stdout.trim(), "2");
      }, west);
      await passes(east(["archive", "check"]));
    }, { archive });
    const dataDir = `${folder}/restored`;
    await passes(
      cli(
        ["restore", "--from", archive, "--to", "latest", "--data-dir", dataDir],
        await accessFor(server, "Reader"),
      ),
    );
    await withNode((run) => untilReplayed(run, "3"), { dataDir });
  },
);

/** Registers a test of the sweep, with a server of its own that has the bucket `shop`. */
function testWith(
  product: keyof typeof products,
  name: string,
  test: (server: S3Server, folder: string) => Promise<void>,
): void {
  const { program, start } = products[product];
  Deno.test(
    `${product} ${name}`,
    { ignore: !isSweep || program === undefined },
    () =>
      withFolder(async (folder) => {
        await using server = await start(`${folder}/store`, "shop");
        await test(server, folder);
      }),
  );
}

async function checkClusterRestore(server: S3Server, folder: string): Promise<void> {
  const { accessKeyId, secretAccessKey } = server.credentials;
  const archive = `s3://shop/prod?endpoint=${server.endpoint}&region=eu-west-1`;
  const run = async (...args: string[]): Promise<string> => {
    const environment = {
      ...environmentOf(server.credentials),
      // The shell points elsewhere: commands must use the endpoint of the cluster.
      AWS_ENDPOINT_URL: `${server.endpoint}/elsewhere`,
    };
    return await passes(cli(args, { environment }));
  };
  // The nodes get their keys through the credential chain.
  Deno.writeTextFileSync(
    `${folder}/profiles`,
    `[shop]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`,
  );
  const cluster = await ClusterProcesses.start({
    directory: `${folder}/cluster`,
    nodeCount: 3,
    shardCount: 2,
    isDirect: true,
    arguments: ["--archive", archive],
    environment: {
      ...Object.fromEntries(
        Object.keys(Deno.env.toObject()).filter((name) => name.startsWith("AWS_")).map((
          name,
        ) => [name, ""]),
      ),
      AWS_EC2_METADATA_DISABLED: "true",
      AWS_PROFILE: "shop",
      AWS_SHARED_CREDENTIALS_FILE: `${folder}/profiles`,
      AWS_CONFIG_FILE: `${folder}/none`,
    },
  });
  let before: { versionstamp: string; entries: unknown[] };
  try {
    const [node, other] = cluster.nodes;
    // On a busy machine an election may interrupt a command.
    const ask = (line: string, expected = /^/) =>
      untilHolds(async () => match(await run(...line.split(" "), "--url", other.url), expected));
    await whenProtected(node);
    for (const step of ["backup full", "backup incremental", "archive check"]) {
      for (const n of numbersTo(15)) {
        await put(cluster.nodes[n % 3], `user/${step.length}.${n}`, step);
      }
      await ask(step);
    }
    await put(node, "user/last", "right");
    before = await (await node.ask("/v1/kv", { headers: { "ankylo-timeout": "30s" } })).json();
    equal(before.entries.length, 46);
    await put(node, "user/last", "wrong");
    await ask("archive find --key user/last", /user\/last/);
    await ask(`restore --prefix user/ --to ${before.versionstamp} --yes`);
    equal(await get(node, "user/last"), "right");
    for (
      const verb of ["verify", "drill", `keep audit --at ${before.versionstamp}`]
    ) {
      await ask(`backup ${verb}`);
    }
    await ask("backup list --output table", new RegExp(RegExp.escape(`--from '${archive}'`)));
  } finally {
    await cluster.remove();
  }
  const dataDir = `${folder}/restored`;
  await run("restore", "--from", archive, "--to", before.versionstamp, "--data-dir", dataDir);
  await withNode(async (_run, server) => {
    const response = await server.fetch(new Request("http://127.0.0.1/v1/kv"));
    deepEqual((await response.json()).entries, before.entries);
  }, { dataDir });
  const objects = await storeAt(server).list("");
  ok(objects.length > 6);
  deepEqual(await storeAt(server, { listedCountMax: 3 }).list(""), objects);
}

function storeAt({ endpoint, credentials }: S3Server, changes: Partial<S3Options> = {}): S3Store {
  return new S3Store({
    ...{ endpoint, credentials, isInPath: true },
    ...{ region: "eu-west-1", bucket: "shop", prefix: "prod/" },
    ...{ clock: new SystemClock(), random: new SeededRandom(1) },
    ...changes,
  });
}

async function versionsIn(store: S3Store): Promise<ObjectVersion[]> {
  return (await Array.fromAsync(store.listVersions())).flat();
}

function policyFor(name: PolicyName): string {
  return policyText(name).replaceAll("BUCKET", "shop").replaceAll("PREFIX", "prod");
}

async function accessFor(server: S3Server, policy: PolicyName): Promise<BucketAccess> {
  const environment = environmentOf(await assumePolicy(server, policyFor(policy)));
  return { url: `s3://shop/prod?endpoint=${server.endpoint}`, environment };
}

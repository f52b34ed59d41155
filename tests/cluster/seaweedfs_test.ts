import { deepEqual, equal, match, ok } from "node:assert/strict";
import { S3Store } from "../../storage/mod.ts";
import { SeededRandom, SystemClock } from "../../storage/env/mod.ts";
import { type SeaweedServer, startSeaweed, weedProgram } from "../support/seaweedfs.ts";
import { cli, withNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isSweep, numbersTo } from "../support/share.ts";
import { whenProtected } from "./chaos_judge.ts";
import { get, put, untilHolds } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

Deno.test({
  name: "a cluster of three nodes is backed up to SeaweedFS and restored from it",
  ignore: !isSweep || weedProgram === undefined,
  fn: () =>
    withFolder(async (folder) => {
      await using seaweed = await startSeaweed(`${folder}/weed`, "shop");
      const { accessKeyId, secretAccessKey } = seaweed.credentials;
      const archive = `s3://shop/prod?endpoint=${seaweed.endpoint}&region=eu-west-1`;
      const run = async (...args: string[]): Promise<string> => {
        const environment = {
          AWS_ACCESS_KEY_ID: accessKeyId,
          AWS_SECRET_ACCESS_KEY: secretAccessKey,
          // The shell points elsewhere: commands must use the endpoint of the cluster.
          AWS_ENDPOINT_URL: `${seaweed.endpoint}/elsewhere`,
        };
        const { exitCode, stdout, stderr } = await cli(args, { environment });
        equal(exitCode, 0, `${args.join(" ")}: ${stderr}`);
        return stdout;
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
          untilHolds(async () =>
            match(await run(...line.split(" "), "--url", other.url), expected)
          );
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
      const objects = await list(seaweed, 1_000);
      ok(objects.length > 6);
      deepEqual(await list(seaweed, 3), objects);
    }),
});

function list({ endpoint, credentials }: SeaweedServer, listedCountMax: number) {
  return new S3Store({
    ...{ endpoint, credentials, listedCountMax, isInPath: true },
    ...{ region: "eu-west-1", bucket: "shop", prefix: "prod/" },
    ...{ clock: new SystemClock(), random: new SeededRandom(1) },
  }).list("");
}
